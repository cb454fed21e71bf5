/**
 * Describes the targets of a Dockerfile and the arguments and secrets that a target accepts, using
 * their comments (BuildKit frontend/subrequests).
 */
import { evaluateArg, evaluateGlobalArgs } from "./build-arguments.ts";
import { expandWord, type Variables } from "./expand.ts";
import type { Instruction } from "./instructions.ts";
import { withLineNumber } from "./parse-error.ts";
import { buildKitRules } from "./rules.ts";
import { readRunMount } from "./run-mount.ts";
import { type Dockerfile, readDockerfile, requiredStages, type Stage } from "./stages.ts";

export interface LineRange {
  /** Line numbers start at 1. */
  readonly first: number;
  readonly last: number;
}
export interface Target extends LineRange {
  /** The stage name, or empty for an unnamed stage. */
  readonly name: string;
  readonly isDefault: boolean;
  readonly description: string;
  readonly base: string;
  readonly platform: string | null;
}
export interface Argument extends LineRange {
  readonly name: string;
  readonly value: string | null;
  readonly description: string;
}
export interface SecretRequirement extends LineRange {
  readonly name: string;
  readonly isRequired: boolean;
}
export interface Outline {
  readonly name: string;
  readonly description: string;
  readonly args: readonly Argument[];
  readonly secrets: readonly SecretRequirement[];
  readonly agents: readonly SecretRequirement[];
}

export function listTargets(text: string): readonly Target[] {
  const { stages } = readDockerfile(text);
  const lines = text.split("\n");
  return stages.map(({ name, base, platform, line, lastLine }, index) => ({
    name,
    isDefault: index === stages.length - 1,
    description: commentsBefore(lines, line).get(name) ?? "",
    base,
    platform,
    first: line,
    last: lastLine,
  }));
}

/**
 * Returns the arguments, secrets and SSH agents of the stages that `target` needs. `predefined`
 * holds the variables that FROM sees in addition to the global ARGs.
 */
export function buildOutline(
  text: string,
  target: string,
  buildArgs: Variables,
  predefined: Variables,
): Outline {
  const file = readDockerfile(text);
  const globalArgs = evaluateGlobalArgs(file, target, buildArgs, predefined);
  const stages = requiredStages(file, target, globalArgs);
  const lines = text.split("\n");
  const noVariables: Variables = new Map();
  const args = new Map<string, Argument>();
  const requirements = {
    secret: new Map<string, SecretRequirement>(),
    ssh: new Map<string, SecretRequirement>(),
  };
  const recordArguments = (instruction: Instruction, inherited: Variables, inScope: Variables) => {
    if (instruction.kind !== "arg") return;
    const { line: first, lastLine: last } = instruction;
    const comments = commentsBefore(lines, first);
    const scope = { buildArgs, globalArgs: inherited, escape: file.escape, rules: buildKitRules };
    const values = evaluateArg(instruction, inScope, scope);
    for (const { name } of instruction.args) {
      const value = values.get(name) ?? null;
      const description = comments.get(name) ?? "";
      args.set(name, args.get(name) ?? { name, value, description, first, last });
    }
  };
  const usedArgNames = argsUsedByFrom(file, stages, globalArgs);
  for (const arg of file.args) {
    const names = arg.kind === "arg" ? arg.args.map(({ name }) => name) : [];
    if (names.some((name) => usedArgNames.has(name))) recordArguments(arg, predefined, globalArgs);
  }
  for (const { instructions } of stages) {
    for (const instruction of instructions) {
      recordArguments(instruction, globalArgs, noVariables);
      for (const [kind, requirement] of findSecretMounts(instruction)) {
        const existing = requirements[kind].get(requirement.name);
        const isRequired = requirement.isRequired || existing?.isRequired === true;
        requirements[kind].set(requirement.name, { ...(existing ?? requirement), isRequired });
      }
    }
  }
  const targetStage = stages.at(-1);
  const name = targetStage?.name ?? "";
  const sortByLine = <T extends LineRange>(items: ReadonlyMap<string, T>) =>
    [...items.values()].sort((a, b) => a.first - b.first);
  return {
    name,
    description: commentsBefore(lines, targetStage?.line ?? 0).get(name) ?? "",
    args: sortByLine(args),
    secrets: sortByLine(requirements.secret),
    agents: sortByLine(requirements.ssh),
  };
}

/**
 * Returns the arguments that the FROM lines of `stages` reference, directly or through the defaults
 * of other arguments.
 */
function argsUsedByFrom(
  { args, escape: escapeToken }: Dockerfile,
  stages: readonly Stage[],
  globalArgs: Variables,
): ReadonlySet<string> {
  const recorder = new RecordingVariables(globalArgs);
  for (const { base } of stages) expandWord(base, recorder, escapeToken);
  // Iterate backwards, because an argument can only reference earlier ones.
  for (const arg of args.toReversed()) {
    if (arg.kind !== "arg") continue;
    for (const { name, value } of arg.args.toReversed()) {
      if (recorder.names.has(name)) expandWord(value ?? "", recorder, escapeToken);
    }
  }
  return recorder.names;
}

/** A variable map that records the names that are looked up. */
class RecordingVariables extends Map<string, string> implements Variables {
  readonly names = new Set<string>();

  override get(name: string): string | undefined {
    this.names?.add(name);
    return super.get(name);
  }
}

function findSecretMounts(
  instruction: Instruction,
): readonly (readonly ["secret" | "ssh", SecretRequirement])[] {
  if (instruction.kind !== "run") return [];
  const { line: first, lastLine: last } = instruction;
  return instruction.mounts.flatMap((text) => {
    const { type, id, target, isRequired } = withLineNumber(first, () =>
      // The value of a variable is not known here, and none of these fields matters.
      readRunMount(text.replaceAll(/,(uid|gid|mode|size|sharing)=[^,]*/gi, ""), (word) => word),
    );
    if (type !== "secret" && type !== "ssh") return [];
    const defaultId = type === "ssh" ? "default" : (target.split("/").at(-1) ?? "");
    return [[type, { name: id || defaultId, isRequired, first, last }] as const];
  });
}

/**
 * Returns the descriptions in the comments directly above a line, keyed by name. A comment has the
 * form `# NAME DESCRIPTION`. If a name occurs more than once, the topmost comment is used.
 */
function commentsBefore(lines: readonly string[], line: number): ReadonlyMap<string, string> {
  const comments = new Map<string, string>();
  for (let index = line - 2; index >= 0; index--) {
    const text = lines[index]?.trim() ?? "";
    if (!text.startsWith("#")) break;
    const comment = text.slice(1).trim();
    const space = comment.indexOf(" ");
    if (space > 0) comments.set(comment.slice(0, space), comment.slice(space + 1));
  }
  return comments;
}
