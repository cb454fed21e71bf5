/**
 * Pushes an image to a registry: the layers in parallel, then the configuration and the manifest.
 * Progress uses Docker's wording.
 */
import { join } from "node:path";
import { pipeline } from "node:stream";
import { createGzip } from "node:zlib";
import type { Clock } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import type { PushedTag } from "../../../model/registry.ts";
import { detectCompression } from "../../../specs/image/compression.ts";
import { parseStoredConfig } from "../../../specs/image/config.ts";
import { type Digest, digestHex } from "../../../specs/image/content-store.ts";
import {
  familiarName,
  familiarReference,
  parseReference,
  type Reference,
} from "../../../specs/image/reference.ts";
import type {
  Descriptor,
  ImageTarget,
  PullProgress,
  Upload,
} from "../../../specs/image/registry.ts";
import type { ImageCatalog } from "../catalog.ts";
import { spoolFile } from "../content/archive-spool.ts";
import { computeDigest } from "../content/content-store.ts";
import { retryTransfer } from "../content/retry-transfer.ts";
import { loadImageContents } from "../contents.ts";
import type { Hold } from "../holds.ts";
import { ensureLayerBlobs, type Pack } from "../layers/layer-blobs.ts";
import { readHead } from "../save.ts";
import { ProgressLines } from "./progress-lines.ts";

/** The default number of layers of one image that are uploaded concurrently. */
const defaultUploadsMax = 5;
const dockerTypes = {
  manifest: "application/vnd.docker.distribution.manifest.v2+json",
  config: "application/vnd.docker.container.image.v1+json",
  layer: "application/vnd.docker.image.rootfs.diff.tar.gzip",
} as const;
/** OCI media types are used for zstd layers, which Docker manifests do not support. */
const ociTypes = {
  manifest: "application/vnd.oci.image.manifest.v1+json",
  config: "application/vnd.oci.image.config.v1+json",
  layer: "application/vnd.oci.image.layer.v1.tar",
} as const;

export interface PushContext {
  readonly catalog: ImageCatalog;
  readonly pack: Pack;
  readonly uploadsMax?: number | undefined;
  readonly clock: Clock;
  readonly random: Random;
  /** Protects the blobs being uploaded from cleanup. */
  readonly hold: Hold;
  /** A temporary directory for archives created during this push. */
  readonly directory: string;
  readonly signal: AbortSignal;
}
interface Manifest {
  readonly descriptor: Descriptor;
  readonly bytes: Uint8Array;
}

/**
 * Returns the tags to push: the reference's tag, or all tags of its repository. Throws Docker's
 * error if there are none.
 */
export function tagsToPush(catalog: ImageCatalog, reference: Reference): readonly string[] {
  const repositoryTags = catalog.names.tagsIn(reference);
  if (repositoryTags.length === 0) {
    throw failure(
      "not-found",
      `An image does not exist locally with the tag: ${familiarName(reference)}`,
    );
  }
  const { tag } = reference;
  if (tag === null) return repositoryTags.map((name) => name.slice(name.lastIndexOf(":") + 1));
  if (catalog.names.lookUp(reference) !== undefined) return [tag];
  throw failure("not-found", `tag does not exist: ${familiarName(reference)}:${tag}`);
}

/**
 * Pushes the image that the tagged `reference` names. The pushed manifest is then stored with the
 * local image.
 */
export async function* pushImage(
  context: PushContext,
  reference: Reference & { readonly tag: string },
  target: ImageTarget,
): AsyncGenerator<PullProgress, PushedTag> {
  const { catalog, pack, hold, directory } = context;
  const id = catalog.lookUp(reference);
  if (id === undefined)
    throw failure("not-found", `tag does not exist: ${familiarReference(reference)}`);
  const record = await ensureLayerBlobs(catalog, pack, id, hold, directory);
  const { config, layers, manifest } = await loadImageContents(catalog.content, record, () => {});
  const uploader = new Uploader(context, target, reference);
  const blobs = new Map<Digest, Descriptor>();
  yield* uploader.layers(
    new Map(layers.map(({ diffId, blob }) => [diffId, blob])),
    async (diffId, blob) => {
      const uploadBlob = manifest === null ? await ensureCompressed(context, blob) : blob;
      blobs.set(diffId, uploadBlob);
      return uploadBlob;
    },
  );
  const orderedBlobs = layers.map(({ diffId, blob }) => blobs.get(diffId) ?? blob);
  const finalManifest = manifest ?? createManifest(config, orderedBlobs);
  await uploader.send(config, () => {});
  await uploader.manifest(reference.tag, finalManifest);
  const { digest, size } = finalManifest.descriptor;
  hold.add(digest);
  await catalog.content.put(finalManifest.bytes);
  if (record.id === id) {
    await catalog.runExclusive(async () => {
      // The image may have been removed during the push.
      if (!catalog.has(id)) return;
      if (manifest === null) {
        const configBytes = await catalog.content.get(id);
        const origin = { blobs: orderedBlobs, manifests: [digest], parent: record.parent };
        await catalog.storeImage(configBytes, parseStoredConfig(configBytes, id), origin);
      }
      catalog.names.set({ ...reference, tag: null }, id, digest);
      await catalog.names.save();
    });
  }
  return { tag: reference.tag, digest, size };
}

/** Uploads the parts of an image to one repository. */
class Uploader {
  readonly #context: PushContext;
  readonly #target: ImageTarget;
  readonly #reference: Reference;

  constructor(context: PushContext, target: ImageTarget, reference: Reference) {
    this.#context = context;
    this.#target = target;
    this.#reference = reference;
  }

