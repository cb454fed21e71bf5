/**
 * Lints a Dockerfile with BuildKit's rules and wording (frontend/dockerfile/linter). Rules that
 * need the base image are not implemented.
 */

import { derivedLookup, expandWord } from "./expand.ts";
import { withLineNumber } from "./parse-error.ts";
import { type Node, parseFile } from "./parser.ts";
import { readDockerfile } from "./stages.ts";

export interface LintWarning {
  readonly rule: string;
  readonly description: string;
  readonly detail: string;
  /** The first line that the warning refers to, starting at 1. */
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

const secretNamePattern =
  /(?:_|^)(?:apikey|auth|credentials?|key|password|pword|passwd|secret|token)(?:_|$)/i;
const nonSecretNamePattern = /(?:_|^)(?:public|file|version)(?:_|$)/i;
const oncePerStage: ReadonlySet<string> = new Set(["cmd", "entrypoint", "healthcheck"]);
const platformNames = ["PLATFORM", "OS", "ARCH", "VARIANT"].flatMap((name) => [
  `BUILD${name}`,
  `TARGET${name}`,
]);

/**
 * Returns the warnings in line order, except those disabled by `# check=skip=`. Throws
 * ShoalError("invalid") if the Dockerfile does not parse.
 */
export function lintDockerfile(text: string): readonly LintWarning[] {
  readDockerfile(text);
  const { nodes, check, escape: escapeToken } = parseFile(text);
  const warnings: LintWarning[] = [];
  const warn = (rule: Rule, { line, lastLine }: Node, detail: string) =>
    warnings.push({ rule, description: descriptions[rule], detail, first: line, last: lastLine });
  lintCasing(nodes, warn);
  const fromArgs = new Map(platformNames.map((name) => [name, ""]));
  const stageNames = new Set<string>();
  let stage: StageLinter | null = null;
  for (const node of nodes) {
    if (node.name === "from") {
      stage = new StageLinter(warn);
      lintFrom(node, stageNames, warn);
      const missing = new Set<string>();
      const recordingLookup = derivedLookup(fromArgs, (name) => {
        if (!fromArgs.has(name)) missing.add(name);
        return fromArgs.get(name);
      });
      withLineNumber(node.line, () => expandWord(node.args[0] ?? "", recordingLookup, escapeToken));
      for (const name of missing) {
        warn("UndefinedArgInFrom", node, `FROM argument '${name}' is not declared`);
      }
    } else if (stage !== null) stage.lint(node);
    else for (const arg of node.args) fromArgs.set(arg.split("=", 1)[0] ?? "", "");
  }
  const skipped = skippedRules(check);
  return warnings
    .filter(({ rule }) => !skipped.has("all") && !skipped.has(rule.toLowerCase()))
    .sort((a, b) => a.first - b.first);
}

type Warn = (rule: Rule, node: Node, detail: string) => void;

/** Lints the instructions of one stage. */
class StageLinter {
  readonly #warn: Warn;
  readonly #lastOccurrence = new Map<string, Node>();
  #hasWorkdir = false;
  #hasShell = false;

  constructor(warn: Warn) {
    this.#warn = warn;
  }

  lint(node: Node): void {
    const { name, args, isJson } = node;
    const keyword = getKeyword(node);
    const previous = this.#lastOccurrence.get(name);
    if (oncePerStage.has(name)) {
      const detail = `Multiple ${keyword} instructions should not be used in the same stage because only the last one will be used`;
      if (previous !== undefined) this.#warn("MultipleInstructionsDisallowed", previous, detail);
      this.#lastOccurrence.set(name, node);
    }
    if (name === "shell") this.#hasShell = true;
    if ((name === "cmd" || name === "entrypoint") && !isJson && !this.#hasShell) {
      const detail = `JSON arguments recommended for ${keyword} to prevent unintended behavior related to OS signals`;
      this.#warn("JSONArgsRecommended", node, detail);
    }
    if (name === "maintainer") {
      const detail = "Maintainer instruction is deprecated in favor of using label";
      this.#warn("MaintainerDeprecated", node, detail);
    }
    if (name === "workdir") this.#lintWorkdir(node);
    if (name === "env" || name === "label") this.#lintPairs(node);
    if (name === "arg")
      for (const arg of args) this.#lintSecretName("ARG", arg.split("=", 1)[0], node);
  }

