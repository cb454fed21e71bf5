/**
 * An immutable model of a repository in this node's registry: its tags, manifests and blobs
 * (distribution-spec).
 */
import { failure } from "../../lib/errors.ts";
import type { Digest } from "./content-store.ts";
import { optionalObject, parseJson, requireObject, requireStringList, stringOr } from "./json.ts";

export interface StoredBlob {
  readonly digest: Digest;
  /**
   * The key in the blob store. It differs from `digest` if the client pushed the blob by sha512.
   */
  readonly sha256: Digest;
  readonly size: number;
  /** When the blob was stored, or last checked by a client before a push. */
  readonly usedMs: number;
}
export interface StoredManifest {
  readonly digest: Digest;
  readonly sha256: Digest;
  readonly size: number;
  readonly mediaType: string;
  /** The blobs that the manifest references, by the digests that it uses. */
  readonly blobs: readonly Digest[];
  /** The manifest that this one refers to, as a signature refers to an image. */
  readonly subject: Digest | null;
  readonly artifactType: string;
  readonly annotations: Readonly<Record<string, string>>;
  /**
   * When the manifest was stored. For a cached copy of a Docker Hub manifest, approximately when it
   * was last requested.
   */
  readonly usedMs: number;
  /**
   * The ID of the swarm whose managers have recorded the manifest, or null if only this node has a
   * record of it.
   */
  readonly swarm: string | null;
}
export interface HostedRepository {
  /** The name without the registry address, such as `team/app`. */
  readonly name: string;
  /** True if this is a cached copy of the Docker Hub repository with the same name. */
  readonly isCopy: boolean;
  readonly tags: ReadonlyMap<string, Digest>;
  readonly manifests: ReadonlyMap<Digest, StoredManifest>;
  readonly blobs: ReadonlyMap<Digest, StoredBlob>;
}
/** The information parsed from a manifest's contents. */
export type ManifestInfo = Pick<
  StoredManifest,
  "mediaType" | "blobs" | "subject" | "artifactType" | "annotations"
> & {
  /** The manifests that an index lists. */
  readonly manifests: readonly Digest[];
  /** The size of each referenced blob, in bytes. */
  readonly sizes: ReadonlyMap<Digest, number>;
};

const digestPattern = /^(?:sha256:[0-9a-f]{64}|sha512:[0-9a-f]{128})$/;
const ociIndex = "application/vnd.oci.image.index.v1+json";
const ociManifest = "application/vnd.oci.image.manifest.v1+json";

/** Returns true for a digest that the registry accepts: sha256 or sha512. */
export function isRegistryDigest(text: string): boolean {
  return digestPattern.test(text);
}

export function emptyRepository(name: string, isCopy: boolean): HostedRepository {
  return { name, isCopy, tags: new Map(), manifests: new Map(), blobs: new Map() };
}

export function withBlob(repository: HostedRepository, blob: StoredBlob): HostedRepository {
  return { ...repository, blobs: new Map(repository.blobs).set(blob.digest, blob) };
}

export function withManifest(
  repository: HostedRepository,
  manifest: StoredManifest,
  tags: readonly string[],
): HostedRepository {
  const updatedTags = new Map(repository.tags);
  for (const tag of tags) updatedTags.set(tag, manifest.digest);
  const manifests = new Map(repository.manifests).set(manifest.digest, manifest);
  return { ...repository, manifests, tags: updatedTags };
}

/** Removes a tag but keeps its manifest. */
export function withoutTag(repository: HostedRepository, tag: string): HostedRepository {
  const tags = new Map(repository.tags);
  tags.delete(tag);
  return { ...repository, tags };
}

/**
 * Removes a manifest and its tags. Its blobs are marked as used at `nowMs`, so that another push
 * can still reuse them.
 */
export function withoutManifest(
  repository: HostedRepository,
  digest: Digest,
  nowMs: number,
): HostedRepository {
  const manifests = new Map(repository.manifests);
  const blobs = new Map(repository.blobs);
  for (const referenced of manifests.get(digest)?.blobs ?? []) {
    const blob = blobs.get(referenced);
    if (blob !== undefined) blobs.set(referenced, { ...blob, usedMs: nowMs });
  }
  manifests.delete(digest);
  const tags = new Map([...repository.tags].filter(([, target]) => target !== digest));
  return { ...repository, manifests, tags, blobs };
}

export function withoutBlobs(
  repository: HostedRepository,
  digests: readonly Digest[],
): HostedRepository {
  const blobs = new Map(repository.blobs);
  for (const digest of digests) blobs.delete(digest);
  return { ...repository, blobs };
}

/**
 * Returns the unreferenced blobs last used before `beforeMs`. These are left over from incomplete
 * pushes and deleted manifests.
 */
export function unneededBlobs(
  { manifests, blobs }: HostedRepository,
  beforeMs: number,
): readonly Digest[] {
  const referenced = new Set([...manifests.values()].flatMap((manifest) => manifest.blobs));
  return [...blobs.values()]
    .filter(({ digest, usedMs }) => usedMs < beforeMs && !referenced.has(digest))
    .map(({ digest }) => digest);
}

