/**
 * Executes one Dockerfile stage by stage, and reports progress in the format of Docker's classic
 * builder.
 */

import { join } from "node:path";
import type {
  BuildErrorLocation,
  BuildLine,
  BuildOutcome,
  BuildRequest,
} from "../../backend/builds.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { signalName } from "../../lib/signals.ts";
import { TimeSlices } from "../../lib/time-slices.ts";
import type { Container } from "../../model/container.ts";
import type { Image, ImageConfig } from "../../model/image.ts";
import {
  evaluateArg,
  evaluateGlobalArgs,
  parseSourceDateEpoch,
  platformArguments,
  proxyVariables,
  unusedArguments,
} from "../../specs/dockerfile/build-arguments.ts";
import { applyConfigInstruction } from "../../specs/dockerfile/configure.ts";
import { contextPaths } from "../../specs/dockerfile/context-paths.ts";
import { expandWord, type Variables } from "../../specs/dockerfile/expand.ts";
import { requireBuiltInFrontend } from "../../specs/dockerfile/frontend.ts";
import { type Instruction, readInstruction } from "../../specs/dockerfile/instructions.ts";
import { instructionCharactersMax, instructionsMax } from "../../specs/dockerfile/limits.ts";
import { ParseFailure, parseError, withLineNumber } from "../../specs/dockerfile/parse-error.ts";
import { parseFile } from "../../specs/dockerfile/parser.ts";
import {
  afterStep,
  type StageState,
  scratchState,
  stageVariables,
  withArguments,
  withDefaultPath,
} from "../../specs/dockerfile/stage-state.ts";
import {
  type Dockerfile,
  findStage,
  readDockerfile,
  requiredStages,
  type Stage,
} from "../../specs/dockerfile/stages.ts";
import { stepNames } from "../../specs/dockerfile/step-names.ts";
import { emptyImageConfig } from "../../specs/image/config.ts";
import type { ImageWorkspace } from "../../specs/image/image-store.ts";
import { type Platform, parsePlatform, platformName } from "../../specs/image/platform.ts";
import {
  canonicalName,
  familiarReference,
  parseReference,
  withDefaultTag,
} from "../../specs/image/reference.ts";
import { type BaseImageDependencies, resolveBaseImage } from "./base-image.ts";
import { createBuiltImage } from "./built-image.ts";
import type { BuildCache } from "./cache.ts";
import { toCacheImage } from "./cache-image.ts";
import type { StepGuard } from "./confinement.ts";
import type { BuildContext } from "./context.ts";
import { BuildReport } from "./report.ts";
import { StepRecorder, withInlineCache } from "./shared-steps.ts";
import {
  type BuildSource,
  loadNamedContext,
  openSource,
  type SourceDependencies,
} from "./source.ts";
import { copyFiles, createDirectories } from "./steps/copy-instruction.ts";
import { type BuilderDependencies, LayerBuilder } from "./steps/layer-builder.ts";
import { runInstruction } from "./steps/run-instruction.ts";
import { type CacheMounts, getCacheNamespace } from "./steps/run-mounts.ts";
import { computeImageId, configStepKey, displayId } from "./steps/step-ids.ts";
import { StepNamespaces } from "./steps/step-namespace.ts";
import { withStoredImage } from "./stored-image.ts";

export interface BuilderOptions extends BuilderDependencies, BaseImageDependencies {
  readonly dataRoot: string;
  readonly containers: () => Promise<readonly Container[]>;
  readonly log: Log;
  /** Set for a confined build. */
  readonly guard?: StepGuard;
}

export class Build {
  readonly #options: BuilderOptions;
  readonly #request: BuildRequest;
  /** The target platform of the image. */
  readonly #targetPlatform: Platform;
  readonly #emit: (line: BuildLine) => Promise<void>;
  readonly #workspace: ImageWorkspace;
  readonly #cache: StepRecorder;
  readonly #cacheMounts: CacheMounts;
  readonly #builtStages = new Map<number, StageState>();
  /** The instructions executed so far, including the ONBUILD triggers of base images. */
  readonly #executedInstructions: Instruction[] = [];
  readonly #report: BuildReport;
  readonly #timeSlices: TimeSlices;
  readonly #sourceDependencies: SourceDependencies;
  /** The Dockerfile location of the current instruction. */
  #location: BuildErrorLocation = { file: "", text: "", first: 0, last: 0 };
  /** The local directory of each named context that has been loaded. */
  readonly #contextDirectories = new Map<string, string>();
  #stepNames: ReadonlyMap<Stage | Instruction, string> = new Map();
  #usesCache = true;
  /** True while the ONBUILD triggers of a base image are running. */
  #isRunningTriggers = false;
  #stepNumber = 0;
  #stepCount = 0;

