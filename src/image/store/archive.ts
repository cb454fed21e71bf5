/**
 * Reads the images in a spooled docker-archive or OCI layout. Every digest is verified before
 * anything is stored.
 */

import { failure } from "../../lib/errors.ts";
import { type ConfigFile, parseConfig } from "../../specs/image/config.ts";
import { type Digest, digestHex } from "../../specs/image/content-store.ts";
import {
  checkLayout,
  findReferenceAnnotation,
  type IndexEntry,
  indexDepthMax,
  isAttachment,
  isIndex,
  parseDockerManifest,
  parseIndex,
  parseOciManifest,
} from "../../specs/image/manifest.ts";
import {
  bestPlatformMatch,
  type Platform,
  platformName,
  platformRank,
} from "../../specs/image/platform.ts";
import type { Descriptor } from "../../specs/image/registry.ts";
import { layerBlob, type SpooledArchive, type SpooledFile } from "./content/archive-spool.ts";

/** A layer of an archive. */
export interface ArchivedLayer {
  readonly path: string;
  /** The digest that was computed when the file was spooled. */
  readonly digest: Digest;
  /** The descriptor, or null if the layer uses a compression that registries do not support. */
  readonly blob: Descriptor | null;
}
/** A verified image from an archive that has not been stored yet. */
export interface ArchivedCandidate {
  readonly configBytes: Uint8Array;
  readonly config: ConfigFile;
  /** The layers, in the order of the configuration's `diffIds`. */
  readonly layers: readonly ArchivedLayer[];
  /** The tagged references in short form, such as `busybox:latest`. */
  readonly tags: readonly string[];
  /** The indexes and the manifest, outermost first. Empty for a docker-archive. */
  readonly manifests: readonly Uint8Array[];
}

/**
 * Returns the images in `archive`. For a multi-platform image, selects the best match for
 * `platform`. Throws ShoalError("invalid").
 */
export async function readArchive(
  archive: SpooledArchive,
  platform: Platform,
): Promise<readonly ArchivedCandidate[]> {
  // `docker save` writes both formats into one archive. Prefer manifest.json, which lists every
  // tag.
  return archive.get("manifest.json") !== null
    ? await readDockerArchive(archive)
    : await readOciLayout(archive, platform);
}

/**
 * Returns the images in `archive` for the requested platforms. A tag can name only one image, so it
 * is assigned to the image of the first platform that has it. Throws ShoalError("not-found") if the
 * archive has no image for a platform.
 */
export async function readArchiveFor(
  archive: SpooledArchive,
  platforms: readonly Platform[],
): Promise<readonly ArchivedCandidate[]> {
  const selected: ArchivedCandidate[] = [];
  for (const platform of platforms) {
    const candidates = await readArchive(archive, platform);
    const matching = candidates.filter(({ config }) => platformRank(platform, config) !== null);
    if (matching.length === 0) {
      throw failure(
        "not-found",
        `the archive has no image for the platform ${platformName(platform)}`,
      );
    }
    const assignedTags = new Set(selected.flatMap(({ tags }) => tags));
    for (const candidate of matching) {
      selected.push({ ...candidate, tags: candidate.tags.filter((tag) => !assignedTags.has(tag)) });
    }
  }
  return selected;
}

async function readDockerArchive(archive: SpooledArchive): Promise<readonly ArchivedCandidate[]> {
  const candidates: ArchivedCandidate[] = [];
  for (const item of parseDockerManifest(await archive.read("manifest.json"))) {
    const configBytes = await archive.read(item.config);
    const digest = archive.get(item.config)?.digest ?? "";
    const hexInName = /(?:^|\/)([0-9a-f]{64})(?:\.json)?$/.exec(item.config)?.[1];
    if (hexInName !== undefined && hexInName !== digestHex(digest)) {
      throw digestMismatch(item.config, `sha256:${hexInName}`, digest);
    }
    const config = parseConfig(configBytes, item.config);
    if (item.layers.length !== config.diffIds.length) {
      throw failure(
        "invalid",
        `invalid manifest, layers length mismatch: expected ${config.diffIds.length}, got ${item.layers.length}`,
      );
    }
    const layers = item.layers.map((path) => {
      const file = archive.get(path);
      if (file === null) throw failure("invalid", `reading the archive: it has no layer ${path}`);
      const blob = /^blobs\/sha256\/([0-9a-f]{64})$/.exec(path)?.[1];
      if (blob !== undefined && blob !== digestHex(file.digest)) {
        throw digestMismatch(path, `sha256:${blob}`, file.digest);
      }
      return { path: file.path, digest: file.digest, blob: layerBlob(file) };
    });
    candidates.push({ configBytes, config, layers, tags: item.tags, manifests: [] });
  }
  return candidates;
}

