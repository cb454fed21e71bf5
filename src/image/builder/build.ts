/** Runs one build: it reads the Dockerfile, has its stages built, and stores or exports the image. */

import { join } from "node:path";
import type { BuildLine, BuildOutcome, BuildRequest } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { TimeSlices } from "../../lib/time-slices.ts";
import type { Container } from "../../model/container.ts";
import {
  evaluateGlobalArgs,
  parseSourceDateEpoch,
  platformArguments,
  proxyVariables,
  unusedArguments,
} from "../../specs/dockerfile/build-arguments.ts";
import { contextPaths } from "../../specs/dockerfile/context-paths.ts";
import { requireBuiltInFrontend } from "../../specs/dockerfile/frontend.ts";
import { lintDockerfile } from "../../specs/dockerfile/lint.ts";
import { withReplacedStages } from "../../specs/dockerfile/named-contexts.ts";
import { ParseFailure } from "../../specs/dockerfile/parse-error.ts";
import { type BuildRules, buildKitRules, classicRules } from "../../specs/dockerfile/rules.ts";
import type { StageState } from "../../specs/dockerfile/stage-state.ts";
import { type Dockerfile, readDockerfile, requiredStages } from "../../specs/dockerfile/stages.ts";
import type { ImageWorkspace } from "../../specs/image/image-store.ts";
import { type Platform, parsePlatform, platformName } from "../../specs/image/platform.ts";
import { familiarReference, parseReference, withDefaultTag } from "../../specs/image/reference.ts";
import type { BaseImageDependencies } from "./base-image.ts";
import { BuildInputs } from "./build-inputs.ts";
import { createBuiltImage } from "./built-image.ts";
import type { BuildCache } from "./cache.ts";
import type { StepGuard } from "./confinement.ts";
import { importCaches } from "./import-caches.ts";
import { BuildReport } from "./report.ts";
import { StepRecorder, withInlineCache } from "./shared-steps.ts";
import { type BuildSource, openSource, type SourceDependencies } from "./source.ts";
import { StageBuilder } from "./stage-builder.ts";
import type { BuilderDependencies } from "./steps/layer-builder.ts";
import { type CacheMounts, getCacheNamespace } from "./steps/run-mounts.ts";
import { StepNamespaces } from "./steps/step-namespace.ts";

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
  readonly #rules: BuildRules;
  /** The target platform of the image. */
  readonly #targetPlatform: Platform;
  readonly #emit: (line: BuildLine) => Promise<void>;
  readonly #workspace: ImageWorkspace;
  readonly #cache: StepRecorder;
  readonly #cacheMounts: CacheMounts;
  readonly #report: BuildReport;
  readonly #slices: TimeSlices;
  readonly #sourceDependencies: SourceDependencies;
  #pathCount = 0;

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
    this.#rules = request.client === null ? classicRules : buildKitRules;
    this.#targetPlatform = parsePlatform(request.platform ?? "", options.platform);
    if (this.#targetPlatform.os !== "linux") {
      const message = `building for ${platformName(this.#targetPlatform)}: operating system is not supported`;
      throw failure("invalid", message);
    }
    this.#emit = emit;
    this.#slices = new TimeSlices(request.signal);
    this.#report = new BuildReport(emit, () => options.clock.now());
    const { native, downloader } = options;
    const newDirectory = () => this.#newPath("files");
    this.#sourceDependencies = { native, downloader, newDirectory, report: this.#report };
    this.#workspace = work;
    this.#cache = new StepRecorder(cache, request.confinement?.scope);
    this.#cacheMounts = cacheMounts;
  }

  /** Runs the build. Rejects with CommandFailure if a RUN command fails. */
  async run(): Promise<BuildOutcome> {
    const { args, tags, take: exportImage, embedsCache, platform, signal } = this.#request;
    const fileName = this.#request.dockerfile || "Dockerfile";
    // Validate the tags first, so that an invalid tag does not waste a whole build.
    const names = tags.map((tag) => familiarReference(withDefaultTag(parseReference(tag))));
    const source = await openSource(this.#request, this.#sourceDependencies);
    if (source.dockerfile === "")
      throw failure("invalid", `the Dockerfile (${fileName}) cannot be empty`);
    let stages: StageBuilder | undefined;
    let state: StageState;
    try {
      stages = await this.#prepare(source);
      state = await stages.build();
    } catch (error) {
      const lines = error instanceof ParseFailure ? [error.line, error.line] : stages?.lines;
      const [first = 0, last = 0] = lines ?? [];
      const location = { file: fileName, text: source.dockerfile, first, last };
      if (first > 0) await this.#report.reportErrorLocation(location);
      throw error;
    }
    signal.throwIfAborted();
    if (platform !== null && this.#rules.imagePlatform === "as requested")
      state = withPlatform(state, this.#targetPlatform);
    if (embedsCache) state = withInlineCache(state, this.#cache.steps());
    const work = this.#workspace;
    const { parentId } = state;
    const imageId =
      state.imageId ??
      (await work.createImage(state.file, { parentId, isTemporary: exportImage !== null }));
    const { images } = this.#options;
    if (exportImage !== null) {
      const dependencies = { ...this.#sourceDependencies, images, work };
      await exportImage(createBuiltImage(state, imageId, dependencies));
      return { imageId };
    }
    await work.giveToUser(imageId);
    await this.#emit({ imageId });
    const unused = unusedArguments(args, stages.executed);
    if (unused.length > 0) {
      const list = unused.join(" ");
      await this.#report.print(`[Warning] One or more build-args [${list}] were not consumed\n`);
    }
    await this.#report.print(`Successfully built ${imageId.slice(7, 19)}\n`);
    for (const name of names) {
      await images.tag(imageId, name);
      await this.#report.print(`Successfully tagged ${name}\n`);
    }
    return { imageId };
  }

  /** Selects the stages to build, and loads the files and the caches that they need. */
  async #prepare(source: BuildSource): Promise<StageBuilder> {
    const [request, options, rules] = [this.#request, this.#options, this.#rules];
    const [report, workspace, cache] = [this.#report, this.#workspace, this.#cache];
    const { args, client, target, contexts, confinement, signal } = request;
    const file = withReplacedStages(readDockerfile(source.dockerfile), contexts, target);
    if (this.#slices.isExpired()) await this.#slices.next();
    if (rules.directives === "applied") await this.#applyDirectives(file, source.dockerfile);
    for (const warning of file.warnings) await report.print(`[WARNING]: ${warning}\n`);
    const platformArgs = platformArguments(options.platform, this.#targetPlatform);
    const globalArgs = evaluateGlobalArgs(file, target, args, platformArgs);
    const needed = requiredStages(file, target, globalArgs);
    const planned =
      rules.unneededStages === "built"
        ? file.stages.slice(0, (needed.at(-1)?.index ?? 0) + 1)
        : needed;
    const paths = contextPaths(planned.flatMap(({ instructions }) => instructions));
    const inputs = new BuildInputs(options, this.#sourceDependencies, request, workspace);
    const { keptContainers, container } = request;
    const { control, guard, images } = options;
    const stages = new StageBuilder({
      request,
      file,
      globalArgs,
      planned,
      steps: {
        ...options,
        work: workspace,
        newPath: (name) => this.#newPath(name),
        cache,
        epoch: parseSourceDateEpoch(args, globalArgs),
        cacheMounts: this.#cacheMounts,
        cacheNamespace: getCacheNamespace(request),
        namespaces: new StepNamespaces(options.userNamespaces, confinement?.userNamespace, report),
        run: { keptContainers, control, guard, container, report, signal },
        rules,
        escape: file.escape,
        buildArgs: args,
        globalArgs,
        proxies: proxyVariables(args, rules),
        client,
      },
      inputs,
      loadFiles: (needsAll) => source.files(needsAll ? null : paths),
      emit: this.#emit,
      slices: this.#slices,
      platform: options.platform,
      log: options.log,
    });
    if (paths === null || paths.length > 0) await source.files(paths);
    await report.announceSteps(stages.listStepNames());
    if (request.usesCache)
      await importCaches({ request, images, inputs, workspace, cache, report });
    return stages;
  }

  async #applyDirectives({ syntax, check }: Dockerfile, text: string): Promise<void> {
    requireBuiltInFrontend(this.#request.args.get("BUILDKIT_SYNTAX") ?? syntax);
    if (!/(^|;)\s*error\s*=\s*(1|t)/i.test(check)) return;
    const [finding] = lintDockerfile(text);
    if (finding === undefined) return;
    const { first, rule, detail } = finding;
    await this.#report.step("[internal] check the Dockerfile", () =>
      this.#report.warn(`line ${first}: ${rule}: ${detail}; error=true does not stop a build here`),
    );
  }

  #newPath(name: string): string {
    return join(this.#workspace.directory, `${name}-${this.#pathCount++}`);
  }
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
