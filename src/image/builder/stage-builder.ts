/** Executes the stages of one Dockerfile, and reports their steps. */

import type { BuildLine, BuildRequest } from "../../backend/builds.ts";
import { abbreviate } from "../../lib/abbreviate.ts";
import { say } from "../../lib/advice.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { TimeSlices } from "../../lib/time-slices.ts";
import { runsTriggers } from "../../specs/dockerfile/build-arguments.ts";
import { expandWord, type Variables } from "../../specs/dockerfile/expand.ts";
import { type Instruction, readTriggers } from "../../specs/dockerfile/instructions.ts";
import { parseError, withLineNumber } from "../../specs/dockerfile/parse-error.ts";
import {
  imageState,
  inheritState,
  type StageState,
  scratchState,
} from "../../specs/dockerfile/stage-state.ts";
import {
  type Dockerfile,
  findBaseStage,
  findStage,
  referencedSources,
  requiredStages,
  type Stage,
} from "../../specs/dockerfile/stages.ts";
import { stepNames } from "../../specs/dockerfile/step-names.ts";
import { emptyImageConfig } from "../../specs/image/config.ts";
import { type Platform, parsePlatform } from "../../specs/image/platform.ts";
import { canonicalName, parseReference, withDefaultTag } from "../../specs/image/reference.ts";
import type { BuildInputs } from "./build-inputs.ts";
import { toCacheImage } from "./cache-image.ts";
import type { BuildContext } from "./context.ts";
import type { BuildReport } from "./report.ts";
import { applyConfigStep, executeInstruction } from "./steps/instruction.ts";
import { LayerBuilder, type StepContext } from "./steps/layer-builder.ts";
import { computeImageId, displayId } from "./steps/step-ids.ts";

const stageNamesLengthMax = 200;

export interface StageBuilderOptions {
  readonly request: BuildRequest;
  readonly file: Dockerfile;
  readonly globalArgs: Variables;
  /** The stages that are known to be needed. A trigger can add others. */
  readonly planned: readonly Stage[];
  /** What the steps of all stages share. */
  readonly steps: Omit<StepContext, "usesCache" | "files" | "getLayers">;
  readonly inputs: BuildInputs;
  /** Loads the files that the planned stages name, or all files of the context. */
  readonly loadFiles: (needsAll: boolean) => Promise<BuildContext>;
  readonly emit: (line: BuildLine) => Promise<void>;
  readonly slices: TimeSlices;
  readonly platform: Platform;
  readonly log: Log;
}

export class StageBuilder {
  /** The instructions executed so far, including the ONBUILD triggers of base images. */
  readonly executed: Instruction[] = [];
  /** The first and the last line of the current instruction. */
  lines: readonly [number, number] | null = null;
  readonly #options: StageBuilderOptions;
  readonly #report: BuildReport;
  readonly #built = new Map<Stage, StageState>();
  readonly #stepNames = new Map<Stage | Instruction, string>();
  readonly #stepCount: number;
  #stepNumber = 0;

  constructor(options: StageBuilderOptions) {
    const { file, planned, request } = options;
    this.#options = options;
    this.#report = options.steps.run.report;
    this.#stepCount =
      file.args.length +
      Object.keys(request.labels).length +
      planned.reduce((sum, stage) => sum + 1 + stage.instructions.length, 0);
    this.#nameSteps(planned);
  }

  listStepNames(): Iterable<string> {
    return this.#stepNames.values();
  }

  /** Builds the planned stages, and returns the state of the last with the request's labels. */
  async build(): Promise<StageState> {
    const { file, planned, request, steps } = this.#options;
    for (const arg of file.args) await this.#printStep(arg.text);
    this.executed.push(...file.args);
    const target = planned.at(-1);
    if (target === undefined) throw failure("internal", "the build has no stages");
    await this.#buildIntermediate(planned.slice(0, -1));
    let state = await this.#buildStage(target);
    const labels = Object.entries(request.labels).sort(([a], [b]) => (a < b ? -1 : 1));
    const isEmpty = state.parentId === null && state.file.history.length + labels.length === 0;
    if (isEmpty && steps.rules.emptyImage === "refused")
      throw failure("invalid", "No image was generated. Is your Dockerfile empty?");
    const { context } = this.#createLayerBuilder(target, false);
    for (const [name, value] of labels) {
      const text = `LABEL ${name}=${value}`;
      await this.#printStep(text);
      const { config } = state.file;
      const labeled = { ...config, labels: { ...config.labels, [name]: value } };
      state = await applyConfigStep(context, state, text, labeled);
      await this.#report.print(` ---> ${computeImageId(state).slice(7, 19)}\n`);
    }
    return state;
  }

