/** Images to a registry: layers side by side, then configuration and manifest, told in docker's words. */
import { join } from "node:path";
import { pipeline } from "node:stream";
import { createGzip } from "node:zlib";
import type { Clock } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import type { PushedTag } from "../../../model/registry.ts";
import { detectCompression } from "../../format/compression.ts";
import { parseStoredConfig } from "../../format/config.ts";
import { type Digest, digestHex } from "../../format/content-store.ts";
import {
  familiarName,
  familiarReference,
  parseReference,
  type Reference,
} from "../../format/reference.ts";
import type { Descriptor, ImageTarget, PullProgress, Upload } from "../../format/registry.ts";
import type { ImageCatalog } from "../catalog.ts";
import { spoolFile } from "../content/archive-spool.ts";
import { computeDigest } from "../content/content-store.ts";
import { retryTransfer } from "../content/retry-transfer.ts";
import { loadImageContents } from "../contents.ts";
import type { Hold } from "../holds.ts";
import { ensureLayerBlobs, type Pack } from "../layers/layer-blobs.ts";
import { readHead } from "../save.ts";
import { ProgressLines } from "./progress-lines.ts";

/** The default number of layers of one image that are sent at the same time. */
const defaultUploadsMax = 5;
const dockerTypes = {
  manifest: "application/vnd.docker.distribution.manifest.v2+json",
  config: "application/vnd.docker.container.image.v1+json",
  layer: "application/vnd.docker.image.rootfs.diff.tar.gzip",
} as const;
/** Docker's own manifests know no zstd. */
const ociTypes = {
  manifest: "application/vnd.oci.image.manifest.v1+json",
  config: "application/vnd.oci.image.config.v1+json",
  layer: "application/vnd.oci.image.layer.v1.tar",
} as const;

export interface PushParts {
  readonly catalog: ImageCatalog;
  readonly pack: Pack;
  readonly uploadsMax?: number | undefined;
  readonly clock: Clock;
  readonly random: Random;
  /** Keeps the blobs that are sent from being cleaned away. */
  readonly hold: Hold;
  /** For archives that are made for this push. */
  readonly directory: string;
  readonly signal: AbortSignal;
}
interface Manifest {
  readonly descriptor: Descriptor;
  readonly bytes: Uint8Array;
}

/** The tags that a push of `reference` means: its own, or all of its repository. Throws in docker's words when there is none. */
export function tagsToPush(catalog: ImageCatalog, reference: Reference): readonly string[] {
  const all = catalog.names.tagsIn(reference);
  if (all.length === 0) {
    throw failure(
      "not-found",
      `An image does not exist locally with the tag: ${familiarName(reference)}`,
    );
  }
  const { tag } = reference;
  if (tag === null) return all.map((name) => name.slice(name.lastIndexOf(":") + 1));
  if (catalog.names.lookUp(reference) !== undefined) return [tag];
  throw failure("not-found", `tag does not exist: ${familiarName(reference)}:${tag}`);
}

/** Sends the image that `reference` names with its tag. From then on the image keeps the manifest that it has there. */
export async function* pushImage(
  parts: PushParts,
  reference: Reference & { readonly tag: string },
  target: ImageTarget,
): AsyncGenerator<PullProgress, PushedTag> {
  const { catalog, pack, hold, directory } = parts;
  const id = catalog.lookUp(reference);
  if (id === undefined)
    throw failure("not-found", `tag does not exist: ${familiarReference(reference)}`);
  const record = await ensureLayerBlobs(catalog, pack, id, hold, directory);
  const { config, layers, manifest } = await loadImageContents(catalog.content, record, () => {});
  const sender = new Sender(parts, target, reference);
  const blobs = new Map<Digest, Descriptor>();
  yield* sender.layers(
    new Map(layers.map(({ diffId, blob }) => [diffId, blob])),
    async (diffId, blob) => {
      const packed = manifest === null ? await compressed(parts, blob) : blob;
      blobs.set(diffId, packed);
      return packed;
    },
  );
  const inOrder = layers.map(({ diffId, blob }) => blobs.get(diffId) ?? blob);
  const whole = manifest ?? manifestOf(config, inOrder);
  await sender.send(config, () => {});
  await sender.manifest(reference.tag, whole);
  const { digest, size } = whole.descriptor;
  hold.add(digest);
  await catalog.content.put(whole.bytes);
  if (record.id === id) {
    await catalog.runExclusive(async () => {
      // Removed meanwhile: then there is nothing to keep it for.
      if (!catalog.has(id)) return;
      if (manifest === null) {
        const configBytes = await catalog.content.get(id);
        const from = { blobs: inOrder, manifests: [digest], parent: record.parent };
        await catalog.keep(configBytes, parseStoredConfig(configBytes, id), from);
      }
      catalog.names.set({ ...reference, tag: null }, id, digest);
      await catalog.names.save();
    });
  }
  return { tag: reference.tag, digest, size };
}

