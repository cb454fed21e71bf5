/** `docker build`: opens the builder, with the steps that earlier builds left. */

import { join } from "node:path";
import type { BuildBackend, BuildLine, BuildRequest } from "../../backend/builds.ts";
import { inFaultScope, outsideFaultScopes, reportFault } from "../../io/faults/fault-scope.ts";
import { failure, messageOf, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { Refusal } from "../dockerfile/parse-error.ts";
import { Build, type BuilderOptions } from "./build.ts";
import { BuildCache } from "./cache.ts";
import { checkDockerfile, describeDockerfile } from "./check.ts";
import { pruneBuilds, stepsOf } from "./prune.ts";
import { BuildReport, CommandFailure } from "./report.ts";
import type { SourceParts } from "./source.ts";
import { CacheMounts } from "./steps/run-mounts.ts";
import { buildLabel, mayRemain } from "./steps/run-step.ts";

/** Opens the builder with the steps that earlier builds left. */
export async function openBuilder(options: BuilderOptions): Promise<BuildBackend> {
  const directory = join(options.dataRoot, "images");
  const cache = new BuildCache(join(directory, "build-cache.json"), options.clock);
  await cache.open(options.log);
  await removeLeftContainers(options);
  const cacheMounts = new CacheMounts(join(directory, "build-mounts"));
  const reading = async <T>(
    tell: (line: BuildLine) => Promise<void>,
    read: (parts: SourceParts) => Promise<T>,
  ): Promise<T> => {
    const work = await options.images.work();
    try {
      return await read({
        native: options.native,
        downloader: options.downloader,
        place: () => join(work.directory, "files"),
        report: new BuildReport(tell, () => options.clock.now()),
      });
    } finally {
      await work.release();
    }
  };
  const parts = { ...options, control: outsideFaultScopes(options.control) };
  const build: BuildBackend["build"] = async (request, tell) => {
    const work = await options.images.work();
    try {
      return await new Build(parts, request, tell, work, cache, cacheMounts).run();
    } catch (error) {
      if (!(error instanceof CommandFailure)) throw error;
      const { exitCode, message, reason } = error;
      return { exitCode, message, reason };
    } finally {
      await cache.save();
      await work.release();
    }
  };
  const { log, platform } = options;
  return {
    build: (request, tell) => contained(request, log, (own) => build(own, tell)),
    check: (request, tell) =>
      contained(request, log, (own) => reading(tell, (source) => checkDockerfile(own, source))),
    describe: (request, tell) =>
      contained(request, log, (own) =>
        reading(tell, (source) => describeDockerfile(own, source, platform)),
      ),
    cache: () => stepsOf(options.images, cache),
    prune: (how) => pruneBuilds(options.images, cache, how),
  };
}

/** Runs one request to the builder. A fault is logged, stops the request's work and fails only that request. */
function contained<T>(
  request: BuildRequest,
  log: Log,
  work: (request: BuildRequest) => Promise<T>,
): Promise<T> {
  return inFaultScope("builder", log, async (faulted) => {
    try {
      return await work({ ...request, signal: AbortSignal.any([request.signal, faulted]) });
    } catch (error) {
      if (error instanceof Refusal) throw failure("invalid", error.message, error);
      throw isProgramFault(error) && !request.signal.aborted
        ? reportFault("builder", log, error)
        : error;
    }
  });
}

/** Errors of the system and of the client carry a code; errors of this program do not. */
function isProgramFault(error: unknown): boolean {
  if (error instanceof ShoalError) return false;
  const code = (error as { readonly code?: unknown } | null)?.code;
  return code === undefined || String(code).startsWith("ERR_");
}

/** Containers of builds that a crash of the daemon ended. */
async function removeLeftContainers({ containers, control, log }: BuilderOptions): Promise<void> {
  for (const { id, spec, state } of await containers()) {
    // A label that a user's container inherits from its image does not count.
    if (spec.labels[buildLabel] === undefined) continue;
    if (spec.labels[buildLabel] === mayRemain && state === "exited") continue;
    await control.remove(id, { force: true, volumes: true }).catch((error: unknown) => {
      log.warn({ id, error: messageOf(error) }, "removing the container of an ended build failed");
    });
  }
}
