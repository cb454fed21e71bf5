/** Splits a Dockerfile into stages, and determines which stages a target needs. */

import { failure } from "../../lib/errors.ts";
import { type Escape, expandWord, type Variables } from "./expand.ts";
import { readFlags } from "./instruction-flags.ts";
import { type Instruction, readInstruction } from "./instructions.ts";
import { stagesMax } from "./limits.ts";
import { InstructionError, parseError, withLineNumber } from "./parse-error.ts";
import { type ParsedFile, parseFile } from "./parser.ts";
import { readMountSource } from "./run-mount.ts";

export interface Stage {
  readonly index: number;
  /** The stage name in lowercase, or empty for an unnamed stage. */
  readonly name: string;
  /** The base image, an earlier stage or `scratch`. Variables are not expanded yet. */
  readonly base: string;
  readonly platform: string | null;
  readonly line: number;
  readonly lastLine: number;
  /** The text of the FROM instruction. */
  readonly text: string;
  readonly instructions: readonly Instruction[];
}
export interface Dockerfile {
  /** The ARGs before the first FROM, which are visible to FROM instructions. */
  readonly args: readonly Instruction[];
  readonly stages: readonly Stage[];
  readonly escape: Escape;
  /** The frontend named by `# syntax=`, or empty if there is none. */
  readonly syntax: string;
  /** The options of `# check=`, or empty if there are none. */
  readonly check: string;
  readonly warnings: readonly string[];
}

/** Parses a complete Dockerfile. Throws ShoalError("invalid") with the line number. */
export function readDockerfile(text: string): Dockerfile {
  const file: ParsedFile = parseFile(text);
  const args: Instruction[] = [];
  const stages: (Stage & { readonly instructions: Instruction[] })[] = [];
  for (const node of file.nodes) {
    if (node.name === "from") {
      if (stages.length === stagesMax) {
        throw parseError(node.line, `a Dockerfile can have at most ${stagesMax} stages`);
      }
      const from = withLineNumber(node.line, () => parseFrom(node.args, node.flags));
      const { line, lastLine, text: original } = node;
      const location = { line, lastLine, text: original };
      stages.push({ index: stages.length, ...from, ...location, instructions: [] });
      continue;
    }
    const instruction = readInstruction(node);
    const stage = stages.at(-1);
    if (stage !== undefined) stage.instructions.push(instruction);
    else if (instruction.kind === "arg") args.push(instruction);
    else {
      withLineNumber(node.line, () => {
        throw new InstructionError("no build stage in current context");
      });
    }
  }
  if (stages.length === 0) throw failure("invalid", "file with no instructions");
  const { syntax, check, warnings } = file;
  return { args, stages, escape: file.escape, syntax, check, warnings };
}

function parseFrom(args: readonly string[], flags: readonly string[]) {
  const platform = readFlags(flags, { platform: "text" }).text("platform");
  const [base, asKeyword, name, extra] = args;
  const isNamed = asKeyword?.toLowerCase() === "as" && name !== undefined && extra === undefined;
  if (base === undefined || (asKeyword !== undefined && !isNamed)) {
    throw new InstructionError("FROM requires either one or three arguments");
  }
  const lowercaseName = (name ?? "").toLowerCase();
  if (isNamed && !/^[a-z][a-z0-9-_.]*$/.test(lowercaseName)) {
    throw new InstructionError(
      `invalid name for build stage: ${JSON.stringify(name)}, name can't start with a number or contain symbols`,
    );
  }
  return { base, platform, name: lowercaseName };
}

/**
 * Finds a stage by name or index among the stages before index `before`. If names repeat, the last
 * one wins. Returns null if there is no match.
 */
export function findStage(
  stages: readonly Stage[],
  reference: string,
  before: number,
): Stage | null {
  const lowercaseName = reference.toLowerCase();
  for (let index = before - 1; index >= 0 && lowercaseName !== ""; index--) {
    if (stages[index]?.name === lowercaseName) return stages[index] ?? null;
  }
  const isNumber = /^\d+$/.test(reference) && Number(reference) < before;
  return isNumber ? (stages[Number(reference)] ?? null) : null;
}

/** Returns the earlier stage that a FROM names. There, a number is an image and not an index. */
export function findBaseStage(file: Dockerfile, stage: Stage, variables: Variables): Stage | null {
  const base = withLineNumber(stage.line, () => expandWord(stage.base, variables, file.escape));
  const found = findStage(file.stages, base, stage.index);
  return found?.name === base.toLowerCase() ? found : null;
}

/**
 * Returns the stages that `target` depends on, followed by the target. An empty `target` selects
 * the last stage. `variables` are those visible to FROM.
 */
export function requiredStages(
  file: Dockerfile,
  target: string,
  variables: Variables,
): readonly Stage[] {
  const { stages } = file;
  const targetStage = target === "" ? stages.at(-1) : findStage(stages, target, stages.length);
  if (targetStage === undefined || targetStage === null) {
    throw failure("invalid", `target stage ${JSON.stringify(target)} could not be found`);
  }
  const needed = new Set<Stage>();
  const addWithDependencies = (stage: Stage) => {
    if (needed.has(stage)) return;
    needed.add(stage);
    const sources = [...new Set(stage.instructions.flatMap(referencedSources))];
    const dependencies = sources.map((source) => findStage(stages, source, stage.index));
    for (const dependency of [findBaseStage(file, stage, variables), ...dependencies])
      if (dependency !== null) addWithDependencies(dependency);
  };
  addWithDependencies(targetStage);
  return stages.filter((stage) => needed.has(stage));
}

/** Returns the stages or images that an instruction reads files from. */
export function referencedSources(instruction: Instruction): readonly string[] {
  if (instruction.kind === "copy" || instruction.kind === "add") {
    return instruction.from === null ? [] : [instruction.from];
  }
  if (instruction.kind !== "run") return [];
  return instruction.mounts.flatMap((mount) => {
    const { from } = withLineNumber(instruction.line, () => readMountSource(mount));
    return from === null ? [] : [from];
  });
}
