/** The targets of a Dockerfile, and the arguments and secrets that a target takes, with the comments on them (BuildKit frontend/subrequests). */
import { evaluateArg, evaluateGlobalArgs } from "./build-arguments.ts";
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
  const lines = text.split("\n");
  return stages.map(({ name, base, platform, line, lastLine }, at) => ({
    name,
    isDefault: at === stages.length - 1,
    description: commentsBefore(lines, line).get(name) ?? "",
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
  const global = evaluateGlobalArgs(file, given, known);
  const stages = stagesFor(file, target, global);
  const lines = text.split("\n");
  const noVariables: Variables = new Map();
  const args = new Map<string, Argument>();
  const lent = { secret: new Map<string, Lent>(), ssh: new Map<string, Lent>() };
  const declare = (instruction: Instruction, inherited: Variables, seen: Variables) => {
    if (instruction.kind !== "arg") return;
    const { line: first, lastLine: last } = instruction;
    const comments = commentsBefore(lines, first);
    for (const [name, value] of evaluateArg(instruction, given, inherited, seen, file.escape)) {
      const description = comments.get(name) ?? "";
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
      declare(instruction, global, noVariables);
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
    description: commentsBefore(lines, wanted?.line ?? 0).get(name) ?? "",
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

/** Returns the comments directly above a line by their first word: `# NAME describes the name`. The topmost one counts. */
function commentsBefore(lines: readonly string[], line: number): ReadonlyMap<string, string> {
  const comments = new Map<string, string>();
  for (let at = line - 2; at >= 0; at--) {
    const text = lines[at]?.trim() ?? "";
    if (!text.startsWith("#")) break;
    const comment = text.slice(1).trim();
    const space = comment.indexOf(" ");
    if (space > 0) comments.set(comment.slice(0, space), comment.slice(space + 1));
  }
  return comments;
}