/** Removes the manifests that were last used before `beforeMs`. */
export function withoutStaleManifests(
  repository: HostedRepository,
  beforeMs: number,
  nowMs: number,
): HostedRepository {
  return [...repository.manifests.values()]
    .filter(({ usedMs }) => usedMs < beforeMs)
    .reduce((remaining, { digest }) => withoutManifest(remaining, digest, nowMs), repository);
}

/** Returns a manifest that references the blob, or null if there is none. */
export function findReferencingManifest(
  { manifests }: HostedRepository,
  blob: Digest,
): StoredManifest | null {
  for (const manifest of manifests.values()) if (manifest.blobs.includes(blob)) return manifest;
  return null;
}

/** Returns up to `count` sorted names after `last`, and whether more follow. */
export function paginate(
  names: Iterable<string>,
  last: string,
  count: number,
): { readonly names: readonly string[]; readonly more: boolean } {
  const followingNames = [...names].filter((name) => name > last).sort(compareNames);
  return {
    names: followingNames.slice(0, count),
    more: count > 0 && followingNames.length > count,
  };
}

function compareNames(a: string, b: string): number {
  return a < b ? -1 : 1;
}

/**
 * Parses any kind of manifest or index. `type` is its Content-Type, which applies if it has no
 * `mediaType` field. Throws ShoalError("invalid").
 */
export function readManifest(bytes: Uint8Array, type: string): ManifestInfo {
  const record = requireObject(parseJson(bytes, "the manifest"), "the manifest");
  if (record["schemaVersion"] === 1) {
    throw failure(
      "invalid",
      "the manifest uses schema 1; push it with a current version of Docker",
    );
  }
  const isIndex = Array.isArray(record["manifests"]);
  const declaredType = stringOr(record["mediaType"], "");
  if (declaredType !== "" && type !== "" && declaredType !== type) {
    throw failure(
      "invalid",
      `the manifest's media type ${declaredType} does not match its Content-Type ${type}`,
    );
  }
  const config =
    record["config"] === undefined ? null : parseDescriptor(record["config"], "config");
  const layers = [
    ...parseDescriptorList(record, "layers"),
    ...parseDescriptorList(record, "blobs"),
  ];
  const referenced = [
    ...(config === null ? [] : [config]),
    ...layers.filter((descriptor) => !descriptor.isExternal),
  ];
  const subject =
    record["subject"] === undefined ? null : parseDescriptor(record["subject"], "subject");
  return {
    mediaType: declaredType || type || (isIndex ? ociIndex : ociManifest),
    blobs: [...new Set(referenced.map(({ digest }) => digest))],
    sizes: new Map(referenced.map(({ digest, size }) => [digest, size])),
    manifests: parseDescriptorList(record, "manifests").map(({ digest }) => digest),
    subject: subject?.digest ?? null,
    artifactType: stringOr(record["artifactType"], "") || (config?.mediaType ?? ""),
    annotations: stringifyValues(optionalObject(record["annotations"], "annotations") ?? {}),
  };
}

interface ManifestDescriptor {
  readonly digest: Digest;
  readonly mediaType: string;
  readonly size: number;
  /**
   * True for a layer that is hosted elsewhere, because it is non-distributable or has its own URLs.
   */
  readonly isExternal: boolean;
}

function parseDescriptorList(
  record: Readonly<Record<string, unknown>>,
  key: string,
): readonly ManifestDescriptor[] {
  const list = record[key];
  if (list === undefined || list === null) return [];
  if (!Array.isArray(list)) throw failure("invalid", `the manifest's ${key} must be a list`);
  return list.map((item: unknown, index) => parseDescriptor(item, `${key}[${index}]`));
}

function parseDescriptor(value: unknown, label: string): ManifestDescriptor {
  const record = requireObject(value, `the manifest's ${label}`);
  const digest = stringOr(record["digest"], "");
  if (!isRegistryDigest(digest)) {
    throw failure(
      "invalid",
      `the manifest's ${label}: ${JSON.stringify(digest)} is not a valid digest`,
    );
  }
  const size = record["size"];
  if (!Number.isSafeInteger(size) || Number(size) < 0) {
    throw failure("invalid", `the manifest's ${label}: size ${JSON.stringify(size)} is invalid`);
  }
  const mediaType = stringOr(record["mediaType"], "");
  const urls = Array.isArray(record["urls"])
    ? requireStringList(record["urls"], `${label}: urls`)
    : [];
  const isExternal = urls.length > 0 || /nondistributable|\.foreign\./.test(mediaType);
  return { digest, mediaType, size: Number(size), isExternal };
}

function stringifyValues(
  record: Readonly<Record<string, unknown>>,
): Readonly<Record<string, string>> {
  return Object.fromEntries(Object.entries(record).map(([key, text]) => [key, String(text)]));
}
