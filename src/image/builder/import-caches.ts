/** Imports cached steps from the `--cache-from` sources. */
import type { BuildRequest } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import type { Image } from "../../model/image.ts";
import type { ImageStore, ImageWorkspace } from "../../specs/image/image-store.ts";
import type { BuildInputs } from "./build-inputs.ts";
import type { BuildReport } from "./report.ts";
import type { StepRecorder } from "./shared-steps.ts";
import { withStoredImage } from "./stored-image.ts";

export interface CacheImport {
  readonly request: BuildRequest;
  readonly images: ImageStore;
  readonly inputs: BuildInputs;
  readonly workspace: ImageWorkspace;
  readonly cache: StepRecorder;
  readonly report: BuildReport;
}

/** An unavailable source only causes cache misses. */
export async function importCaches(options: CacheImport): Promise<void> {
  const { request, images, inputs, workspace, cache, report } = options;
  const { client, cacheImages, cacheDirectories = [], unsupportedCaches = [], signal } = request;
  const importFrom = (name: string, work: () => Promise<void>) =>
    report.step(`importing cache manifest from ${name}`, work).catch(() => signal.throwIfAborted());
  const importSteps = ({ buildSteps = [] }: Image) =>
    cache.importSteps(buildSteps, (diffId) => workspace.layerBytes(diffId));
  for (const type of unsupportedCaches) {
    const error = failure("not-implemented", `--cache-from type=${type} is not supported`);
    await importFrom(type, () => Promise.reject(error));
  }
  for (const { digest, blobs } of cacheDirectories) {
    await importFrom("client directory", () =>
      withStoredImage(images, digest, blobs, signal, importSteps),
    );
  }
  for (const name of cacheImages) {
    const localImage = request.resolveImage ? null : images.find(name);
    // The classic builder does not pull cache images.
    if (client === null && localImage === null) continue;
    await importFrom(name, async () => importSteps(localImage ?? (await inputs.getImage(name))));
  }
}