  async #buildIntermediate(stages: readonly Stage[]): Promise<void> {
    for (const stage of stages) {
      if (this.#built.has(stage)) continue;
      const state = await this.#keepForCache(await this.#buildStage(stage));
      if (this.#options.request.client === null)
        await this.#options.emit({ imageId: computeImageId(state) });
      this.#built.set(stage, state);
    }
  }

  async #buildStage(stage: Stage): Promise<StageState> {
    const { request, globalArgs, planned, log } = this.#options;
    await this.#printStep(stage.text);
    this.lines = [stage.line, stage.lastLine];
    let state = await this.#reportAsStep(stage, () => this.#initialState(stage));
    const { config } = state.file;
    const triggers = runsTriggers(request.args, globalArgs)
      ? readTriggers(config.onBuild, stage.line)
      : [];
    if (config.onBuild.length > 0) {
      const file = { ...state.file, config: { ...config, onBuild: [] } };
      state = { ...state, imageId: null, file };
    }
    await this.#buildSourcesOf(triggers, stage);
    this.lines = [stage.line, stage.lastLine];
    if (triggers.length > 0) {
      const noun = triggers.length === 1 ? "trigger" : "triggers";
      await this.#report.print(`# Executing ${triggers.length} build ${noun}\n`);
    }
    const execute = (builder: LayerBuilder, instruction: Instruction) => () => {
      this.executed.push(instruction);
      return executeInstruction(builder, state, instruction);
    };
    try {
      // Triggers may need any file, so they get the whole context.
      const triggerBuilder = this.#createLayerBuilder(stage, true);
      for (const trigger of triggers) {
        await this.#yieldAndCheckAbort();
        const name = `[ONBUILD] ${trigger.text}`;
        state = await this.#report.step(name, execute(triggerBuilder, trigger));
      }
      const id = state.key === "scratch" ? "" : computeImageId(state).slice(7, 19);
      await this.#report.print(` ---> ${id}\n`);
      const builder = this.#createLayerBuilder(stage, !planned.includes(stage));
      for (const [index, instruction] of stage.instructions.entries()) {
        await this.#printStep(instruction.text);
        this.lines = [instruction.line, instruction.lastLine];
        state = await this.#reportAsStep(instruction, execute(builder, instruction));
        // Only the classic builder prints IDs.
        if (request.client !== null) continue;
        await this.#yieldAndCheckAbort();
        await this.#report.print(` ---> ${displayId(state, stage.instructions[index + 1])}\n`);
      }
    } catch (error) {
      // Keep the completed steps as cache, and for debugging with `docker run -it ID sh`.
      if (state.file.diffIds.length > 0) {
        await this.#keepForCache(state).catch((cacheError: unknown) => {
          const fields = { error: errorMessage(cacheError) };
          log.warn(fields, "could not cache the steps of a failed build");
        });
      }
      throw error;
    }
    return state;
  }

  /** Builds the earlier stages that only the triggers of a stage read. */
  async #buildSourcesOf(triggers: readonly Instruction[], stage: Stage): Promise<void> {
    const { file, globalArgs } = this.#options;
    for (const name of triggers.flatMap(referencedSources)) {
      const source = findStage(file.stages, name, stage.index);
      if (source === null || this.#built.has(source)) continue;
      const stages = requiredStages(file, String(source.index), globalArgs);
      this.#nameSteps(stages);
      await this.#buildIntermediate(stages);
    }
  }

  async #initialState(stage: Stage): Promise<StageState> {
    const { request, file, globalArgs, inputs, steps } = this.#options;
    const base = this.#expand(stage, stage.base);
    if (base === "") throw parseError(stage.line, `base name (${stage.base}) should not be blank`);
    const parent = findBaseStage(file, stage, globalArgs);
    if (parent !== null) return inheritState(this.#getBuilt(parent), steps.rules);
    const platform = this.#expand(stage, stage.platform ?? "") || request.platform;
    const createEmpty = () =>
      scratchState(emptyImageConfig, parsePlatform(platform ?? "", this.#options.platform));
    if (base === "scratch") return createEmpty();
    if ((await inputs.findDirectory(base)) !== null) {
      const [copy] = readTriggers([`COPY --from=${JSON.stringify(base)} / /`], stage.line);
      const builder = this.#createLayerBuilder(stage, false);
      return copy ? await executeInstruction(builder, createEmpty(), copy) : createEmpty();
    }
    const localImageId = steps.images.find(base)?.id;
    const image = await inputs.getImage(base, platform);
    if (image.id === localImageId || inputs.hasContext(base)) this.#report.markCached();
    const state = imageState(image);
    // The classic builder does not create a new image for a FROM instruction.
    return request.client === null ? { ...state, imageId: image.id } : state;
  }

  #createLayerBuilder(stage: Stage, needsAllFiles: boolean): LayerBuilder {
    const { request, steps, loadFiles } = this.#options;
    return new LayerBuilder({
      ...steps,
      usesCache: request.usesCache && !request.uncachedStages.includes(stage.name),
      files: () => loadFiles(needsAllFiles),
      getLayers: (from) => this.#getLayers(from, stage),
    });
  }

  async #getLayers(from: string, stage: Stage): Promise<readonly string[]> {
    const { file, inputs, steps } = this.#options;
    const source = findStage(file.stages, from, stage.index);
    if (source !== null) return steps.work.layerDirectories(this.#getBuilt(source).file.diffIds);
    if (!inputs.hasContext(from) && findStage(file.stages, from, file.stages.length) !== null) {
      throw failure(
        "invalid",
        `cannot copy from stage "${from}", it needs to be defined before the current stage`,
      );
    }
    try {
      return await inputs.getLayers(this.#expand(stage, from));
    } catch (error) {
      const names = file.stages.slice(0, stage.index).flatMap(({ name }) => name || []);
      const isImage = /[/:]/.test(from) || inputs.hasContext(from) || names.length === 0;
      if (isImage || !(error instanceof ShoalError)) throw error;
      if (error.code !== "not-found" && error.code !== "unavailable") throw error;
      const stages = abbreviate(names.join(", "), stageNamesLengthMax);
      const message = say`${from} is not a stage (${stages}), so it is an image: ${error.advice}`;
      throw failure(error.code, message, error);
    }
  }

  #getBuilt(stage: Stage): StageState {
    const state = this.#built.get(stage);
    if (state !== undefined) return state;
    throw failure("internal", `the stage on line ${stage.line} has not been built`);
  }

  #expand({ line }: Stage, word: string): string {
    const { file, globalArgs } = this.#options;
    return withLineNumber(line, () => expandWord(word, globalArgs, file.escape));
  }

  #nameSteps(stages: readonly Stage[]): void {
    const isSingleStage = this.#options.file.stages.length === 1;
    const names = stepNames(stages, isSingleStage, (stage) => this.#baseImageName(stage));
    for (const [step, name] of names) this.#stepNames.set(step, name);
  }

  /** Returns the full name of a stage's base image, or null for `scratch` and another stage. */
  #baseImageName(stage: Stage): string | null {
    const { file, globalArgs } = this.#options;
    const base = this.#expand(stage, stage.base);
    if (base === "scratch" || findBaseStage(file, stage, globalArgs) !== null) return null;
    try {
      const reference = withDefaultTag(parseReference(base));
      const { tag, digest } = reference;
      return `${canonicalName(reference)}${tag ? `:${tag}` : ""}${digest ? `@${digest}` : ""}`;
    } catch {
      // The base is an image ID, or an invalid name that is rejected when the stage is built.
      return base;
    }
  }

  /** Runs `work`, and reports it as a step if the stage or instruction has a step name. */
  async #reportAsStep(
    source: Stage | Instruction,
    work: () => Promise<StageState>,
  ): Promise<StageState> {
    const name = this.#stepNames.get(source);
    return await (name === undefined ? work() : this.#report.step(name, work));
  }

  /**
   * Keeps the layers of a state for later builds. The classic builder stores a visible image; a
   * BuildKit build stores a hidden one.
   */
  async #keepForCache(state: StageState): Promise<StageState> {
    const { request, steps } = this.#options;
    const { file, imageId, parentId } = state;
    if (imageId !== null) return state;
    const options = { isTemporary: false, isCache: true };
    if (request.client === null)
      return { ...state, imageId: await steps.work.createImage(file, { ...options, parentId }) };
    if (file.diffIds.length > 0) {
      await steps.work.createImage(toCacheImage(file, request.confinement?.scope), {
        ...options,
        parentId: null,
        expires: request.confinement !== undefined,
      });
    }
    return state;
  }

  /** Yields to the event loop when the time slice is over, and stops a canceled build. */
  async #yieldAndCheckAbort(): Promise<void> {
    const { slices, request } = this.#options;
    if (slices.isExpired()) await slices.next();
    request.signal.throwIfAborted();
  }

  async #printStep(text: string): Promise<void> {
    await this.#yieldAndCheckAbort();
    await this.#report.print(`Step ${++this.#stepNumber}/${this.#stepCount} : ${text}\n`);
  }
}