  /**
   * Uploads the layers in parallel, topmost first. `prepare` returns the blob to upload for a
   * layer. The first failure aborts the others.
   */
  async *layers(
    layers: ReadonlyMap<Digest, Descriptor>,
    prepare: (diffId: Digest, blob: Descriptor) => Promise<Descriptor>,
  ): AsyncGenerator<PullProgress> {
    const lines = new ProgressLines(this.#context.clock);
    const abortController = new AbortController();
    const signal = AbortSignal.any([this.#context.signal, abortController.signal]);
    const slots = new Semaphore(this.#context.uploadsMax || defaultUploadsMax);
    const jobs = [...layers].reverse().map(([diffId, blob]) => {
      const id = digestHex(diffId).slice(0, 12);
      const report = (status: string, current: number | null = null, total: number | null = null) =>
        lines.push({ id, status, current, total });
      report("Preparing");
      return async () => {
        if (slots.isExhausted) report("Waiting");
        const release = await slots.acquire(signal);
        try {
          await this.send(await prepare(diffId, blob), report, signal);
        } catch (error) {
          // Abort before releasing the slot, so that no waiting layer starts.
          abortController.abort(error);
          throw error;
        } finally {
          release();
        }
      };
    });
    const running = jobs.map((job) => job());
    yield* lines.streamUntilAllSettle(running, abortController, "push");
  }

  async send(
    blob: Descriptor,
    report: (status: string, current?: number, total?: number) => void,
    signal: AbortSignal = this.#context.signal,
  ): Promise<void> {
    const { catalog } = this.#context;
    let upload: Upload | null = null;
    let sent = 0;
    const attempt = async () => {
      // A registry may finish storing a layer after the attempt that sent it has timed out.
      if (await this.#target.has(blob.digest, signal)) {
        return report(upload === null ? "Layer already exists" : "Pushed");
      }
      if (upload === null) {
        const from = findMountSource(catalog, this.#reference, blob.digest);
        upload = await this.#target.begin(blob.digest, from, signal);
        if (upload === null) return report(`Mounted from ${from}`);
      }
      const open = (offset: number) => catalog.content.open(blob.digest, offset);
      report("Pushing", 0, blob.size);
      const onProgress = (bytes: number) => {
        sent = bytes;
        report("Pushing", bytes, blob.size);
      };
      await upload.send(blob, open, onProgress, signal);
      report("Pushed");
    };
    const onCountdown = (seconds: number) =>
      report(`Retrying in ${seconds} second${seconds === 1 ? "" : "s"}`);
    await retryTransfer({ ...this.#context, signal }, onCountdown, () => sent, attempt);
  }

  async manifest(tag: string, manifest: Manifest): Promise<void> {
    const put = () => this.#target.putManifest(tag, manifest, this.#context.signal);
    await retryTransfer(
      this.#context,
      () => {},
      () => 0,
      put,
    );
  }
}

/**
 * Finds another repository in the same registry to mount the blob from, based on local images.
 * Prefers one with the same owner.
 */
function findMountSource(
  catalog: ImageCatalog,
  { domain, path }: Reference,
  digest: Digest,
): string | null {
  const imagesWithBlob = catalog
    .list()
    .filter(({ id }) => catalog.record(id)?.layers.some(({ blob }) => blob?.digest === digest));
  const paths = imagesWithBlob
    .flatMap(({ digests }) => digests.map(parseReference))
    .filter((other) => other.domain === domain && other.path !== path)
    .map((other) => other.path);
  const [owner] = path.split("/");
  return paths.find((other) => other.split("/")[0] === owner) ?? paths[0] ?? null;
}

/**
 * Returns the compressed blob of a layer. An uncompressed tar is gzipped, which produces the same
 * bytes each time.
 */
async function ensureCompressed(
  { catalog: { content }, hold, directory }: PushContext,
  blob: Descriptor,
): Promise<Descriptor> {
  const compression = detectCompression(await readHead(await content.open(blob.digest, 0)));
  if (compression === "zstd") return { ...blob, mediaType: `${ociTypes.layer}+zstd` };
  if (compression !== "none") return { ...blob, mediaType: dockerTypes.layer };
  const gzip = createGzip();
  // A read error surfaces in `spoolFile`.
  pipeline(await content.open(blob.digest, 0), gzip, () => {});
  const path = join(directory, `${digestHex(blob.digest)}.gz`);
  const { digest, size } = await spoolFile(path, gzip);
  hold.add(digest);
  await content.adopt(path, digest);
  return { mediaType: dockerTypes.layer, digest, size };
}

/** Creates the manifest for an image that has none. */
function createManifest({ digest, size }: Descriptor, layers: readonly Descriptor[]): Manifest {
  const isDocker = layers.every(({ mediaType }) => mediaType === dockerTypes.layer);
  const types = isDocker ? dockerTypes : ociTypes;
  const manifest = {
    schemaVersion: 2,
    mediaType: types.manifest,
    config: { mediaType: types.config, size, digest },
    layers: layers.map((layer) => ({
      mediaType:
        isDocker || layer.mediaType !== dockerTypes.layer
          ? layer.mediaType
          : `${ociTypes.layer}+gzip`,
      size: layer.size,
      digest: layer.digest,
    })),
  };
  const bytes = new TextEncoder().encode(JSON.stringify(manifest, null, 3));
  const descriptor = {
    mediaType: types.manifest,
    digest: computeDigest(bytes),
    size: bytes.byteLength,
  };
  return { descriptor, bytes };
}
