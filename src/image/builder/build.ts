/** One build: a Dockerfile carried out stage by stage, told in the words of docker's classic builder. */

import { join } from "node:path";
import type { BuildLine, BuildOutcome, BuildPlace, BuildRequest } from "../../backend/builds.ts";
import { failure, messageOf } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { signalName } from "../../lib/signals.ts";
import { TimeSlices } from "../../lib/time-slices.ts";
import type { Container } from "../../model/container.ts";
import { buildCacheComment, type Image, type ImageConfig } from "../../model/image.ts";
import {
  declared,
  epochOf,
  platformArguments,
  proxiesOf,
  unusedArguments,
  variablesOfFrom,
} from "../dockerfile/build-arguments.ts";
import { configured } from "../dockerfile/configure.ts";
import { contextPaths } from "../dockerfile/context-paths.ts";
import { expandWord, type Variables } from "../dockerfile/expand.ts";
import { requireBuiltInFrontend } from "../dockerfile/frontend.ts";
import { type Instruction, readInstruction } from "../dockerfile/instructions.ts";
import { instructionCharactersMax, instructionsMax } from "../dockerfile/limits.ts";
import { onLine, ParseFailure, parseError } from "../dockerfile/parse-error.ts";
import { parseFile } from "../dockerfile/parser.ts";
import {
  afterStep,
  type StageState,
  scratch,
  variablesOf,
  withArguments,
  withPath,
} from "../dockerfile/stage-state.ts";
import {
  type Dockerfile,
  findStage,
  readDockerfile,
  type Stage,
  stagesFor,
} from "../dockerfile/stages.ts";
import { stepNames } from "../dockerfile/step-names.ts";
import { emptyRun } from "../format/config.ts";
import type { ImageWork } from "../format/image-store.ts";
import { type Platform, parsePlatform, platformName } from "../format/platform.ts";
import { canonicalName, familiar, parseReference, withDefaultTag } from "../format/reference.ts";
import { type BaseImageParts, baseImage } from "./base-image.ts";
import { builtImage } from "./built-image.ts";
import type { BuildCache } from "./cache.ts";
import type { BuildContext } from "./context.ts";
import { BuildReport } from "./report.ts";
import { StepRecorder, withSteps } from "./shared-steps.ts";
import { type BuildSource, namedFiles, openSource, type SourceParts } from "./source.ts";
import { copyFiles, makeDirectories } from "./steps/copy-instruction.ts";
import { type BuilderParts, LayerMaker } from "./steps/layer-maker.ts";
import { runInstruction } from "./steps/run-instruction.ts";
import type { CacheMounts } from "./steps/run-mounts.ts";
import { configStepKey, idOf, shownId } from "./steps/step-ids.ts";
import { withStoredImage } from "./stored-image.ts";

export interface BuilderOptions extends BuilderParts, BaseImageParts {
  readonly dataRoot: string;
  readonly containers: () => Promise<readonly Container[]>;
  readonly log: Log;
}

export class Build {
  readonly #options: BuilderOptions;
  readonly #request: BuildRequest;
  /** The platform that the image is for. */
  readonly #target: Platform;
  readonly #tell: (line: BuildLine) => Promise<void>;
  readonly #work: ImageWork;
  readonly #cache: StepRecorder;
  readonly #cacheMounts: CacheMounts;
  readonly #done = new Map<number, StageState>();
  /** Instructions that ran, triggers of base images among them. */
  readonly #ran: Instruction[] = [];
  readonly #report: BuildReport;
  readonly #slices: TimeSlices;
  readonly #parts: SourceParts;
  /** The instruction that is carried out. */
  #place: BuildPlace = { file: "", text: "", first: 0, last: 0 };
  /** Directories of named contexts that are here. */
  readonly #contexts = new Map<string, string>();
  #names: ReadonlyMap<Stage | Instruction, string> = new Map();
  #usesCache = true;
  /** A trigger of a base image is carried out. */
  #isTriggered = false;
  #maker = 0;
  #stepsMax = 0;

  constructor(
    options: BuilderOptions,
    request: BuildRequest,
    tell: (line: BuildLine) => Promise<void>,
    work: ImageWork,
    cache: BuildCache,
    cacheMounts: CacheMounts,
  ) {
    this.#options = options;
    this.#request = request;
    this.#target = parsePlatform(request.platform ?? "", options.platform);
    if (this.#target.os !== "linux") {
      const why = `building for ${platformName(this.#target)}: operating system is not supported`;
      throw failure("invalid", why);
    }
    this.#tell = tell;
    this.#slices = new TimeSlices(request.signal);
    this.#report = new BuildReport(tell, () => options.clock.now());
    let places = 0;
    const place = () => join(work.directory, `files-${places++}`);
    const { native, downloader } = options;
    this.#parts = { native, downloader, place, report: this.#report };
    this.#work = work;
    this.#cache = new StepRecorder(cache);
    this.#cacheMounts = cacheMounts;
  }