  constructor(
    options: BuilderOptions,
    request: BuildRequest,
    emit: (line: BuildLine) => Promise<void>,
    work: ImageWorkspace,
    cache: BuildCache,
    cacheMounts: CacheMounts,
  ) {
    this.#options = options;
    this.#request = request;
    this.#targetPlatform = parsePlatform(request.platform ?? "", options.platform);
    if (this.#targetPlatform.os !== "linux") {
      const message = `building for ${platformName(this.#targetPlatform)}: operating system is not supported`;
      throw failure("invalid", message);
    }
    this.#emit = emit;
    this.#timeSlices = new TimeSlices(request.signal);
    this.#report = new BuildReport(emit, () => options.clock.now());
    let directoryCount = 0;
    const newDirectory = () => join(work.directory, `files-${directoryCount++}`);
    const { native, downloader } = options;
    this.#sourceDependencies = {
      native,
      downloader,
      newDirectory,
      report: this.#report,
    };
    this.#workspace = work;
    this.#cache = new StepRecorder(cache, request.confinement?.scope);
    this.#cacheMounts = cacheMounts;
  }

  /** Runs the build. Rejects with CommandFailure if a RUN command fails. */
  async run(): Promise<BuildOutcome> {
    const { dockerfile, tags, take: exportImage, embedsCache } = this.#request;
    // Validate the tags first, so that an invalid tag does not waste a whole build.
    const names = tags.map((tag) => familiarReference(withDefaultTag(parseReference(tag))));
    const source = await openSource(this.#request, this.#sourceDependencies);
    if (source.dockerfile === "") {
      throw failure("invalid", `the Dockerfile (${dockerfile || "Dockerfile"}) cannot be empty`);
    }
    this.#location = {
      file: dockerfile || "Dockerfile",
      text: source.dockerfile,
      first: 0,
      last: 0,
    };
    let state: StageState;
    try {
      state = await this.#buildStages(source);
    } catch (error) {
      if (error instanceof ParseFailure)
        await this.#report.reportErrorLocation(this.#setLocation(error.line, error.line));
      else if (this.#location.first > 0) await this.#report.reportErrorLocation(this.#location);
      throw error;
    }
    await this.#yieldAndCheckAbort();
    if (this.#request.client !== null && this.#request.platform !== null) {
      state = withPlatform(state, this.#targetPlatform);
    }
    if (embedsCache) state = withInlineCache(state, this.#cache.steps());
    if (exportImage !== null) {
      const imageId =
        state.imageId ??
        (await this.#workspace.createImage(state.file, temporaryImageOptions(state)));
      const { native, images } = this.#options;
      await exportImage(
        createBuiltImage(state, imageId, {
          ...this.#sourceDependencies,
          native,
          images,
          work: this.#workspace,
        }),
      );
      return { imageId };
    }
    const imageId = await this.#storeImage(state);
    await this.#workspace.giveToUser(imageId);
    await this.#emit({ imageId });
    const unused = unusedArguments(this.#request.args, this.#executedInstructions);
    if (unused.length > 0) {
      const list = unused.join(" ");
      await this.#print(`[Warning] One or more build-args [${list}] were not consumed\n`);
    }
    await this.#print(`Successfully built ${imageId.slice(7, 19)}\n`);
    for (const name of names) {
      await this.#options.images.tag(imageId, name);
      await this.#print(`Successfully tagged ${name}\n`);
    }
    return { imageId };
  }

  /** Builds the stages that the target needs and returns the final state. */
  async #buildStages(source: BuildSource): Promise<StageState> {
    const { args, client, labels, target } = this.#request;
    const file = readDockerfile(source.dockerfile);
    if (client !== null) requireBuiltInFrontend(args.get("BUILDKIT_SYNTAX") ?? file.syntax);
    await this.#yieldAndCheckAbort();
    const platformArgs = platformArguments(this.#options.platform, target, this.#targetPlatform);
    const globalArgs = evaluateGlobalArgs(file, args, platformArgs);
    const neededStages = requiredStages(file, target, globalArgs);
    // The classic builder builds every stage up to the target. BuildKit builds only the stages that
    // the target depends on.
    const stages =
      client === null ? file.stages.slice(0, (neededStages.at(-1)?.index ?? 0) + 1) : neededStages;
    const extraLabels = Object.entries(labels).sort(([a], [b]) => (a < b ? -1 : 1));
    this.#stepCount =
      file.args.length +
      extraLabels.length +
      stages.reduce((sum, stage) => sum + 1 + stage.instructions.length, 0);
    for (const warning of file.warnings) await this.#print(`[WARNING]: ${warning}\n`);
    for (const arg of file.args) await this.#printStep(arg.text);
    this.#executedInstructions.push(...file.args);
    this.#stepNames = stepNames(stages, file.stages.length === 1, (stage) =>
      this.#baseImageName(stage, file, globalArgs),
    );
    const paths = contextPaths(stages.flatMap(({ instructions }) => instructions));
    if (paths === null || paths.length > 0) await source.files(paths);
    await this.#report.announceSteps(this.#stepNames.values());
    if (this.#request.usesCache) await this.#importCaches();
    // ONBUILD triggers may need any file, so they get the whole context.
    const files = () => source.files(this.#isRunningTriggers ? null : paths);
    const layerBuilder = this.#createLayerBuilder(files, file, globalArgs);
    let state: StageState | null = null;
    for (const stage of stages) {
      state = await this.#buildStage(stage, file, globalArgs, layerBuilder);
      // Keep the layers of intermediate stages as cache for the next build.
      if (stage !== stages.at(-1)) state = await this.#keepForCache(state);
      if (client === null && stage !== stages.at(-1))
        await this.#emit({ imageId: computeImageId(state) });
      this.#builtStages.set(stage.index, state);
    }
    if (state === null) throw failure("internal", "the build has no stages");
    const isEmpty = state.parentId === null && state.file.history.length + extraLabels.length === 0;
    if (client === null && isEmpty) {
      throw failure("invalid", "No image was generated. Is your Dockerfile empty?");
    }
    for (const [name, value] of extraLabels) {
      const text = `LABEL ${name}=${value}`;
      await this.#printStep(text);
      const { config } = state.file;
      const labels = { ...config.labels, [name]: value };
      state = await this.#applyConfigStep(state, text, { ...config, labels });
      await this.#print(` ---> ${computeImageId(state).slice(7, 19)}\n`);
    }
    return state;
  }

  /**
   * Imports cached steps from the `--cache-from` sources. An unavailable source only causes cache
   * misses.
   */
  async #importCaches(): Promise<void> {
    const { client, cacheImages, cacheDirectories = [], unsupportedCaches = [] } = this.#request;
    const { images } = this.#options;
    for (const type of unsupportedCaches) {
      const unsupportedError = failure(
        "not-implemented",
        `--cache-from type=${type} is not supported`,
      );
      await this.#importCache(type, () => Promise.reject(unsupportedError));
    }
    for (const { digest, blobs } of cacheDirectories) {
      const importSteps = () =>
        withStoredImage(images, digest, blobs, this.#request.signal, (image) =>
          this.#importSteps(image),
        );
      await this.#importCache("client directory", importSteps);
    }
    for (const name of cacheImages) {
      const localImage = this.#request.resolveImage ? null : images.find(name);
      const importSteps = async () => {
        this.#importSteps(localImage ?? (await this.#resolveImage(name)));
      };
      // The classic builder does not pull cache images.
      if (client === null && localImage === null) continue;
      await this.#importCache(name, importSteps);
    }
  }

  async #importCache(name: string, importSteps: () => Promise<void>): Promise<void> {
    await this.#report.step(`importing cache manifest from ${name}`, importSteps).catch(() => {
      this.#request.signal.throwIfAborted();
    });
  }

  #importSteps({ buildSteps = [] }: Image): void {
    this.#cache.importSteps(buildSteps, (diffId) => this.#workspace.layerBytes(diffId));
  }

  #setLocation(first: number, last: number): BuildErrorLocation {
    this.#location = { ...this.#location, first, last };
    return this.#location;
  }

  /**
   * Returns the full name of a stage's base image, or null if the base is `scratch` or another
   * stage.
   */
  #baseImageName(stage: Stage, file: Dockerfile, globalArgs: Variables): string | null {
    const base = withLineNumber(stage.line, () => expandWord(stage.base, globalArgs, file.escape));
    const earlierStage = findStage(file.stages, base, stage.index);
    if (base === "scratch" || earlierStage?.name === base.toLowerCase()) return null;
    try {
      const reference = withDefaultTag(parseReference(base));
      const { tag, digest } = reference;
      return `${canonicalName(reference)}${tag ? `:${tag}` : ""}${digest ? `@${digest}` : ""}`;
    } catch {
      // The base is an image ID, or an invalid name that is rejected when the stage is built.
      return base;
    }
  }

  #createLayerBuilder(
    files: () => Promise<BuildContext>,
    file: Dockerfile,
    globalArgs: Variables,
  ): LayerBuilder {
    const { signal, container, args, client } = this.#request;
    return new LayerBuilder({
      ...this.#options,
      work: this.#workspace,
      cache: this.#cache,
      usesCache: () => this.#usesCache,
      epoch: parseSourceDateEpoch(args),
      cacheMounts: this.#cacheMounts,
      cacheNamespace: getCacheNamespace(this.#request),
      namespaces: new StepNamespaces(
        this.#options.userNamespaces,
        this.#request.confinement?.userNamespace,
        this.#report,
      ),
      run: {
        keptContainers: this.#request.keptContainers,
        control: this.#options.control,
        guard: this.#options.guard,
        container,
        report: this.#report,
        signal,
      },
      escape: file.escape,
      proxies: proxyVariables(args),
      files,
      client,
      getLayers: async (from) => {
        const namedContext = this.#request.contexts.get(from);
        if (namedContext !== undefined && !isImageContext(namedContext))
          return [await this.#namedContextDirectory(from, namedContext)];
        const stage =
          namedContext === undefined ? findStage(file.stages, from, file.stages.length) : null;
        const state = stage === null ? null : (this.#builtStages.get(stage.index) ?? null);
        if (state !== null) return this.#workspace.layerDirectories(state.file.diffIds);
        if (stage !== null) {
          throw failure("invalid", `stage ${from} is not built before it is copied from`);
        }
        const image = await this.#resolveImage(
          withLineNumber(0, () => expandWord(from, globalArgs, file.escape)),
        );
        return this.#options.images.layerDirectories(image);
      },
    });
  }

  async #buildStage(
    stage: Stage,
    file: Dockerfile,
    globalArgs: Variables,
    layerBuilder: LayerBuilder,
  ): Promise<StageState> {
    await this.#printStep(stage.text);
    this.#setLocation(stage.line, stage.lastLine);
    const { usesCache, uncachedStages } = this.#request;
    this.#usesCache = usesCache && !uncachedStages.includes(stage.name);
    let state = await this.#reportAsStep(stage, () => this.#initialState(stage, file, globalArgs));
    const triggers = parseTriggers(state.file.config.onBuild, stage.line);
    if (triggers.length > 0) {
      const pluralSuffix = triggers.length === 1 ? "" : "s";
      await this.#print(`# Executing ${triggers.length} build trigger${pluralSuffix}\n`);
      const config = { ...state.file.config, onBuild: [] };
      state = { ...state, imageId: null, file: { ...state.file, config } };
    }
    try {
      this.#isRunningTriggers = triggers.length > 0;
      for (const trigger of triggers) {
        await this.#yieldAndCheckAbort();
        const before = state;
        const run = () => this.#executeInstruction(before, trigger, file, globalArgs, layerBuilder);
        state = await this.#report.step(`[ONBUILD] ${trigger.text}`, run);
      }
      this.#isRunningTriggers = false;
      await this.#print(
        ` ---> ${state.key === "scratch" ? "" : computeImageId(state).slice(7, 19)}\n`,
      );
      for (const [index, instruction] of stage.instructions.entries()) {
        await this.#printStep(instruction.text);
        this.#setLocation(instruction.line, instruction.lastLine);
        const before = state;
        const run = () =>
          this.#executeInstruction(before, instruction, file, globalArgs, layerBuilder);
        state = await this.#reportAsStep(instruction, run);
        // Only the classic builder prints IDs.
        if (this.#request.client !== null) continue;
        await this.#yieldAndCheckAbort();
        await this.#print(` ---> ${displayId(state, stage.instructions[index + 1])}\n`);
      }
    } catch (error) {
      // Keep the completed steps as cache, and for debugging with `docker run -it ID sh`.
      if (state.file.diffIds.length > 0) {
        await this.#keepForCache(state).catch((cacheError: unknown) => {
          const { log } = this.#options;
          log.warn(
            { error: errorMessage(cacheError) },
            "could not cache the steps of a failed build",
          );
        });
      }
      throw error;
    }
    return state;
  }

  /** Runs `work`, and reports it as a step if the stage or instruction has a step name. */
  async #reportAsStep(
    source: Stage | Instruction,
    work: () => Promise<StageState>,
  ): Promise<StageState> {
    const name = this.#stepNames.get(source);
    return await (name === undefined ? work() : this.#report.step(name, work));
  }

  async #initialState(stage: Stage, file: Dockerfile, globalArgs: Variables): Promise<StageState> {
    const expand = (word: string) =>
      withLineNumber(stage.line, () => expandWord(word, globalArgs, file.escape));
    const base = expand(stage.base);
    if (base === "") throw parseError(stage.line, `base name (${stage.base}) should not be blank`);
    const stageDefaults = { hasCommand: false, args: new Map() };
    const namedContext = this.#request.contexts.get(base);
    if (namedContext !== undefined && !isImageContext(namedContext)) {
      throw failure(
        "not-implemented",
        `FROM ${base}: a build context cannot be the base of a stage; copy its files instead: COPY --from=${base} / /`,
      );
    }
    const earlierStage = findStage(file.stages, base, stage.index);
    const isStage = namedContext === undefined && earlierStage?.name === base.toLowerCase();
    const builtStage = isStage ? this.#builtStages.get(earlierStage.index) : undefined;
    if (builtStage !== undefined)
      return { ...builtStage, ...stageDefaults, parentId: builtStage.imageId };
    const platform = expand(stage.platform ?? "") || this.#request.platform;
    if (base === "scratch") {
      return scratchState(emptyImageConfig, parsePlatform(platform ?? "", this.#options.platform));
    }
    const localImageId = this.#options.images.find(base)?.id;
    const image = await this.#resolveImage(base, platform);
    if (image.id === localImageId || namedContext !== undefined) this.#report.markCached();
    const {
      id,
      tags: _tags,
      digests: _digests,
      sizeBytes: _size,
      buildSteps: _steps,
      parentId: _parent,
      container: _container,
      ...imageFile
    } = image;
    const config = withDefaultPath(imageFile.config);
    // The classic builder does not create a new image for a FROM instruction.
    const reusesBaseImage = config === imageFile.config || this.#request.client === null;
    const imageId = reusesBaseImage ? id : null;
    const key = image.diffIds.join(" ");
    return { file: { ...imageFile, config }, imageId, parentId: id, key, ...stageDefaults };
  }

  async #executeInstruction(
    state: StageState,
    instruction: Instruction,
    file: Dockerfile,
    globalArgs: Variables,
    layerBuilder: LayerBuilder,
  ): Promise<StageState> {
    this.#executedInstructions.push(instruction);
    const { config } = state.file;
    const { kind, text, line } = instruction;
    if (kind === "run") return await runInstruction(layerBuilder, state, instruction);
    if (kind === "copy" || kind === "add") return await copyFiles(layerBuilder, state, instruction);
    const variables = stageVariables(state);
    if (kind === "arg") {
      const argValues = evaluateArg(
        instruction,
        this.#request.args,
        globalArgs,
        variables,
        file.escape,
      );
      const args = withArguments(state.args, argValues);
      const after = await this.#applyConfigStep(state, text, config, [...argValues]);
      return { ...after, args };
    }
    const { hasCommand } = state;
    const newConfig = applyConfigInstruction(config, instruction, {
      variables,
      escape: file.escape,
      hasCommand,
    });
    if (kind === "stopsignal") withLineNumber(line, () => signalName(newConfig.stopSignal ?? ""));
    if (kind === "workdir" || kind === "volume") {
      // Create the directories, because later commands may write to them.
      const updated = { ...state, file: { ...state.file, config: newConfig } };
      const step = kind === "workdir" ? `WORKDIR ${newConfig.workingDir}` : text;
      return await createDirectories(layerBuilder, updated, kind, step);
    }
    const after = await this.#applyConfigStep(state, text, newConfig);
    if (kind === "maintainer") {
      return { ...after, file: { ...after.file, author: instruction.value } };
    }
    return kind === "cmd" ? { ...after, hasCommand: true } : after;
  }

  /**
   * Applies a step that changes only the configuration. A cached step keeps its original creation
   * time.
   */
  async #applyConfigStep(
    state: StageState,
    text: string,
    config: ImageConfig,
    inputs: readonly unknown[] = [],
  ): Promise<StageState> {
    const { key } = state;
    const epoch = parseSourceDateEpoch(this.#request.args);
    const step = { key, diffId: null, createdAt: epoch ?? this.#options.clock.now() };
    const after = afterStep(state, text, config, step);
    const { key: id, isChained } = configStepKey(state, after, [text, ...inputs]);
    const chainedKey = isChained && { configKey: id };
    const cachedStep = this.#usesCache ? this.#cache.lookup(id) : null;
    if (cachedStep === null) {
      this.#cache.add(id, { diffId: null, bytes: 0, createdAt: step.createdAt, description: text });
      return { ...after, ...chainedKey };
    }
    await this.#report.reportCacheHit();
    const createdAt = epoch ?? cachedStep.createdAt;
    return { ...afterStep(state, text, config, { ...step, createdAt }), ...chainedKey };
  }

  /**
   * Keeps the layers of a state for later builds. The classic builder stores a visible image; a
   * BuildKit build stores a hidden one.
   */
  async #keepForCache(state: StageState): Promise<StageState> {
    if (this.#request.client === null)
      return { ...state, imageId: await this.#storeImage(state, true) };
    const { file, imageId } = state;
    if (imageId === null && file.diffIds.length > 0) {
      const hiddenImage = toCacheImage(file, this.#request.confinement?.scope);
      await this.#workspace.createImage(hiddenImage, {
        parentId: null,
        isTemporary: false,
        isCache: true,
        expires: this.#request.confinement !== undefined,
      });
    }
    return state;
  }

  /** Stores the state as an image if necessary, and returns the image ID. */
  async #storeImage({ file, imageId, parentId }: StageState, isCache = false): Promise<string> {
    const options = { parentId, isTemporary: false, isCache };
    return imageId ?? (await this.#workspace.createImage(file, options));
  }

  /** Returns the directory of a named context, loading it on first use. */
  async #namedContextDirectory(name: string, value: string): Promise<string> {
    const loadedDirectory = this.#contextDirectories.get(name);
    if (loadedDirectory !== undefined) return loadedDirectory;
    const { directory } = await loadNamedContext(
      this.#request,
      name,
      value,
      this.#sourceDependencies,
    );
    this.#contextDirectories.set(name, directory);
    return directory;
  }

  async #resolveImage(name: string, platform: string | null = this.#request.platform) {
    const resolvedName = this.#request.contexts.get(name)?.replace(imageContextPattern, "") ?? name;
    const image = await resolveBaseImage(
      this.#options,
      resolvedName,
      platform,
      this.#request,
      this.#report,
    );
    await this.#workspace.useImage(image.id);
    return image;
  }

  /**
   * Yields to the event loop when the time slice is over, and stops the build if the client has
   * disconnected.
   */
  async #yieldAndCheckAbort(): Promise<void> {
    if (this.#timeSlices.isExpired()) await this.#timeSlices.next();
    this.#request.signal.throwIfAborted();
  }

  async #printStep(text: string): Promise<void> {
    await this.#yieldAndCheckAbort();
    await this.#print(`Step ${++this.#stepNumber}/${this.#stepCount} : ${text}\n`);
  }

  async #print(text: string): Promise<void> {
    await this.#report.print(text);
  }
}

