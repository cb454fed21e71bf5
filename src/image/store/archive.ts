/** The images of a spooled archive, docker-archive or OCI layout: every digest is verified before anything is kept. */

import { failure } from "../../lib/errors.ts";
import { type ConfigFile, parseConfig } from "../format/config.ts";
import { type Digest, digestHex } from "../format/content-store.ts";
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
} from "../format/manifest.ts";
import {
  bestPlatformMatch,
  type Platform,
  platformName,
  platformRank,
} from "../format/platform.ts";
import type { Descriptor } from "../format/registry.ts";
import { layerBlob, type SpooledArchive, type SpooledFile } from "./content/archive-spool.ts";

/** A layer of an archive. */
export interface ArchivedLayer {
  readonly path: string;
  /** Null when it is compressed as no registry takes it. */
  readonly blob: Descriptor | null;
}
/** An image of an archive, its digests verified, before anything is kept. */
export interface ArchivedCandidate {
  readonly configBytes: Uint8Array;
  readonly config: ConfigFile;
  /** As the configuration's diffIds. */
  readonly layers: readonly ArchivedLayer[];
  /** Familiar references with tag. */
  readonly tags: readonly string[];
  /** Indexes and the manifest, outermost first; none in a docker-archive. */
  readonly manifests: readonly Uint8Array[];
}

/** The images of `archive`; of an image for many platforms the one that suits `platform` best. Throws ShoalError("invalid"). */
export async function readArchive(
  archive: SpooledArchive,
  platform: Platform,
): Promise<readonly ArchivedCandidate[]> {
  // `docker save` writes both kinds into one archive; its own manifest knows every name.
  return archive.get("manifest.json") !== null
    ? await readDockerArchive(archive)
    : await readOciLayout(archive, platform);
}

/**
 * The images of `archive` for the requested platforms. A tag names one image, so it goes to the first platform that has it.
 * Throws ShoalError("not-found") for a platform that the archive does not have.
 */
export async function readArchiveFor(
  archive: SpooledArchive,
  platforms: readonly Platform[],
): Promise<readonly ArchivedCandidate[]> {
  const chosen: ArchivedCandidate[] = [];
  for (const platform of platforms) {
    const all = await readArchive(archive, platform);
    const fitting = all.filter(({ config }) => platformRank(platform, config) !== null);
    if (fitting.length === 0) {
      throw failure(
        "not-found",
        `the archive has no image for the platform ${platformName(platform)}`,
      );
    }
    const taken = new Set(chosen.flatMap(({ tags }) => tags));
    for (const candidate of fitting) {
      chosen.push({ ...candidate, tags: candidate.tags.filter((tag) => !taken.has(tag)) });
    }
  }
  return chosen;
}

async function readDockerArchive(archive: SpooledArchive): Promise<readonly ArchivedCandidate[]> {
  const candidates: ArchivedCandidate[] = [];
  for (const item of parseDockerManifest(await archive.read("manifest.json"))) {
    const configBytes = await archive.read(item.config);
    const digest = archive.get(item.config)?.digest ?? "";
    const named = /(?:^|\/)([0-9a-f]{64})(?:\.json)?$/.exec(item.config)?.[1];
    if (named !== undefined && named !== digestHex(digest)) {
      throw mismatch(item.config, `sha256:${named}`, digest);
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
        throw mismatch(path, `sha256:${blob}`, file.digest);
      }
      return { path: file.path, blob: layerBlob(file) };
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
        "reading the archive: a docker before 1.10 saved it, whose format is not taken; load it with a docker from 1.10 to 24 and save it again",
      );
    }
    throw failure(
      "invalid",
      "reading the archive: it has neither manifest.json (docker save) nor index.json (OCI layout); a root file system is taken in by `docker import`",
    );
  }
  checkLayout(await archive.read("oci-layout"));
  const found: OciImage[] = [];
  for (const entry of parseIndex(await archive.read("index.json"), "index.json")) {
    const image = await readOciImage(archive, entry, platform, []);
    if (image !== null) found.push(image);
  }
  if (found.length === 0) throw failure("invalid", "index.json: it names no image");
  return sameNamed(found).map(
    (images) => (bestPlatformMatch(platform, images) ?? images[0]).candidate,
  );
}

