/** An image from a registry or another node: from its name to its manifest, then configuration and layers side by side, told in docker's words. */

import type { Clock } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { configBytesMax } from "../../dockerfile/image-size.ts";
import { type ConfigFile, parseConfig } from "../../format/config.ts";
import { type Digest, digestHex } from "../../format/content-store.ts";
import {
  checkImageTypes,
  indexDepthMax,
  manifestKind,
  parseIndex,
  parseOciManifest,
} from "../../format/manifest.ts";
import { bestPlatformMatch, type Platform, platformName } from "../../format/platform.ts";
import type { Reference } from "../../format/reference.ts";
import type { BlobSource, Descriptor, PullProgress } from "../../format/registry.ts";
import type { ImageCatalog } from "../catalog.ts";
import type { FetchState } from "../content/blob-fetch.ts";
import { computeDigest } from "../content/content-store.ts";
import type { Hold } from "../holds.ts";
import { ProgressLines } from "./progress-lines.ts";

/** Largest manifest or index that a registry may send, in bytes. */
const manifestBytesMax: number = 4 * 1024 * 1024;

export interface PullParts {
  readonly catalog: ImageCatalog;
  readonly clock: Clock;
  /** Keeps what this pull brought from being cleaned away. */
  readonly hold: Hold;
}
export interface PulledImage {
  readonly configBytes: Uint8Array;
  readonly config: ConfigFile;
  /** As diffIds, lowest first. */
  readonly blobs: readonly Descriptor[];
  /** Of what the name stands for: an index, or the manifest itself. */
  readonly digest: Digest;
  /** Indexes and the manifest, outermost first; they are in the content store. */
  readonly manifests: readonly Digest[];
}

/** Yields progress; returns the image, whose layers are unpacked and held. */
export async function* pullImage(
  parts: PullParts,
  reference: Reference,
  source: BlobSource,
  options: {
    readonly platform: Platform;
    readonly signal: AbortSignal;
    readonly verifiesDigest: boolean;
  },
): AsyncGenerator<PullProgress, PulledImage> {
  const { platform, signal } = options;
  const wanted = reference.digest ?? reference.tag ?? "latest";
  const isTrusted = !options.verifiesDigest || parts.catalog.names.lookUp(reference) !== undefined;
  if (!isTrusted && parts.catalog.content.has(wanted)) await askManifest(source, wanted, signal);
  const found = await findManifest(parts, wanted, source, platform, signal);
  yield { ...plain, id: wanted, status: `Pulling from ${reference.path}` };
  const manifest = parseOciManifest(found.bytes, `manifest ${found.digest}`);
  checkImageTypes(manifest);
  if (manifest.config.size > configBytesMax) {
    throw failure(
      "invalid",
      `configuration ${manifest.config.digest} has more than ${configBytesMax} bytes`,
    );
  }
  parts.hold.add(manifest.config.digest);
  await parts.catalog.fetcher.fetch(manifest.config, source, signal, () => {});
  const configBytes = await parts.catalog.content.get(manifest.config.digest);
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
      `manifest ${found.digest}: it has ${manifest.layers.length} layers, its configuration ${config.diffIds.length}`,
    );
  }
  for (const diffId of config.diffIds) parts.hold.add(diffId);
  if (!parts.catalog.has(manifest.config.digest)) {
    yield* pullLayers(parts, config.diffIds, manifest.layers, source, signal);
  }
  const { manifests } = found;
  const blobs = manifest.layers.map(({ mediaType, digest, size }) => ({ mediaType, digest, size }));
  return { configBytes, config, blobs, digest: manifests[0] ?? found.digest, manifests };
}

const plain = { id: "", current: null, total: null } as const;

interface FoundManifest {
  readonly digest: Digest;
  readonly bytes: Uint8Array;
  readonly manifests: readonly Digest[];
}