  #lintWorkdir(node: Node): void {
    const [path = ""] = node.args;
    if (!this.#hasWorkdir && !path.startsWith("/")) {
      const detail = `Relative workdir ${JSON.stringify(path)} can have unexpected results if the base image changes`;
      this.#warn("WorkdirRelativePath", node, detail);
    }
    this.#hasWorkdir = true;
  }

  #lintPairs(node: Node): void {
    const [keyword = "", firstArgument = ""] = node.text.trim().split(/\s+/);
    if (!firstArgument.includes("=")) {
      const detail = `"${keyword} key=value" should be used instead of legacy "${keyword} key value" format`;
      this.#warn("LegacyKeyValueFormat", node, detail);
    }
    if (node.name !== "env") return;
    for (let index = 0; index < node.args.length; index += 2)
      this.#lintSecretName("ENV", node.args[index], node);
  }

  #lintSecretName(keyword: string, name = "", node: Node): void {
    if (!secretNamePattern.test(name) || nonSecretNamePattern.test(name)) return;
    const detail = `Do not use ARG or ENV instructions for sensitive data (${keyword} ${JSON.stringify(name)})`;
    this.#warn("SecretsUsedInArgOrEnv", node, detail);
  }
}

function lintFrom(node: Node, names: Set<string>, warn: Warn): void {
  const [, asKeyword = "", name = ""] = node.args;
  if (name === "") return;
  const keyword = getKeyword(node);
  const lowercaseName = name.toLowerCase();
  if (name !== lowercaseName)
    warn("StageNameCasing", node, `Stage name '${name}' should be lowercase`);
  if ((keyword === "from") !== (asKeyword === "as") && /^(from|FROM)$/.test(keyword)) {
    warn("FromAsCasing", node, `'${asKeyword}' and '${keyword}' keywords' casing do not match`);
  }
  if (lowercaseName === "scratch" || lowercaseName === "context") {
    const detail = `Stage name should not use the same name as reserved stage ${JSON.stringify(lowercaseName)}`;
    warn("ReservedStageName", node, detail);
  }
  if (names.has(lowercaseName)) {
    const detail = `Duplicate stage name ${JSON.stringify(lowercaseName)}, stage names should be unique`;
    warn("DuplicateStageName", node, detail);
  }
  names.add(lowercaseName);
}

function lintCasing(nodes: readonly Node[], warn: Warn): void {
  const firstFromIndex = nodes.findIndex(({ name }) => name === "from");
  const words = nodes.slice(firstFromIndex).map((node) => ({ node, word: getKeyword(node) }));
  const lowercaseCount = words.filter(
    ({ word: keyword }) => keyword === keyword.toLowerCase(),
  ).length;
  const uppercaseCount = words.filter(
    ({ word: keyword }) => keyword === keyword.toUpperCase(),
  ).length;
  const [casing, toMajorityCase] =
    lowercaseCount > uppercaseCount
      ? (["lowercase", (keyword: string) => keyword.toLowerCase()] as const)
      : (["uppercase", (keyword: string) => keyword.toUpperCase()] as const);
  for (const { node, word: keyword } of words) {
    if (keyword === toMajorityCase(keyword)) continue;
    const detail = `Command '${keyword}' should match the case of the command majority (${casing})`;
    warn("ConsistentInstructionCasing", node, detail);
  }
}

/** Returns the instruction keyword in its original case. */
function getKeyword({ text }: Node): string {
  return text.trim().split(/\s/, 1)[0] ?? "";
}

/**
 * Returns the lowercase names of the rules that a `check` directive skips, for example:
 * `# check=skip=JSONArgsRecommended,StageNameCasing;error=true`
 */
function skippedRules(options: string): ReadonlySet<string> {
  const names = /(?:^|;)\s*skip\s*=([^;]*)/i.exec(options)?.[1] ?? "";
  return new Set(names.split(",").map((name) => name.trim().toLowerCase()));
}
