/** The stages of a Dockerfile, and those that a target needs. */

import { failure } from "../../lib/errors.ts";
import { type Escape, expandWord, type Variables } from "./expand.ts";
import { readFlags } from "./instruction-flags.ts";
import { type Instruction, readInstruction } from "./instructions.ts";
import { stagesMax } from "./limits.ts";
import { onLine, parseError, Refusal } from "./parse-error.ts";
import { type ParsedFile, parseFile } from "./parser.ts";
import { readRunMount } from "./run-mount.ts";

export interface Stage {
  readonly index: number;
  /** Lower case; empty: none. */
  readonly name: string;
  /** An image, an earlier stage or `scratch`, with its variables. */
  readonly base: string;
  readonly platform: string | null;
  readonly line: number;
  readonly lastLine: number;
  /** Its FROM. */
  readonly text: string;
  readonly instructions: readonly Instruction[];
}
export interface Dockerfile {
  /** The ARGs before the first FROM, which only FROM sees. */
  readonly args: readonly Instruction[];
  readonly stages: readonly Stage[];
  readonly escape: Escape;
  /** The frontend that it asks for; empty: none. */
  readonly syntax: string;
  readonly warnings: readonly string[];
}

/** Parses a Dockerfile whole. Throws ShoalError("invalid") with the line. */
export function readDockerfile(text: string): Dockerfile {
  const file: ParsedFile = parseFile(text);
  const args: Instruction[] = [];
  const stages: (Stage & { readonly instructions: Instruction[] })[] = [];
  for (const node of file.nodes) {
    if (node.name === "from") {
      if (stages.length === stagesMax) {
        throw parseError(node.line, `a Dockerfile can have at most ${stagesMax} stages`);
      }
      const from = onLine(node.line, () => fromOf(node.args, node.flags));
      const { line, lastLine, text: original } = node;
      const place = { line, lastLine, text: original };
      stages.push({ index: stages.length, ...from, ...place, instructions: [] });
      continue;
    }
    const instruction = readInstruction(node);
    const stage = stages.at(-1);
    if (stage !== undefined) stage.instructions.push(instruction);
    else if (instruction.kind === "arg") args.push(instruction);
    else {
      onLine(node.line, () => {
        throw new Refusal("no build stage in current context");
      });
    }
  }
  if (stages.length === 0) throw failure("invalid", "file with no instructions");
  const { syntax, warnings } = file;
  return { args, stages, escape: file.escape, syntax, warnings };
}

function fromOf(args: readonly string[], flags: readonly string[]) {
  const platform = readFlags(flags, { platform: "text" }).text("platform");
  const [base, as, name, more] = args;
  const isNamed = as?.toLowerCase() === "as" && name !== undefined && more === undefined;
  if (base === undefined || (as !== undefined && !isNamed)) {
    throw new Refusal("FROM requires either one or three arguments");
  }
  const lower = (name ?? "").toLowerCase();
  if (isNamed && !/^[a-z][a-z0-9-_.]*$/.test(lower)) {
    throw new Refusal(
      `invalid name for build stage: ${JSON.stringify(name)}, name can't start with a number or contain symbols`,
    );
  }
  return { base, platform, name: lower };
}

/** The stage that a name or a number means, of those before `before`; the last of one name. Null: none. */
export function findStage(
  stages: readonly Stage[],
  reference: string,
  before: number,
): Stage | null {
  const wanted = reference.toLowerCase();
  for (let at = before - 1; at >= 0 && wanted !== ""; at--) {
    if (stages[at]?.name === wanted) return stages[at] ?? null;
  }
  const isNumber = /^\d+$/.test(reference) && Number(reference) < before;
  return isNumber ? (stages[Number(reference)] ?? null) : null;
}

/** The stages that `target` needs, itself last; empty: the last one. `variables` are those that FROM sees. */
export function stagesFor(
  { stages, escape: escapeToken }: Dockerfile,
  target: string,
  variables: Variables,
): readonly Stage[] {
  const wanted = target === "" ? stages.at(-1) : findStage(stages, target, stages.length);
  if (wanted === undefined || wanted === null) {
    throw failure("invalid", `target stage ${JSON.stringify(target)} could not be found`);
  }
  const needed = new Set<Stage>();
  const need = (stage: Stage) => {
    if (needed.has(stage)) return;
    needed.add(stage);
    const base = onLine(stage.line, () => expandWord(stage.base, variables, escapeToken));
    const references = new Set([base, ...stage.instructions.flatMap(sourcesOf)]);
    for (const reference of references) {
      const found = findStage(stages, reference, stage.index);
      // A number means an image where an image is asked for.
      if (found !== null && !(reference === base && found.name !== base.toLowerCase())) need(found);
    }
  };
  need(wanted);
  return stages.filter((stage) => needed.has(stage));
}

/** Stages or images that an instruction takes files from. */
function sourcesOf(instruction: Instruction): readonly string[] {
  if (instruction.kind === "copy" || instruction.kind === "add") {
    return instruction.from === null ? [] : [instruction.from];
  }
  if (instruction.kind !== "run") return [];
  return instruction.mounts.flatMap((mount) => {
    const { from } = onLine(instruction.line, () => readRunMount(mount, (word) => word));
    return from === null ? [] : [from];
  });
}
