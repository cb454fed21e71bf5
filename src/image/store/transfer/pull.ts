/**
 * Pulls an image from a registry or another node. Resolves the manifest, fetches the configuration,
 * and then fetches the layers in parallel. Progress uses Docker's wording.
 */

import { usableBytes } from "../../../io/files/disk-full.ts";
import type { Clock } from "../../../lib/clock.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { requireRoom } from "../../../model/disk-reserve.ts";
import { configBytesMax } from "../../../specs/dockerfile/image-size.ts";
import { type ConfigFile, parseConfig } from "../../../specs/image/config.ts";
import { type Digest, digestHex } from "../../../specs/image/content-store.ts";
import type { LayerSize } from "../../../specs/image/image-store.ts";
import {
  checkImageTypes,
  indexDepthMax,
  manifestKind,
  parseIndex,
  parseOciManifest,
} from "../../../specs/image/manifest.ts";
import { bestPlatformMatch, type Platform, platformName } from "../../../specs/image/platform.ts";
import type { Reference } from "../../../specs/image/reference.ts";
import type { BlobSource, Descriptor, PullProgress } from "../../../specs/image/registry.ts";
import type { ImageCatalog } from "../catalog.ts";
import type { FetchState } from "../content/blob-fetch.ts";
import { computeDigest } from "../content/content-store.ts";
import type { Hold } from "../holds.ts";
import { measureLayer } from "../layers/measure-layer.ts";
import { ProgressLines } from "./progress-lines.ts";

/** Maximum size of a manifest or index, in bytes. */
const manifestBytesMax: number = 4 * 1024 * 1024;

export interface PullContext {
  readonly catalog: ImageCatalog;
  readonly clock: Clock;
  /** Protects the pulled content from cleanup. */
  readonly hold: Hold;
  /** Stores only the blobs, and only above the disk's reserve. */
  readonly isCopy: boolean;
}
export interface PulledImage {
  readonly configBytes: Uint8Array;
  readonly config: ConfigFile;
  /** The layer blobs in the order of `diffIds`, lowest first. */
  readonly blobs: readonly Descriptor[];
  /** The sizes of the layers that were not unpacked. */
  readonly packedSizes: ReadonlyMap<Digest, LayerSize>;
  /** The digest that the reference resolves to, which is that of an index or of the manifest. */
  readonly digest: Digest;
  /** The digests of the indexes and the manifest in the content store, outermost first. */
  readonly manifests: readonly Digest[];
}

/** Yields progress and returns the image. Its layers and blobs are added to the hold. */
export async function* pullImage(
  context: PullContext,
  reference: Reference,
  source: BlobSource,
  options: {
    readonly platform: Platform;
    readonly signal: AbortSignal;
    readonly verifiesDigest: boolean;
  },
): AsyncGenerator<PullProgress, PulledImage> {
  const { platform, signal } = options;
  const tagOrDigest = reference.digest ?? reference.tag ?? "latest";
  const isTrusted =
    !options.verifiesDigest || context.catalog.names.lookUp(reference) !== undefined;
  if (!isTrusted && context.catalog.content.has(tagOrDigest))
    await fetchManifest(source, tagOrDigest, signal);
  const resolvedManifest = await findManifest(context, tagOrDigest, source, platform, signal);
  yield { ...statusLine, id: tagOrDigest, status: `Pulling from ${reference.path}` };
  const manifest = parseOciManifest(resolvedManifest.bytes, `manifest ${resolvedManifest.digest}`);
  checkImageTypes(manifest);
  if (manifest.config.size > configBytesMax) {
    throw failure(
      "invalid",
      `configuration ${manifest.config.digest} has more than ${configBytesMax} bytes`,
    );
  }
  context.hold.add(manifest.config.digest);
  await context.catalog.fetcher.fetch(manifest.config, source, signal, () => {});
  const configBytes = await context.catalog.content.get(manifest.config.digest);
  const config = parseConfig(configBytes, `configuration ${manifest.config.digest}`);
  if (config.os !== "" && config.os !== "linux") {
    throw failure(
      "invalid",
      `image operating system "${config.os}" cannot be used on this platform`,
    );
  }
  if (config.diffIds.length !== manifest.layers.length) {
    throw failure(
      "invalid",
      `manifest ${resolvedManifest.digest}: it has ${manifest.layers.length} layers, but its configuration lists ${config.diffIds.length}`,
    );
  }
  for (const diffId of config.diffIds) context.hold.add(diffId);
  const packedSizes = new Map<Digest, LayerSize>();
  // A copy is requested by this digest, so it needs these blobs even if the image exists with others.
  if (context.isCopy || !context.catalog.has(manifest.config.digest)) {
    for (const { digest } of manifest.layers) context.hold.add(digest);
    await requireSpace(context, config.diffIds, manifest);
    yield* pullLayers({ ...context, packedSizes }, config.diffIds, manifest.layers, source, signal);
  }
  const { manifests } = resolvedManifest;
  const blobs = manifest.layers.map(({ mediaType, digest, size }) => ({ mediaType, digest, size }));
  const digest = manifests[0] ?? resolvedManifest.digest;
  return { configBytes, config, blobs, packedSizes, digest, manifests };
}