/** Follows indexes down to the manifest that suits the platform. */
async function findManifest(
  { catalog: { content }, hold }: PullParts,
  wanted: string,
  source: BlobSource,
  platform: Platform,
  signal: AbortSignal,
): Promise<FoundManifest> {
  const manifests: Digest[] = [];
  let next = wanted;
  for (let depth = 0; depth <= indexDepthMax; depth++) {
    const here = content.has(next);
    const { bytes, mediaType } = here
      ? { bytes: await content.get(next), mediaType: "" }
      : await askManifest(source, next, signal);
    const digest = computeDigest(bytes);
    if (next.startsWith("sha256:") && next !== digest) {
      throw failure("invalid", `manifest verification failed for digest ${next}: ${digest} came`);
    }
    const kind = manifestKind(bytes, mediaType, `manifest ${digest}`);
    hold.add(digest);
    if (!here) await content.put(bytes);
    manifests.push(digest);
    if (kind === "manifest") return { digest, bytes, manifests };
    const chosen = bestPlatformMatch(platform, parseIndex(bytes, `index ${digest}`));
    if (chosen === null) {
      throw failure(
        "not-found",
        `no matching manifest for ${platformName(platform)} in the manifest list entries`,
      );
    }
    next = chosen.digest;
  }
  throw failure("invalid", `index ${manifests[0]} is nested too deep`);
}

async function askManifest(source: BlobSource, reference: string, signal: AbortSignal) {
  const { descriptor, bytes } = await source.manifest(reference, signal);
  if (bytes.byteLength > manifestBytesMax) {
    throw failure("invalid", `manifest ${reference} has more than ${manifestBytesMax} bytes`);
  }
  return { bytes, mediaType: descriptor.mediaType };
}

/** Fetches and unpacks every layer that is not here, each as soon as it has come. */
async function* pullLayers(
  { catalog: { content, fetcher, layers }, hold, clock }: PullParts,
  diffIds: readonly Digest[],
  blobs: readonly Descriptor[],
  source: BlobSource,
  outer: AbortSignal,
): AsyncGenerator<PullProgress> {
  const stop = new AbortController();
  const signal = AbortSignal.any([outer, stop.signal]);
  const lines = new ProgressLines(clock);
  const wanted = new Map(diffIds.map((diffId, at) => [diffId, blobs[at]]));
  const work: Promise<void>[] = [];
  for (const [diffId, blob] of wanted) {
    if (blob === undefined) continue;
    const id = digestHex(blob.digest).slice(0, 12);
    const say = (status: string, current: number | null = null) =>
      lines.push({ id, status, current, total: current === null ? null : blob.size });
    hold.add(diffId);
    hold.add(blob.digest);
    // A layer that came in another archive is fetched all the same: without this blob a push or save would change the image.
    if (layers.bytes(diffId) !== null && content.has(blob.digest)) {
      say("Already exists");
      continue;
    }
    say("Pulling fs layer");
    const pull = async () => {
      let complete = false;
      const tell = (state: FetchState) => {
        if (!complete) tellState(state, say);
        complete ||= state.status === "complete";
      };
      const extract = async (archive: string) => {
        tell({ status: "complete", current: blob.size });
        say("Extracting", 0);
        return await layers.ensure(diffId, archive, blob.digest);
      };
      // Unpacking reads every byte, so it checks the digest, too.
      const verify = async (archive: string) =>
        (await extract(archive)) || (await layers.check(diffId, archive, blob.digest));
      if (!content.has(blob.digest)) await fetcher.fetch(blob, source, signal, tell, verify);
      signal.throwIfAborted();
      await extract(content.path(blob.digest));
      say("Extracting", blob.size);
      say("Pull complete");
    };
    work.push(pull());
  }
  yield* lines.untilAll(work, stop, "pull");
}

/** Docker's word for where a blob stands. */
const statuses: Readonly<Record<Exclude<FetchState["status"], "retrying">, string>> = {
  waiting: "Waiting",
  downloading: "Downloading",
  verifying: "Verifying Checksum",
  complete: "Download complete",
};

function tellState(
  { status, current }: FetchState,
  say: (status: string, current?: number | null) => void,
): void {
  if (status === "retrying") say(`Retrying in ${current} second${current === 1 ? "" : "s"}`);
  else say(statuses[status], status === "downloading" ? current : null);
}