async function readOciLayout(
  archive: SpooledArchive,
  platform: Platform,
): Promise<readonly ArchivedCandidate[]> {
  if (archive.get("index.json") === null) {
    if (archive.get("repositories") !== null) {
      throw failure(
        "invalid",
        "reading the archive: the format of Docker versions before 1.10 is not supported; load it with Docker 1.10 to 24 and save it again",
      );
    }
    throw failure(
      "invalid",
      "reading the archive: it has neither manifest.json (docker save) nor index.json (OCI layout); to import a root filesystem, use `docker import`",
    );
  }
  checkLayout(await archive.read("oci-layout"));
  const found: OciImage[] = [];
  for (const entry of parseIndex(await archive.read("index.json"), "index.json")) {
    const image = await readOciImage(archive, entry, platform, []);
    if (image !== null) found.push(image);
  }
  if (found.length === 0) throw failure("invalid", "index.json does not list any images");
  return groupPlatformVariants(found).map(
    (images) => (bestPlatformMatch(platform, images) ?? images[0]).candidate,
  );
}

interface OciImage {
  readonly name: string | null;
  readonly platform: Platform;
  readonly candidate: ArchivedCandidate;
}

/**
 * Groups the platform variants of each image. Images are grouped by name, and unnamed images are
 * grouped if their platforms differ.
 */
function groupPlatformVariants(
  images: readonly OciImage[],
): readonly (readonly [OciImage, ...OciImage[]])[] {
  const groups = new Map<string, [OciImage, ...OciImage[]]>();
  for (const image of images) {
    const { os, architecture, variant } = image.platform;
    const hasDuplicatePlatform = images.some(
      (other) =>
        other !== image &&
        other.name === null &&
        other.platform.os === os &&
        other.platform.architecture === architecture &&
        other.platform.variant === variant,
    );
    const key = image.name ?? (hasDuplicatePlatform ? `${groups.size}` : "");
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [image]);
    else group.push(image);
  }
  return [...groups.values()];
}

/**
 * Reads the image for an index entry. From a nested index, selects the best match for the platform,
 * or else the first image. Returns null for an attestation.
 */
async function readOciImage(
  archive: SpooledArchive,
  entry: IndexEntry,
  platform: Platform,
  parentIndexes: readonly Uint8Array[],
): Promise<OciImage | null> {
  if (isAttachment(entry)) return null;
  const bytes = await readBlob(archive, entry);
  const manifests = [...parentIndexes, bytes];
  if (!isIndex(entry)) return await readOciManifest(archive, entry, manifests);
  if (parentIndexes.length >= indexDepthMax) {
    throw failure("invalid", `index ${entry.digest} is nested too deep`);
  }
  const nestedEntries = parseIndex(bytes, `index ${entry.digest}`).filter(
    // A multi-platform index may include the blobs of only one platform.
    (item) => !isAttachment(item) && archive.get(blobPath(item.digest)) !== null,
  );
  const selected = bestPlatformMatch(platform, nestedEntries) ?? nestedEntries[0];
  if (selected === undefined) return null;
  const image = await readOciImage(archive, selected, platform, manifests);
  const name = findReferenceAnnotation(entry) ?? image?.name ?? null;
  return image && withName(image, name);
}

async function readOciManifest(
  archive: SpooledArchive,
  entry: IndexEntry,
  manifests: readonly Uint8Array[],
): Promise<OciImage> {
  const label = `manifest ${entry.digest}`;
  const manifest = parseOciManifest(manifests.at(-1) ?? new Uint8Array(), label);
  const configBytes = await readBlob(archive, manifest.config);
  const config = parseConfig(configBytes, `configuration ${manifest.config.digest}`);
  if (manifest.layers.length !== config.diffIds.length) {
    throw failure(
      "invalid",
      `${label}: layers length mismatch: expected ${config.diffIds.length}, got ${manifest.layers.length}`,
    );
  }
  const layers = manifest.layers.map(({ mediaType, digest, size }) => {
    const { path } = checkedBlob(archive, { digest, size });
    return { path, digest, blob: { mediaType, digest, size } };
  });
  const { os, architecture, variant } = config;
  const image = {
    name: null,
    platform: entry.platform ?? { os, architecture, variant },
    candidate: { configBytes, config, layers, tags: [], manifests },
  };
  return withName(image, findReferenceAnnotation(entry));
}

function withName(image: OciImage, name: string | null): OciImage {
  const tags = name === null ? [] : [name];
  return { ...image, name, candidate: { ...image.candidate, tags } };
}

async function readBlob(
  archive: SpooledArchive,
  item: Pick<Descriptor, "digest" | "size">,
): Promise<Uint8Array> {
  checkedBlob(archive, item);
  return await archive.read(blobPath(item.digest));
}

/**
 * Returns the spooled file of a blob, after checking its digest and size against the descriptor.
 */
function checkedBlob(
  archive: SpooledArchive,
  item: Pick<Descriptor, "digest" | "size">,
): SpooledFile {
  const path = blobPath(item.digest);
  const file = archive.get(path);
  if (file === null) throw failure("invalid", `reading the archive: it has no ${path}`);
  if (file.digest !== item.digest) throw digestMismatch(path, item.digest, file.digest);
  if (file.size !== item.size) {
    throw failure(
      "invalid",
      `${path}: size ${file.size} does not match the size ${item.size} in its descriptor`,
    );
  }
  return file;
}

function blobPath(digest: Digest): string {
  return `blobs/sha256/${digestHex(digest)}`;
}

function digestMismatch(path: string, expected: string, actual: string): Error {
  return failure(
    "invalid",
    `${path}: digest ${actual} does not match ${expected}: the archive is damaged`,
  );
}