const statusLine = { id: "", current: null, total: null } as const;

interface FoundManifest {
  readonly digest: Digest;
  readonly bytes: Uint8Array;
  readonly manifests: readonly Digest[];
}

function isManifest(bytes: Uint8Array): boolean {
  try {
    manifestKind(bytes, "", "the blob");
    return true;
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return false;
  }
}

/** Follows indexes to the manifest that matches the platform. */
async function findManifest(
  { catalog: { content }, hold }: PullContext,
  tagOrDigest: string,
  source: BlobSource,
  platform: Platform,
  signal: AbortSignal,
): Promise<FoundManifest> {
  const manifests: Digest[] = [];
  let currentReference = tagOrDigest;
  for (let depth = 0; depth <= indexDepthMax; depth++) {
    const stored = content.has(currentReference) ? await content.get(currentReference) : null;
    // While another pull fetches an image, its ID names the stored configuration.
    const isStored = stored !== null && isManifest(stored);
    const { bytes, mediaType } = isStored
      ? { bytes: stored, mediaType: "" }
      : await fetchManifest(source, currentReference, signal);
    const digest = computeDigest(bytes);
    if (currentReference.startsWith("sha256:") && currentReference !== digest) {
      throw failure(
        "invalid",
        `manifest verification failed for digest ${currentReference}: got ${digest}`,
      );
    }
    const kind = manifestKind(bytes, mediaType, `manifest ${digest}`);
    hold.add(digest);
    if (!isStored) await content.put(bytes);
    manifests.push(digest);
    if (kind === "manifest") return { digest, bytes, manifests };
    const bestMatch = bestPlatformMatch(platform, parseIndex(bytes, `index ${digest}`));
    if (bestMatch === null) {
      throw failure(
        "not-found",
        `no matching manifest for ${platformName(platform)} in the manifest list entries`,
      );
    }
    currentReference = bestMatch.digest;
  }
  throw failure("invalid", `index ${manifests[0]} is nested too deep`);
}

async function fetchManifest(source: BlobSource, reference: string, signal: AbortSignal) {
  const { descriptor, bytes } = await source.manifest(reference, signal);
  if (bytes.byteLength > manifestBytesMax) {
    throw failure("invalid", `manifest ${reference} has more than ${manifestBytesMax} bytes`);
  }
  return { bytes, mediaType: descriptor.mediaType };
}

/**
 * Refuses an image that cannot fit, because its download would fill the disk for the running
 * containers. A layer takes at least the size of its blob again when it is unpacked.
 */