/** Sends the parts of an image to one repository. */
class Sender {
  readonly #parts: PushParts;
  readonly #target: ImageTarget;
  readonly #reference: Reference;

  constructor(parts: PushParts, target: ImageTarget, reference: Reference) {
    this.#parts = parts;
    this.#target = target;
    this.#reference = reference;
  }

  /** Sends the layers side by side, uppermost first; `prepare` gives the blob that a layer is sent as. The first failure ends the others. */
  async *layers(
    layers: ReadonlyMap<Digest, Descriptor>,
    prepare: (diffId: Digest, blob: Descriptor) => Promise<Descriptor>,
  ): AsyncGenerator<PullProgress> {
    const lines = new ProgressLines(this.#parts.clock);
    const stop = new AbortController();
    const signal = AbortSignal.any([this.#parts.signal, stop.signal]);
    const slots = new Semaphore(this.#parts.uploadsMax || defaultUploadsMax);
    const jobs = [...layers].reverse().map(([diffId, blob]) => {
      const id = digestHex(diffId).slice(0, 12);
      const say = (status: string, current: number | null = null, total: number | null = null) =>
        lines.push({ id, status, current, total });
      say("Preparing");
      return async () => {
        if (slots.full) say("Waiting");
        const release = await slots.acquire(signal);
        try {
          await this.send(await prepare(diffId, blob), say, signal);
        } catch (error) {
          // Before its place is free, so that no layer that waits begins.
          stop.abort(error);
          throw error;
        } finally {
          release();
        }
      };
    });
    const running = jobs.map((job) => job());
    yield* lines.untilAll(running, stop, "push");
  }

  async send(
    blob: Descriptor,
    say: (status: string, current?: number, total?: number) => void,
    signal: AbortSignal = this.#parts.signal,
  ): Promise<void> {
    const { catalog } = this.#parts;
    let upload: Upload | null = null;
    let sent = 0;
    const attempt = async () => {
      // A registry may finish storing a layer after the attempt that sent it has timed out.
      if (await this.#target.has(blob.digest, signal)) {
        return say(upload === null ? "Layer already exists" : "Pushed");
      }
      if (upload === null) {
        const from = repositoryWith(catalog, this.#reference, blob.digest);
        upload = await this.#target.begin(blob.digest, from, signal);
        if (upload === null) return say(`Mounted from ${from}`);
      }
      const open = (offset: number) => catalog.content.open(blob.digest, offset);
      say("Pushing", 0, blob.size);
      const tell = (bytes: number) => {
        sent = bytes;
        say("Pushing", bytes, blob.size);
      };
      await upload.send(blob, open, tell, signal);
      say("Pushed");
    };
    const wait = (seconds: number) =>
      say(`Retrying in ${seconds} second${seconds === 1 ? "" : "s"}`);
    await retryTransfer({ ...this.#parts, signal }, wait, () => sent, attempt);
  }

  async manifest(tag: string, manifest: Manifest): Promise<void> {
    const put = () => this.#target.putManifest(tag, manifest, this.#parts.signal);
    await retryTransfer(
      this.#parts,
      () => {},
      () => 0,
      put,
    );
  }
}

/** Another repository of the same registry that has the blob, as far as this node's images tell; alike names first. */
function repositoryWith(
  catalog: ImageCatalog,
  { domain, path }: Reference,
  digest: Digest,
): string | null {
  const having = catalog
    .list()
    .filter(({ id }) => catalog.record(id)?.layers.some(({ blob }) => blob?.digest === digest));
  const paths = having
    .flatMap(({ digests }) => digests.map(parseReference))
    .filter((other) => other.domain === domain && other.path !== path)
    .map((other) => other.path);
  const [owner] = path.split("/");
  return paths.find((other) => other.split("/")[0] === owner) ?? paths[0] ?? null;
}

/** The layer as registries want it: one that is here as a plain tar is packed with gzip, whose bytes are the same each time. */
async function compressed(
  { catalog: { content }, hold, directory }: PushParts,
  blob: Descriptor,
): Promise<Descriptor> {
  const kind = detectCompression(await readHead(await content.open(blob.digest, 0)));
  if (kind === "zstd") return { ...blob, mediaType: `${ociTypes.layer}+zstd` };
  if (kind !== "none") return { ...blob, mediaType: dockerTypes.layer };
  const gzip = createGzip();
  // A failure of the reading side reaches the one that spools.
  pipeline(await content.open(blob.digest, 0), gzip, () => {});
  const path = join(directory, `${digestHex(blob.digest)}.gz`);
  const { digest, size } = await spoolFile(path, gzip);
  hold.add(digest);
  await content.adopt(path, digest);
  return { mediaType: dockerTypes.layer, digest, size };
}

/** The manifest of an image that was made here. */
function manifestOf({ digest, size }: Descriptor, layers: readonly Descriptor[]): Manifest {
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
