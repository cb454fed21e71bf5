/** Advice about a Dockerfile, by BuildKit's rules and in its words (frontend/dockerfile/linter); rules that need the base image are left out. */

import { derivedLookup, expandWord } from "./expand.ts";
import { onLine } from "./parse-error.ts";
import { type Node, parseFile } from "./parser.ts";
import { readDockerfile } from "./stages.ts";

export interface Advice {
  readonly rule: string;
  readonly description: string;
  readonly detail: string;
  /** Lines, counted from 1. */
  readonly first: number;
  readonly last: number;
}

const descriptions = {
  StageNameCasing: "Stage names should be lowercase",
  FromAsCasing: "The 'as' keyword should match the case of the 'from' keyword",
  ConsistentInstructionCasing:
    "All commands within the Dockerfile should use the same casing (either upper or lower)",
  DuplicateStageName: "Stage names should be unique",
  ReservedStageName: "Reserved words should not be used as stage names",
  JSONArgsRecommended:
    "JSON arguments recommended for ENTRYPOINT/CMD to prevent unintended behavior related to OS signals",
  MaintainerDeprecated:
    "The MAINTAINER instruction is deprecated, use a label instead to define an image author",
  UndefinedArgInFrom: "FROM command must use declared ARGs",
  WorkdirRelativePath:
    "Relative workdir without an absolute workdir declared within the build can have unexpected results if the base image changes",
  MultipleInstructionsDisallowed:
    "Multiple instructions of the same type should not be used in the same stage",
  LegacyKeyValueFormat: "Legacy key/value format with whitespace separator should not be used",
  SecretsUsedInArgOrEnv: "Sensitive data should not be used in the ARG or ENV commands",
} as const;
type Rule = keyof typeof descriptions;

const secretName =
  /(?:_|^)(?:apikey|auth|credentials?|key|password|pword|passwd|secret|token)(?:_|$)/i;
const harmlessName = /(?:_|^)(?:public|file|version)(?:_|$)/i;
const onceInStage: ReadonlySet<string> = new Set(["cmd", "entrypoint", "healthcheck"]);
const platformNames = ["PLATFORM", "OS", "ARCH", "VARIANT"].flatMap((name) => [
  `BUILD${name}`,
  `TARGET${name}`,
]);

/** The advice in the order of the lines, but what `# check=skip=` names. Throws ShoalError("invalid") where a build would. */
export function adviceOn(text: string): readonly Advice[] {
  readDockerfile(text);
  const { nodes, escape: escapeToken } = parseFile(text);
  const advice: Advice[] = [];
  const say = (rule: Rule, { line, lastLine }: Node, detail: string) =>
    advice.push({ rule, description: descriptions[rule], detail, first: line, last: lastLine });
  adviseOnCase(nodes, say);
  const fromArgs = new Map(platformNames.map((name) => [name, ""]));
  const stageNames = new Set<string>();
  let stage: StageAdvice | null = null;
  for (const node of nodes) {
    if (node.name === "from") {
      stage = new StageAdvice(say);
      adviseOnFrom(node, stageNames, say);
      const missing = new Set<string>();
      const recording = derivedLookup(fromArgs, (name) => {
        if (!fromArgs.has(name)) missing.add(name);
        return fromArgs.get(name);
      });
      onLine(node.line, () => expandWord(node.args[0] ?? "", recording, escapeToken));
      for (const name of missing) {
        say("UndefinedArgInFrom", node, `FROM argument '${name}' is not declared`);
      }
    } else if (stage !== null) stage.look(node);
    else for (const arg of node.args) fromArgs.set(arg.split("=", 1)[0] ?? "", "");
  }
  const skipped = skippedRules(text);
  return advice
    .filter(({ rule }) => !skipped.has("all") && !skipped.has(rule.toLowerCase()))
    .sort((a, b) => a.first - b.first);
}

type Say = (rule: Rule, node: Node, detail: string) => void;

/** Looks at the instructions of one stage. */
class StageAdvice {
  readonly #say: Say;
  readonly #once = new Map<string, Node>();
  #hasDirectory = false;
  #hasShell = false;

  constructor(say: Say) {
    this.#say = say;
  }