async function requireSpace(
  { catalog, isCopy }: PullContext,
  diffIds: readonly Digest[],
  manifest: { readonly config: Descriptor; readonly layers: readonly Descriptor[] },
): Promise<void> {
  const { content, layers } = catalog;
  let bytes = 0;
  for (const [diffId, blob] of new Map(diffIds.map((id, index) => [id, manifest.layers[index]]))) {
    if (blob === undefined) continue;
    if (!content.has(blob.digest)) bytes += blob.size;
    if (!isCopy && layers.bytes(diffId) === null) bytes += blob.size;
  }
  const space = bytes === 0 ? null : await catalog.makeRoom(bytes);
  if (isCopy && space !== null) requireRoom(space, bytes, "the image");
  if (bytes <= (await usableBytes(content.path(manifest.config.digest)))) return;
  throw Object.assign(new Error(`the image needs at least ${bytes} bytes`), { code: "ENOSPC" });
}

/** Downloads the missing layers, and unpacks each as soon as its download completes. */
async function* pullLayers(
  context: PullContext & { readonly packedSizes: Map<Digest, LayerSize> },
  diffIds: readonly Digest[],
  blobs: readonly Descriptor[],
  source: BlobSource,
  callerSignal: AbortSignal,
): AsyncGenerator<PullProgress> {
  const { catalog, clock, isCopy, packedSizes } = context;
  const { content, fetcher, layers } = catalog;
  const abortController = new AbortController();
  const signal = AbortSignal.any([callerSignal, abortController.signal]);
  const lines = new ProgressLines(clock);
  const blobsByDiffId = new Map(diffIds.map((diffId, index) => [diffId, blobs[index]]));
  const jobs: Promise<void>[] = [];
  for (const [diffId, blob] of blobsByDiffId) {
    if (blob === undefined) continue;
    const id = digestHex(blob.digest).slice(0, 12);
    const report = (status: string, current: number | null = null, isLayerComplete = false) =>
      lines.push({
        id,
        status,
        current,
        total: current === null ? null : blob.size,
        isLayerComplete,
      });
    // Download the blob even if the layer exists from a different archive. Without it, a push or
    // save would change the image.
    if (layers.bytes(diffId) !== null && content.has(blob.digest)) {
      report("Already exists", null, true);
      continue;
    }
    report("Pulling fs layer");
    const pull = async () => {
      let complete = false;
      const onState = (state: FetchState) => {
        if (!complete) reportState(state, report);
        complete ||= state.status === "complete";
      };
      const extract = async (archive: string) => {
        onState({ status: "complete", current: blob.size });
        report("Extracting", 0);
        return await layers.ensureUnpacked(diffId, archive, blob.digest);
      };
      // Unpacking reads every byte, so it also verifies the digest.
      const verify = async (archive: string) =>
        (await extract(archive)) || (await layers.verifyArchive(diffId, archive, blob.digest));
      await fetcher.fetch(blob, source, signal, onState, isCopy ? null : verify);
      signal.throwIfAborted();
      if (isCopy) {
        const archive = content.path(blob.digest);
        const size =
          catalog.findPackedSize(diffId, blob) ?? (await measureLayer(archive, diffId, signal));
        if (size !== null) packedSizes.set(diffId, size);
        else await verify(archive);
        return report("Pull complete", null, true);
      }
      await extract(content.path(blob.digest));
      report("Extracting", blob.size);
      report("Pull complete", null, true);
    };
    jobs.push(pull());
  }
  yield* lines.streamUntilAllSettle(jobs, abortController, "pull");
}

/** Docker's status text for each download state. */
const statuses: Readonly<Record<Exclude<FetchState["status"], "retrying">, string>> = {
  waiting: "Waiting",
  downloading: "Downloading",
  verifying: "Verifying Checksum",
  complete: "Download complete",
};

function reportState(
  { status, current }: FetchState,
  report: (status: string, current?: number | null) => void,
): void {
  if (status === "retrying") report(`Retrying in ${current} second${current === 1 ? "" : "s"}`);
  else report(statuses[status], status === "downloading" ? current : null);
}
