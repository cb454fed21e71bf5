/** The backend of `docker build`. */

import { join } from "node:path";
import type { BuildBackend, BuildLine, BuildRequest } from "../../backend/builds.ts";
import { inFaultScope, outsideFaultScopes, reportFault } from "../../io/faults/fault-scope.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { isOwnedByBuilder } from "../../model/container.ts";
import { InstructionError } from "../../specs/dockerfile/parse-error.ts";
import { Build, type BuilderOptions } from "./build.ts";
import { BuildCache } from "./cache.ts";
import { checkDockerfile, describeDockerfile } from "./check.ts";
import { type BuildRoom, Confinement, type StepGuard } from "./confinement.ts";
import { withMaskedSecrets } from "./masked-secrets.ts";
import { listBuildCache, pruneBuilds } from "./prune.ts";
import { BuildReport, CommandFailure } from "./report.ts";
import type { SourceDependencies } from "./source.ts";
import type { CacheMounts } from "./steps/run-mounts.ts";

/** Opens the builder and loads the cache of earlier builds. */
export async function openBuilder(
  options: BuilderOptions & { readonly cacheMounts: CacheMounts; readonly room: BuildRoom },
): Promise<BuildBackend> {
  const directory = join(options.dataRoot, "images");
  const cache = new BuildCache(join(directory, "build-cache.json"), options.clock);
  await cache.open(options.log);
  await removeLeftoverContainers(options);
  const { cacheMounts } = options;
  const getDownloader = ({ confinement }: BuildRequest) =>
    confinement?.allowsHostNetwork === false
      ? options.downloader.withoutHostAccess()
      : options.downloader;
  const withSourceDependencies = async <T>(
    request: BuildRequest,
    emit: (line: BuildLine) => Promise<void>,
    read: (dependencies: SourceDependencies) => Promise<T>,
  ): Promise<T> => {
    const workspace = await options.images.createWorkspace();
    try {
      return await read({
        native: options.native,
        downloader: getDownloader(request),
        newDirectory: () => join(workspace.directory, "files"),
        report: new BuildReport(emit, () => options.clock.now()),
      });
    } finally {
      await workspace.release();
    }
  };
  const buildOptions = { ...options, control: outsideFaultScopes(options.control) };
  const confinement = new Confinement(options);
  const build = async (
    request: BuildRequest,
    emit: (line: BuildLine) => Promise<void>,
    guard?: StepGuard,
  ): ReturnType<BuildBackend["build"]> => {
    const guarded = {
      ...buildOptions,
      downloader: getDownloader(request),
      ...(guard && { guard }),
    };
    const workspace = await options.images.createWorkspace();
    try {
      return await new Build(guarded, request, emit, workspace, cache, cacheMounts).run();
    } catch (error) {
      if (!(error instanceof CommandFailure)) throw error;
      const { exitCode, message, reason } = error;
      return { exitCode, message, reason };
    } finally {
      await cache.save().finally(() => workspace.release());
    }
  };
  const { log, platform } = options;
  return {
    build: withMaskedSecrets((request, emit) =>
      runIsolated(request, log, (scoped) =>
        scoped.confinement === undefined
          ? build(scoped, emit)
          : confinement.run(scoped, scoped.confinement, emit, build),
      ),
    ),
    check: (request, emit) =>
      runIsolated(request, log, (scopedRequest) =>
        withSourceDependencies(request, emit, (source) => checkDockerfile(scopedRequest, source)),
      ),
    describe: (request, emit) =>
      runIsolated(request, log, (scopedRequest) =>
        withSourceDependencies(request, emit, (source) =>
          describeDockerfile(scopedRequest, source, platform),
        ),
      ),
    cache: () => listBuildCache(options.images, cache, cacheMounts),
    prune: (pruneOptions) => pruneBuilds(options.images, cache, cacheMounts, pruneOptions),
  };
}

/**
 * Runs one builder request in a fault scope. An unexpected error is logged, aborts the request's
 * work and fails only that request.
 */
function runIsolated<T>(
  request: BuildRequest,
  log: Log,
  work: (request: BuildRequest) => Promise<T>,
): Promise<T> {
  return inFaultScope("builder", log, async (faultSignal) => {
    try {
      return await work({ ...request, signal: AbortSignal.any([request.signal, faultSignal]) });
    } catch (error) {
      if (error instanceof InstructionError) throw failure("invalid", error.message, error);
      throw isBug(error) && !request.signal.aborted ? reportFault("builder", log, error) : error;
    }
  });
}

/**
 * Returns true if the error indicates a bug. System and client errors carry a code, while bugs have
 * none or one of Node's `ERR_` codes.
 */
function isBug(error: unknown): boolean {
  if (error instanceof ShoalError) return false;
  const code = (error as { readonly code?: unknown } | null)?.code;
  return code === undefined || String(code).startsWith("ERR_");
}

/** Removes the build containers left behind by a daemon crash. */
async function removeLeftoverContainers({
  containers,
  control,
  log,
}: BuilderOptions): Promise<void> {
  for (const { id, spec, state } of await containers()) {
    // Check only the labels in the spec, because a user's container can inherit the build label
    // from its image.
    if (!isOwnedByBuilder({ spec, state })) continue;
    await control.remove(id, { force: true, volumes: true }).catch((error: unknown) => {
      log.warn({ id, error: errorMessage(error) }, "could not remove a leftover build container");
    });
  }
}
