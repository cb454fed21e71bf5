/** Executes one instruction of a stage. */
import { signalName } from "../../../lib/signals.ts";
import type { ImageConfig } from "../../../model/image.ts";
import { evaluateStageArg } from "../../../specs/dockerfile/build-arguments.ts";
import { applyConfigInstruction } from "../../../specs/dockerfile/configure.ts";
import { expandWord } from "../../../specs/dockerfile/expand.ts";
import type { Instruction } from "../../../specs/dockerfile/instructions.ts";
import { withLineNumber } from "../../../specs/dockerfile/parse-error.ts";
import {
  afterStep,
  type StageState,
  stageVariables,
  withArguments,
  withoutArguments,
} from "../../../specs/dockerfile/stage-state.ts";
import { copyFiles } from "./copy-instruction.ts";
import { createDirectories } from "./directories.ts";
import type { LayerBuilder, StepContext } from "./layer-builder.ts";
import { runInstruction } from "./run-instruction.ts";
import { configStepKey } from "./step-ids.ts";

export async function executeInstruction(
  layerBuilder: LayerBuilder,
  state: StageState,
  instruction: Instruction,
): Promise<StageState> {
  const { context } = layerBuilder;
  const { escape: escapeToken, rules } = context;
  const { kind, text, line } = instruction;
  if (kind === "run") return await runInstruction(layerBuilder, state, instruction);
  if (kind === "copy" || kind === "add") return await copyFiles(layerBuilder, state, instruction);
  if (kind === "arg") {
    const values = evaluateStageArg(instruction, state, context);
    const args = withArguments(state.args, values);
    const after = await applyConfigStep(context, state, text, state.file.config, [...values]);
    return { ...after, args };
  }
  const variables = stageVariables(state);
  const options = { variables, escape: escapeToken, hasCommand: state.hasCommand, rules };
  const config = applyConfigInstruction(state.file.config, instruction, options);
  if (kind === "stopsignal") withLineNumber(line, () => signalName(config.stopSignal ?? ""));
  if (kind === "workdir" || (kind === "volume" && rules.volumeDirectory === "created")) {
    const updated = { ...state, file: { ...state.file, config } };
    const step = kind === "workdir" ? `WORKDIR ${config.workingDir}` : text;
    return await createDirectories(layerBuilder, updated, kind, step);
  }
  const after = await applyConfigStep(context, state, text, config);
  if (kind === "env" && state.args.size > 0) {
    const lookup = stageVariables(state);
    const names = instruction.pairs.map(([name]) => expandWord(name, lookup, escapeToken));
    return { ...after, args: withoutArguments(state.args, names) };
  }
  if (kind === "maintainer")
    return { ...after, file: { ...after.file, author: instruction.value } };
  return kind === "cmd" ? { ...after, hasCommand: true } : after;
}

/**
 * Applies a step that changes only the configuration. A cached step keeps its original creation
 * time.
 */
export async function applyConfigStep(
  { cache, usesCache, epoch, clock, run }: StepContext,
  state: StageState,
  text: string,
  config: ImageConfig,
  inputs: readonly unknown[] = [],
): Promise<StageState> {
  const step = { key: state.key, diffId: null, createdAt: epoch ?? clock.now() };
  const after = afterStep(state, text, config, step);
  const { key: id, isChained } = configStepKey(state, after, [text, ...inputs]);
  const chainedKey = isChained && { configKey: id };
  const cachedStep = usesCache ? cache.lookup(id) : null;
  if (cachedStep === null) {
    cache.add(id, { diffId: null, bytes: 0, createdAt: step.createdAt, description: text });
    return { ...after, ...chainedKey };
  }
  await run.report.reportCacheHit();
  const createdAt = epoch ?? cachedStep.createdAt;
  return { ...afterStep(state, text, config, { ...step, createdAt }), ...chainedKey };
}