  /** Rejects with CommandFailure when a command does. */
  async run(): Promise<BuildOutcome> {
    const { dockerfile, tags, take, tellsSteps } = this.#request;
    // Before any work: a name that is none would throw the image away.
    const names = tags.map((tag) => familiar(withDefaultTag(parseReference(tag))));
    const source = await openSource(this.#request, this.#parts);
    if (source.dockerfile === "") {
      throw failure("invalid", `the Dockerfile (${dockerfile || "Dockerfile"}) cannot be empty`);
    }
    this.#place = { file: dockerfile || "Dockerfile", text: source.dockerfile, first: 0, last: 0 };
    let state: StageState;
    try {
      state = await this.#result(source);
    } catch (error) {
      if (error instanceof ParseFailure) await this.#report.place(this.#at(error.line, error.line));
      else if (this.#place.first > 0) await this.#report.place(this.#place);
      throw error;
    }
    await this.#betweenSteps();
    if (this.#request.client !== null && this.#request.platform !== null) {
      state = forPlatform(state, this.#target);
    }
    if (tellsSteps) state = withSteps(state, this.#cache.steps());
    if (take !== null) {
      const imageId = state.imageId ?? (await this.#work.keep(state.file, passing(state)));
      const { native, images } = this.#options;
      await take(builtImage(state, imageId, { ...this.#parts, native, images, work: this.#work }));
      return { imageId };
    }
    const imageId = await this.#kept(state);
    await this.#tell({ imageId });
    const unused = unusedArguments(this.#request.args, this.#ran);
    if (unused.length > 0) {
      const list = unused.join(" ");
      await this.#say(`[Warning] One or more build-args [${list}] were not consumed\n`);
    }
    await this.#say(`Successfully built ${imageId.slice(7, 19)}\n`);
    for (const name of names) {
      await this.#options.images.tag(imageId, name);
      await this.#say(`Successfully tagged ${name}\n`);
    }
    return { imageId };
  }

  /** Carries out the stages that the target needs. */
  async #result(source: BuildSource): Promise<StageState> {
    const { args, client, labels, target } = this.#request;
    const file = readDockerfile(source.dockerfile);
    if (client !== null) requireBuiltInFrontend(args.get("BUILDKIT_SYNTAX") ?? file.syntax);
    await this.#betweenSteps();
    const known = platformArguments(this.#options.platform, target, this.#target);
    const global = variablesOfFrom(file, args, known);
    const needed = stagesFor(file, target, global);
    // The classic builder builds every stage up to the target, BuildKit only those that it needs.
    const stages = client === null ? file.stages.slice(0, (needed.at(-1)?.index ?? 0) + 1) : needed;
    const added = Object.entries(labels).sort(([a], [b]) => (a < b ? -1 : 1));
    this.#stepsMax =
      file.args.length +
      added.length +
      stages.reduce((sum, stage) => sum + 1 + stage.instructions.length, 0);
    for (const warning of file.warnings) await this.#say(`[WARNING]: ${warning}\n`);
    for (const arg of file.args) await this.#step(arg.text);
    this.#ran.push(...file.args);
    this.#names = stepNames(stages, file.stages.length === 1, (stage) =>
      this.#imageOf(stage, file, global),
    );
    const paths = contextPaths(stages.flatMap(({ instructions }) => instructions));
    if (paths === null || paths.length > 0) await source.files(paths);
    await this.#report.plan(this.#names.values());
    if (this.#request.usesCache) await this.#takeSteps();
    // Triggers of base images may want more of them.
    const files = () => source.files(this.#isTriggered ? null : paths);
    const maker = this.#layerMaker(files, file, global);
    let state: StageState | null = null;
    for (const stage of stages) {
      state = await this.#stage(stage, file, global, maker);
      // The next build needs the layers of every stage.
      if (stage !== stages.at(-1)) state = await this.#remembered(state);
      if (client === null && stage !== stages.at(-1)) await this.#tell({ imageId: idOf(state) });
      this.#done.set(stage.index, state);
    }
    if (state === null) throw failure("internal", "a build without a stage");
    for (const [name, value] of added) {
      const text = `LABEL ${name}=${value}`;
      await this.#step(text);
      const { config } = state.file;
      const labels = { ...config.labels, [name]: value };
      state = await this.#configured(state, text, { ...config, labels });
      await this.#say(` ---> ${idOf(state).slice(7, 19)}\n`);
    }
    return state;
  }

  /** Learns steps from the images that the client names; one that cannot be had only costs time. */
  async #takeSteps(): Promise<void> {
    const { client, cacheImages, cacheDirectories = [], unsupportedCaches = [] } = this.#request;
    const { images } = this.#options;
    for (const type of unsupportedCaches) {
      const refusal = failure("not-implemented", `--cache-from type=${type} is not supported`);
      await this.#takeFrom(type, () => Promise.reject(refusal));
    }
    for (const { digest, blobs } of cacheDirectories) {
      const learn = () =>
        withStoredImage(images, digest, blobs, this.#request.signal, (image) => this.#learn(image));
      await this.#takeFrom("client directory", learn);
    }
    for (const name of cacheImages) {
      const known = this.#options.images.find(name);
      const learn = async () => {
        this.#learn(known ?? (await this.#image(name)));
      };
      // The classic builder knows only images that are here.
      if (client === null && known === null) continue;
      await this.#takeFrom(name, learn);
    }
  }

  async #takeFrom(name: string, learn: () => Promise<void>): Promise<void> {
    await this.#report.step(`importing cache manifest from ${name}`, learn).catch(() => {
      this.#request.signal.throwIfAborted();
    });
  }

  #learn({ buildSteps = [] }: Image): void {
    this.#cache.learn(buildSteps, (diffId) => this.#work.layerBytes(diffId));
  }

  #at(first: number, last: number): BuildPlace {
    this.#place = { ...this.#place, first, last };
    return this.#place;
  }

  /** The image that a stage begins with, by its full name; null: none, or another stage. */
  #imageOf(stage: Stage, file: Dockerfile, global: Variables): string | null {
    const base = onLine(stage.line, () => expandWord(stage.base, global, file.escape));
    const earlier = findStage(file.stages, base, stage.index);
    if (base === "scratch" || earlier?.name === base.toLowerCase()) return null;
    try {
      const reference = withDefaultTag(parseReference(base));
      const { tag, digest } = reference;
      return `${canonicalName(reference)}${tag ? `:${tag}` : ""}${digest ? `@${digest}` : ""}`;
    } catch {
      // An id, or a name that is refused when its turn comes.
      return base;
    }
  }

  #layerMaker(files: () => Promise<BuildContext>, file: Dockerfile, global: Variables): LayerMaker {
    const { signal, container, args, client } = this.#request;
    return new LayerMaker({
      ...this.#options,
      work: this.#work,
      cache: this.#cache,
      usesCache: () => this.#usesCache,
      epoch: epochOf(args),
      cacheMounts: this.#cacheMounts,
      cacheNamespace: args.get("BUILDKIT_CACHE_MOUNT_NS") ?? "",
      run: {
        kept: this.#request.keptContainers,
        control: this.#options.control,
        container,
        report: this.#report,
        signal,
      },
      escape: file.escape,
      proxies: proxiesOf(args),
      files,
      client,
      layersOf: async (from) => {
        const named = this.#request.contexts.get(from);
        if (named !== undefined && !isImage(named)) return [await this.#namedFiles(from, named)];
        const stage = named === undefined ? findStage(file.stages, from, file.stages.length) : null;
        const state = stage === null ? null : (this.#done.get(stage.index) ?? null);
        if (state !== null) return this.#work.layerDirectories(state.file.diffIds);
        if (stage !== null) {
          throw failure("invalid", `stage ${from} is not built before it is copied from`);
        }
        const image = await this.#image(onLine(0, () => expandWord(from, global, file.escape)));
        return this.#options.images.layerDirectories(image);
      },
    });
  }

  async #stage(
    stage: Stage,
    file: Dockerfile,
    global: Variables,
    maker: LayerMaker,
  ): Promise<StageState> {
    await this.#step(stage.text);
    this.#at(stage.line, stage.lastLine);
    const { usesCache, uncachedStages } = this.#request;
    this.#usesCache = usesCache && !uncachedStages.includes(stage.name);
    let state = await this.#named(stage, () => this.#from(stage, file, global));
    const triggers = triggersOf(state.file.config.onBuild, stage.line);
    if (triggers.length > 0) {
      const s = triggers.length === 1 ? "" : "s";
      await this.#say(`# Executing ${triggers.length} build trigger${s}\n`);
      const config = { ...state.file.config, onBuild: [] };
      state = { ...state, imageId: null, file: { ...state.file, config } };
    }
    try {
      this.#isTriggered = triggers.length > 0;
      for (const trigger of triggers) {
        await this.#betweenSteps();
        const before = state;
        const run = () => this.#instruction(before, trigger, file, global, maker);
        state = await this.#report.step(`[ONBUILD] ${trigger.text}`, run);
      }
      this.#isTriggered = false;
      await this.#say(` ---> ${state.key === "scratch" ? "" : idOf(state).slice(7, 19)}\n`);
      for (const [at, instruction] of stage.instructions.entries()) {
        await this.#step(instruction.text);
        this.#at(instruction.line, instruction.lastLine);
        const before = state;
        const run = () => this.#instruction(before, instruction, file, global, maker);
        state = await this.#named(instruction, run);
        // Only the classic builder prints IDs.
        if (this.#request.client !== null) continue;
        await this.#betweenSteps();
        await this.#say(` ---> ${shownId(state, stage.instructions[at + 1])}\n`);
      }
    } catch (error) {
      // For the next build, and for a look at it: `docker run -it ID sh`.
      if (state.file.diffIds.length > 0) {
        await this.#remembered(state).catch((problem: unknown) => {
          const { log } = this.#options;
          log.warn({ error: messageOf(problem) }, "keeping the steps of a failed build failed");
        });
      }
      throw error;
    }
    return state;
  }

  /** Tells of the work as a step where clients show it as one. */
  async #named(of: Stage | Instruction, work: () => Promise<StageState>): Promise<StageState> {
    const name = this.#names.get(of);
    return await (name === undefined ? work() : this.#report.step(name, work));
  }

  async #from(stage: Stage, file: Dockerfile, global: Variables): Promise<StageState> {
    const expand = (word: string) =>
      onLine(stage.line, () => expandWord(word, global, file.escape));
    const base = expand(stage.base);
    if (base === "") throw parseError(stage.line, `base name (${stage.base}) should not be blank`);
    const fresh = { hasCommand: false, args: new Map() };
    const named = this.#request.contexts.get(base);
    if (named !== undefined && !isImage(named)) {
      throw failure(
        "not-implemented",
        `FROM ${base}: a stage cannot begin with the files of a build context; copy them: COPY --from=${base} / /`,
      );
    }
    const earlier = findStage(file.stages, base, stage.index);
    const isStage = named === undefined && earlier?.name === base.toLowerCase();
    const built = isStage ? this.#done.get(earlier.index) : undefined;
    if (built !== undefined) return { ...built, ...fresh, parentId: built.imageId };
    const platform = expand(stage.platform ?? "") || this.#request.platform;
    if (base === "scratch") {
      return scratch(emptyRun, parsePlatform(platform ?? "", this.#options.platform));
    }
    const known = this.#options.images.find(base)?.id;
    const image = await this.#image(base, platform);
    if (image.id === known || named !== undefined) this.#report.found();
    const {
      id,
      tags: _tags,
      digests: _digests,
      sizeBytes: _size,
      buildSteps: _steps,
      parentId: _parent,
      container: _container,
      ...own
    } = image;
    const config = withPath(own.config);
    // The classic builder makes no image of a FROM alone.
    const isOwn = config === own.config || this.#request.client === null;
    const imageId = isOwn ? id : null;
    const key = image.diffIds.join(" ");
    return { file: { ...own, config }, imageId, parentId: id, key, ...fresh };
  }

  async #instruction(
    state: StageState,
    instruction: Instruction,
    file: Dockerfile,
    global: Variables,
    maker: LayerMaker,
  ): Promise<StageState> {
    this.#ran.push(instruction);
    const { config } = state.file;
    const { kind, text, line } = instruction;
    if (kind === "run") return await runInstruction(maker, state, instruction);
    if (kind === "copy" || kind === "add") return await copyFiles(maker, state, instruction);
    const variables = variablesOf(state);
    if (kind === "arg") {
      const found = declared(instruction, this.#request.args, global, variables, file.escape);
      const args = withArguments(state.args, found);
      const after = await this.#configured(state, text, config, [...found]);
      return { ...after, args };
    }
    const { hasCommand } = state;
    const next = configured(config, instruction, { variables, escape: file.escape, hasCommand });
    if (kind === "stopsignal") onLine(line, () => signalName(next.stopSignal ?? ""));
    if (kind === "workdir") {
      const moved = { ...state, file: { ...state.file, config: next } };
      const directory = next.workingDir;
      return await makeDirectories(maker, moved, `WORKDIR ${directory}`, [directory], next.user);
    }
    if (kind === "volume") {
      // Commands that follow may write there.
      const moved = { ...state, file: { ...state.file, config: next } };
      return await makeDirectories(maker, moved, text, next.volumes, "");
    }
    const after = await this.#configured(state, text, next);
    if (kind === "maintainer") {
      return { ...after, file: { ...after.file, author: instruction.value } };
    }
    return kind === "cmd" ? { ...after, hasCommand: true } : after;
  }

  /** A step that changes no file. It has the time at which it was first done after the same maker. */
  async #configured(
    state: StageState,
    text: string,
    config: ImageConfig,
    inputs: readonly unknown[] = [],
  ): Promise<StageState> {
    const { key } = state;
    const epoch = epochOf(this.#request.args);
    const step = { key, diffId: null, createdAt: epoch ?? this.#options.clock.now() };
    const after = afterStep(state, text, config, step);
    const { key: id, isChained } = configStepKey(state, after, [text, ...inputs]);
    const chain = isChained && { configKey: id };
    const known = this.#usesCache ? this.#cache.use(id) : null;
    if (known === null) {
      this.#cache.add(id, { diffId: null, bytes: 0, createdAt: step.createdAt, description: text });
      return { ...after, ...chain };
    }
    await this.#report.cached();
    const createdAt = epoch ?? known.createdAt;
    return { ...afterStep(state, text, config, { ...step, createdAt }), ...chain };
  }

  /** Keeps the layers of a state for later builds: as an image to look into, as the classic builder has it, or as none to be seen. */
  async #remembered(state: StageState): Promise<StageState> {
    if (this.#request.client === null) return { ...state, imageId: await this.#kept(state) };
    const { file, imageId } = state;
    if (imageId === null && file.diffIds.length > 0) {
      const hidden = { ...file, comment: buildCacheComment };
      await this.#work.keep(hidden, { parentId: null, isPassing: false });
    }
    return state;
  }

  /** The id of the state's image, which is kept. */
  async #kept({ file, imageId, parentId }: StageState): Promise<string> {
    return imageId ?? (await this.#work.keep(file, { parentId, isPassing: false }));
  }

  /** The directory of a context that has a name; it is loaded once. */
  async #namedFiles(name: string, value: string): Promise<string> {
    const known = this.#contexts.get(name);
    if (known !== undefined) return known;
    const { directory } = await namedFiles(this.#request, name, value, this.#parts);
    this.#contexts.set(name, directory);
    return directory;
  }

  async #image(name: string, platform: string | null = this.#request.platform) {
    const meant = this.#request.contexts.get(name)?.replace(imageContext, "") ?? name;
    return await baseImage(this.#options, meant, platform, this.#request, this.#report);
  }

  /** Lets the daemon serve other requests, and stops the build if its client has gone. */
  async #betweenSteps(): Promise<void> {
    if (this.#slices.isOver()) await this.#slices.next();
    this.#request.signal.throwIfAborted();
  }

  async #step(text: string): Promise<void> {
    await this.#betweenSteps();
    await this.#say(`Step ${++this.#maker}/${this.#stepsMax} : ${text}\n`);
  }

  async #say(text: string): Promise<void> {
    await this.#report.say(text);
  }
}

/** Named contexts that are images: of a name, or made by another build. */
const imageContext = /^(docker-image:\/\/|image:)/;

function isImage(context: string): boolean {
  return imageContext.test(context);
}

/** BuildKit labels the result with the requested platform, whatever the last stage is based on. */
function forPlatform(state: StageState, target: Platform): StageState {
  const { file } = state;
  const isSame = file.os === target.os && file.architecture === target.architecture;
  if (isSame && (target.variant === "" || target.variant === file.variant)) return state;
  return { ...state, imageId: null, file: { ...file, ...target } };
}

function passing({ parentId }: StageState) {
  return { parentId, isPassing: true } as const;
}

/** Parses the ONBUILD triggers of a base image, which have the limits of a Dockerfile. */
function triggersOf(texts: readonly string[], line: number): readonly Instruction[] {
  const characters = texts.reduce((sum, { length }) => sum + length, 0);
  if (texts.length > instructionsMax || characters > instructionCharactersMax) {
    const limit = `${instructionsMax} instructions or ${instructionCharactersMax} characters`;
    throw parseError(line, `the ONBUILD triggers of the base image exceed ${limit}`);
  }
  return texts.map((text) => triggerOf(text, line));
}

/** An instruction that a base image has for those that are built on it. */
function triggerOf(text: string, line: number): Instruction {
  const [node] = parseFile(text).nodes;
  if (node === undefined) throw parseError(line, `the trigger ${text} is no instruction`);
  return readInstruction({ ...node, line });
}
