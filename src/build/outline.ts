/** The targets of a Dockerfile, and the arguments and secrets that a target takes, with the comments on them (BuildKit frontend/subrequests). */
import { declared, variablesOfFrom } from "./build-arguments.ts";
import { expandWord, type Variables } from "./expand.ts";
import type { Instruction } from "./instructions.ts";
import { onLine } from "./parse-error.ts";
import { readRunMount } from "./run-mount.ts";
import { type Dockerfile, readDockerfile, type Stage, stagesFor } from "./stages.ts";

export interface Lines {
  /** Counted from 1. */
  readonly first: number;
  readonly last: number;
}
export interface Target extends Lines {
  /** Empty: it has none. */
  readonly name: string;
  readonly isDefault: boolean;
  readonly description: string;
  readonly base: string;
  readonly platform: string | null;
}
export interface Argument extends Lines {
  readonly name: string;
  readonly value: string | null;
  readonly description: string;
}
export interface Lent extends Lines {
  readonly name: string;
  readonly isRequired: boolean;
}
export interface Outline {
  readonly name: string;
  readonly description: string;
  readonly args: readonly Argument[];
  readonly secrets: readonly Lent[];
  readonly agents: readonly Lent[];
}

export function targetsOf(text: string): readonly Target[] {
  const { stages } = readDockerfile(text);
  return stages.map(({ name, base, platform, line, lastLine }, at) => ({
    name,
    isDefault: at === stages.length - 1,
    description: commentOn(text, line, name),
    ...{ base, platform, first: line, last: lastLine },
  }));
}

/** The arguments, secrets and agents of the stages that `target` needs. `known`: variables that FROM sees beside its ARGs. */
export function outlineOf(
  text: string,
  target: string,
  given: Variables,
  known: Variables,
): Outline {
  const file = readDockerfile(text);
  const global = variablesOfFrom(file, given, known);
  const stages = stagesFor(file, target, global);
  const args = new Map<string, Argument>();
  const lent = { secret: new Map<string, Lent>(), ssh: new Map<string, Lent>() };
  const declare = (instruction: Instruction, inherited: Variables, seen: Variables) => {
    if (instruction.kind !== "arg") return;
    const { line: first, lastLine: last } = instruction;
    for (const [name, value] of declared(instruction, given, inherited, seen, file.escape)) {
      const description = commentOn(text, first, name);
      args.set(name, args.get(name) ?? { name, value, description, first, last });
    }
  };
  const used = namesInBases(file, stages, global);
  for (const arg of file.args) {
    const names = arg.kind === "arg" ? arg.args.map(({ name }) => name) : [];
    if (names.some((name) => used.has(name))) declare(arg, known, global);
  }
  for (const { instructions } of stages) {
    for (const instruction of instructions) {
      declare(instruction, global, new Map());
      for (const [kind, one] of lentTo(instruction)) {
        const before = lent[kind].get(one.name);
        const isRequired = one.isRequired || before?.isRequired === true;
        lent[kind].set(one.name, { ...(before ?? one), isRequired });
      }
    }
  }
  const wanted = stages.at(-1);
  const name = wanted?.name ?? "";
  const inOrder = <T extends Lines>(found: ReadonlyMap<string, T>) =>
    [...found.values()].sort((a, b) => a.first - b.first);
  return {
    name,
    description: commentOn(text, wanted?.line ?? 0, name),
    args: inOrder(args),
    secrets: inOrder(lent.secret),
    agents: inOrder(lent.ssh),
  };
}

/** Arguments that the FROMs of these stages name, and those that these stand on. */
function namesInBases(
  { args, escape: escapeToken }: Dockerfile,
  stages: readonly Stage[],
  global: Variables,
): ReadonlySet<string> {
  const asked = new AskedNames(global);
  for (const { base } of stages) expandWord(base, asked, escapeToken);
  // An argument sees only those before it.
  for (const arg of args.toReversed()) {
    if (arg.kind !== "arg") continue;
    for (const { name, value } of arg.args.toReversed()) {
      if (asked.names.has(name)) expandWord(value ?? "", asked, escapeToken);
    }
  }
  return asked.names;
}

/** Remembers the names that are asked for. */
class AskedNames extends Map<string, string> implements Variables {
  readonly names = new Set<string>();

  override get(name: string): string | undefined {
    this.names?.add(name);
    return super.get(name);
  }
}

function lentTo(instruction: Instruction): readonly (readonly ["secret" | "ssh", Lent])[] {
  if (instruction.kind !== "run") return [];
  const { line: first, lastLine: last } = instruction;
  return instruction.mounts.flatMap((text) => {
    const { type, id, target, isRequired } = onLine(first, () =>
      readRunMount(text, (word) => word),
    );
    if (type !== "secret" && type !== "ssh") return [];
    const usual = type === "ssh" ? "default" : (target.split("/").at(-1) ?? "");
    return [[type, { name: id || usual, isRequired, first, last }] as const];
  });
}

/** The rest of a comment right before a line that begins with the name: `# NAME says what it is`. */
function commentOn(text: string, line: number, name: string): string {
  const lines = text.split("\n");
  const said: string[] = [];
  for (let at = line - 2; at >= 0; at--) {
    const comment = /^\s*#(.*)$/.exec(lines[at] ?? "")?.[1];
    if (comment === undefined) break;
    said.unshift(comment.trim());
  }
  const found = said.find((comment) => name !== "" && comment.startsWith(`${name} `));
  return found?.slice(name.length + 1) ?? "";
}