/** Matches named contexts that are images, either a reference or the result of another build. */
const imageContextPattern = /^(docker-image:\/\/|image:)/;

function isImageContext(context: string): boolean {
  return imageContextPattern.test(context);
}

/**
 * Sets the image's platform to the requested one. BuildKit does this regardless of the base image
 * of the last stage.
 */
function withPlatform(state: StageState, target: Platform): StageState {
  const { file } = state;
  const isSame = file.os === target.os && file.architecture === target.architecture;
  if (isSame && (target.variant === "" || target.variant === file.variant)) return state;
  return { ...state, imageId: null, file: { ...file, ...target } };
}

function temporaryImageOptions({ parentId }: StageState) {
  return { parentId, isTemporary: true } as const;
}

/** Parses the ONBUILD triggers of a base image. The size limits of a Dockerfile apply. */
function parseTriggers(texts: readonly string[], line: number): readonly Instruction[] {
  const characters = texts.reduce((sum, { length }) => sum + length, 0);
  if (texts.length > instructionsMax || characters > instructionCharactersMax) {
    const limit = `${instructionsMax} instructions or ${instructionCharactersMax} characters`;
    throw parseError(line, `the ONBUILD triggers of the base image exceed ${limit}`);
  }
  return texts.map((text) => parseTrigger(text, line));
}

/** Parses one ONBUILD trigger into an instruction. */
function parseTrigger(text: string, line: number): Instruction {
  const [node] = parseFile(text).nodes;
  if (node === undefined)
    throw parseError(line, `the ONBUILD trigger ${text} is not an instruction`);
  return readInstruction({ ...node, line });
}