  look(node: Node): void {
    const { name, args, isJson } = node;
    const word = wordOf(node);
    const before = this.#once.get(name);
    if (onceInStage.has(name)) {
      const why = `Multiple ${word} instructions should not be used in the same stage because only the last one will be used`;
      if (before !== undefined) this.#say("MultipleInstructionsDisallowed", before, why);
      this.#once.set(name, node);
    }
    if (name === "shell") this.#hasShell = true;
    if ((name === "cmd" || name === "entrypoint") && !isJson && !this.#hasShell) {
      const why = `JSON arguments recommended for ${word} to prevent unintended behavior related to OS signals`;
      this.#say("JSONArgsRecommended", node, why);
    }
    if (name === "maintainer") {
      const why = "Maintainer instruction is deprecated in favor of using label";
      this.#say("MaintainerDeprecated", node, why);
    }
    if (name === "workdir") this.#directory(node);
    if (name === "env" || name === "label") this.#pairs(node);
    if (name === "arg") for (const arg of args) this.#secret("ARG", arg.split("=", 1)[0], node);
  }

  #directory(node: Node): void {
    const [path = ""] = node.args;
    if (!this.#hasDirectory && !path.startsWith("/")) {
      const why = `Relative workdir ${JSON.stringify(path)} can have unexpected results if the base image changes`;
      this.#say("WorkdirRelativePath", node, why);
    }
    this.#hasDirectory = true;
  }

  #pairs(node: Node): void {
    const [word = "", first = ""] = node.text.trim().split(/\s+/);
    if (!first.includes("=")) {
      const why = `"${word} key=value" should be used instead of legacy "${word} key value" format`;
      this.#say("LegacyKeyValueFormat", node, why);
    }
    if (node.name !== "env") return;
    for (let at = 0; at < node.args.length; at += 2) this.#secret("ENV", node.args[at], node);
  }

  #secret(word: string, name = "", node: Node): void {
    if (!secretName.test(name) || harmlessName.test(name)) return;
    const why = `Do not use ARG or ENV instructions for sensitive data (${word} ${JSON.stringify(name)})`;
    this.#say("SecretsUsedInArgOrEnv", node, why);
  }
}

function adviseOnFrom(node: Node, names: Set<string>, say: Say): void {
  const [, as = "", name = ""] = node.args;
  if (name === "") return;
  const word = wordOf(node);
  const lower = name.toLowerCase();
  if (name !== lower) say("StageNameCasing", node, `Stage name '${name}' should be lowercase`);
  if ((word === "from") !== (as === "as") && /^(from|FROM)$/.test(word)) {
    say("FromAsCasing", node, `'${as}' and '${word}' keywords' casing do not match`);
  }
  if (lower === "scratch" || lower === "context") {
    const why = `Stage name should not use the same name as reserved stage ${JSON.stringify(lower)}`;
    say("ReservedStageName", node, why);
  }
  if (names.has(lower)) {
    const why = `Duplicate stage name ${JSON.stringify(lower)}, stage names should be unique`;
    say("DuplicateStageName", node, why);
  }
  names.add(lower);
}

function adviseOnCase(nodes: readonly Node[], say: Say): void {
  const first = nodes.findIndex(({ name }) => name === "from");
  const words = nodes.slice(first).map((node) => ({ node, word: wordOf(node) }));
  const lower = words.filter(({ word }) => word === word.toLowerCase()).length;
  const upper = words.filter(({ word }) => word === word.toUpperCase()).length;
  const [casing, as] =
    lower > upper
      ? (["lowercase", (word: string) => word.toLowerCase()] as const)
      : (["uppercase", (word: string) => word.toUpperCase()] as const);
  for (const { node, word } of words) {
    if (word === as(word)) continue;
    const why = `Command '${word}' should match the case of the command majority (${casing})`;
    say("ConsistentInstructionCasing", node, why);
  }
}

/** The instruction's name as it is written. */
function wordOf({ text }: Node): string {
  return text.trim().split(/\s/, 1)[0] ?? "";
}

/** `# check=skip=JSONArgsRecommended,StageNameCasing;error=true`, in lower case. */
function skippedRules(text: string): ReadonlySet<string> {
  const head = /^(?:#.*\n)*/.exec(text)?.[0] ?? "";
  const options = /^#\s*check\s*=(.*)$/im.exec(head)?.[1] ?? "";
  const names = /(?:^|;)\s*skip=([^;]*)/i.exec(options)?.[1] ?? "";
  return new Set(names.split(",").map((name) => name.trim().toLowerCase()));
}