interface OciImage {
  readonly name: string | null;
  readonly platform: Platform;
  readonly candidate: ArchivedCandidate;
}

/** Images of one name are one image for several platforms; those without name are so when their platforms differ. */
function sameNamed(images: readonly OciImage[]): readonly (readonly [OciImage, ...OciImage[]])[] {
  const groups = new Map<string, [OciImage, ...OciImage[]]>();
  for (const image of images) {
    const { os, architecture, variant } = image.platform;
    const alike = images.some(
      (other) =>
        other !== image &&
        other.name === null &&
        other.platform.os === os &&
        other.platform.architecture === architecture &&
        other.platform.variant === variant,
    );
    const key = image.name ?? (alike ? `${groups.size}` : "");
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [image]);
    else group.push(image);
  }
  return [...groups.values()];
}

/** The image behind an index's entry: itself, or of an inner index the one that suits the platform, else its first. Null for an attestation. */
async function readOciImage(
  archive: SpooledArchive,
  entry: IndexEntry,
  platform: Platform,
  above: readonly Uint8Array[],
): Promise<OciImage | null> {
  if (isAttachment(entry)) return null;
  const bytes = await readBlob(archive, entry);
  const manifests = [...above, bytes];
  if (!isIndex(entry)) return await readOciManifest(archive, entry, manifests);
  if (above.length >= indexDepthMax) {
    throw failure("invalid", `index ${entry.digest} is nested too deep`);
  }
  const inner = parseIndex(bytes, `index ${entry.digest}`).filter(
    // An index of many platforms may come with the blobs of one.
    (item) => !isAttachment(item) && archive.get(blobPath(item.digest)) !== null,
  );
  const chosen = bestPlatformMatch(platform, inner) ?? inner[0];
  if (chosen === undefined) return null;
  const image = await readOciImage(archive, chosen, platform, manifests);
  const name = findReferenceAnnotation(entry) ?? image?.name ?? null;
  return image && named(image, name);
}

async function readOciManifest(
  archive: SpooledArchive,
  entry: IndexEntry,
  manifests: readonly Uint8Array[],
): Promise<OciImage> {
  const what = `manifest ${entry.digest}`;
  const manifest = parseOciManifest(manifests.at(-1) ?? new Uint8Array(), what);
  const configBytes = await readBlob(archive, manifest.config);
  const config = parseConfig(configBytes, `configuration ${manifest.config.digest}`);
  if (manifest.layers.length !== config.diffIds.length) {
    throw failure(
      "invalid",
      `${what}: layers length mismatch: expected ${config.diffIds.length}, got ${manifest.layers.length}`,
    );
  }
  const layers = manifest.layers.map(({ mediaType, digest, size }) => {
    const { path } = checkedBlob(archive, { digest, size });
    return { path, blob: { mediaType, digest, size } };
  });
  const { os, architecture, variant } = config;
  const image = {
    name: null,
    platform: entry.platform ?? { os, architecture, variant },
    candidate: { configBytes, config, layers, tags: [], manifests },
  };
  return named(image, findReferenceAnnotation(entry));
}

function named(image: OciImage, name: string | null): OciImage {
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

/** The spooled file of a blob, whose digest and size are as its descriptor says. */
function checkedBlob(
  archive: SpooledArchive,
  item: Pick<Descriptor, "digest" | "size">,
): SpooledFile {
  const path = blobPath(item.digest);
  const file = archive.get(path);
  if (file === null) throw failure("invalid", `reading the archive: it has no ${path}`);
  if (file.digest !== item.digest) throw mismatch(path, item.digest, file.digest);
  if (file.size !== item.size) {
    throw failure(
      "invalid",
      `${path}: size ${file.size} is not the ${item.size} of its descriptor`,
    );
  }
  return file;
}

function blobPath(digest: Digest): string {
  return `blobs/sha256/${digestHex(digest)}`;
}

function mismatch(path: string, want: string, have: string): Error {
  return failure(
    "invalid",
    `${path}: digest ${have} does not match ${want}: the archive is damaged`,
  );
}
