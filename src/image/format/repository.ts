/** A repository of this node's registry as a value: its tags, manifests and blobs, and how a push changes them (distribution-spec). */
import { failure } from "../../lib/errors.ts";
import type { Digest } from "./content-store.ts";
import { listOf, parseJson, recordOf, recordOrNull, stringOr } from "./json.ts";

export interface KeptBlob {
  readonly digest: Digest;
  /** Key in the store of blobs; differs from `digest` where the client pushed by sha512. */
  readonly sha256: Digest;
  readonly size: number;
  /** When it came, or was last asked for before a push. */
  readonly usedMs: number;
}
export interface KeptManifest {
  readonly digest: Digest;
  readonly sha256: Digest;
  readonly size: number;
  readonly mediaType: string;
  /** Blobs that it needs, as it names them. */
  readonly blobs: readonly Digest[];
  /** The manifest that it is attached to, as a signature is. */
  readonly subject: Digest | null;
  readonly artifactType: string;
  readonly annotations: Readonly<Record<string, string>>;
  /** When it came, or of a copy about when it was last asked for. */
  readonly usedMs: number;
  /** Id of the swarm whose managers know of it; null: this node alone does. */
  readonly swarm: string | null;
}
export interface HostedRepository {
  /** `team/app`, without the registry's address. */
  readonly name: string;
  /** True when it is a copy of what Docker Hub has under this name. */
  readonly isCopy: boolean;
  readonly tags: ReadonlyMap<string, Digest>;
  readonly manifests: ReadonlyMap<Digest, KeptManifest>;
  readonly blobs: ReadonlyMap<Digest, KeptBlob>;
}
/** Facts that a manifest's own text gives. */
export type ManifestFacts = Pick<
  KeptManifest,
  "mediaType" | "blobs" | "subject" | "artifactType" | "annotations"
> & {
  /** Manifests of an index. */
  readonly manifests: readonly Digest[];
  /** Of its blobs, in bytes. */
  readonly sizes: ReadonlyMap<Digest, number>;
};

const digestPattern = /^(?:sha256:[0-9a-f]{64}|sha512:[0-9a-f]{128})$/;
const ociIndex = "application/vnd.oci.image.index.v1+json";
const ociManifest = "application/vnd.oci.image.manifest.v1+json";

/** True for a digest that a registry takes: sha256 or sha512. */
export function isRegistryDigest(text: string): boolean {
  return digestPattern.test(text);
}

export function emptyRepository(name: string, isCopy: boolean): HostedRepository {
  return { name, isCopy, tags: new Map(), manifests: new Map(), blobs: new Map() };
}

export function withBlob(repository: HostedRepository, blob: KeptBlob): HostedRepository {
  return { ...repository, blobs: new Map(repository.blobs).set(blob.digest, blob) };
}

export function withManifest(
  repository: HostedRepository,
  manifest: KeptManifest,
  tags: readonly string[],
): HostedRepository {
  const all = new Map(repository.tags);
  for (const tag of tags) all.set(tag, manifest.digest);
  const manifests = new Map(repository.manifests).set(manifest.digest, manifest);
  return { ...repository, manifests, tags: all };
}

/** The repository without a tag; its manifest stays. */
export function withoutTag(repository: HostedRepository, tag: string): HostedRepository {
  const tags = new Map(repository.tags);
  tags.delete(tag);
  return { ...repository, tags };
}

/** The repository without a manifest and its tags; its blobs wait for another push from `nowMs` on. */
export function withoutManifest(
  repository: HostedRepository,
  digest: Digest,
  nowMs: number,
): HostedRepository {
  const manifests = new Map(repository.manifests);
  const blobs = new Map(repository.blobs);
  for (const needed of manifests.get(digest)?.blobs ?? []) {
    const blob = blobs.get(needed);
    if (blob !== undefined) blobs.set(needed, { ...blob, usedMs: nowMs });
  }
  manifests.delete(digest);
  const tags = new Map([...repository.tags].filter(([, to]) => to !== digest));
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

/** Blobs that no manifest needs and that were last used before `beforeMs`: of pushes that never ended, and of what was deleted. */
export function unneededBlobs(
  { manifests, blobs }: HostedRepository,
  beforeMs: number,
): readonly Digest[] {
  const needed = new Set([...manifests.values()].flatMap((manifest) => manifest.blobs));
  return [...blobs.values()]
    .filter(({ digest, usedMs }) => usedMs < beforeMs && !needed.has(digest))
    .map(({ digest }) => digest);
}

/** The repository without manifests that were last asked for before `beforeMs`. */
export function withoutOld(
  repository: HostedRepository,
  beforeMs: number,
  nowMs: number,
): HostedRepository {
  return [...repository.manifests.values()]
    .filter(({ usedMs }) => usedMs < beforeMs)
    .reduce((left, { digest }) => withoutManifest(left, digest, nowMs), repository);
}

/** A manifest that needs the blob; null: none does. */
export function needing({ manifests }: HostedRepository, blob: Digest): KeptManifest | null {
  for (const manifest of manifests.values()) if (manifest.blobs.includes(blob)) return manifest;
  return null;
}

/** The names after `last`, at most `count` of them, and whether more follow. */
export function page(
  names: Iterable<string>,
  last: string,
  count: number,
): { readonly names: readonly string[]; readonly more: boolean } {
  const after = [...names].filter((name) => name > last).sort(byBytes);
  return { names: after.slice(0, count), more: count > 0 && after.length > count };
}

function byBytes(a: string, b: string): number {
  return a < b ? -1 : 1;
}

/** Reads a manifest or an index of any kind that registries keep. `type`: its Content-Type, which counts where it names none. Throws ShoalError("invalid"). */
export function readManifest(bytes: Uint8Array, type: string): ManifestFacts {
  const record = recordOf(parseJson(bytes, "the manifest"), "the manifest");
  if (record["schemaVersion"] === 1) {
    throw failure("invalid", "the manifest is of schema 1; push it with a current docker");
  }
  const isIndex = Array.isArray(record["manifests"]);
  const own = stringOr(record["mediaType"], "");
  if (own !== "" && type !== "" && own !== type) {
    throw failure("invalid", `the manifest says it is ${own}, its Content-Type says ${type}`);
  }
  const config = record["config"] === undefined ? null : partOf(record["config"], "config");
  const layers = [...partsOf(record, "layers"), ...partsOf(record, "blobs")];
  const needed = [...(config === null ? [] : [config]), ...layers.filter((part) => !part.isAway)];
  const subject = record["subject"] === undefined ? null : partOf(record["subject"], "subject");
  return {
    mediaType: own || type || (isIndex ? ociIndex : ociManifest),
    blobs: [...new Set(needed.map(({ digest }) => digest))],
    sizes: new Map(needed.map(({ digest, size }) => [digest, size])),
    manifests: partsOf(record, "manifests").map(({ digest }) => digest),
    subject: subject?.digest ?? null,
    artifactType: stringOr(record["artifactType"], "") || (config?.mediaType ?? ""),
    annotations: textsOf(recordOrNull(record["annotations"], "annotations") ?? {}),
  };
}

interface Part {
  readonly digest: Digest;
  readonly mediaType: string;
  readonly size: number;
  /** Fetched from elsewhere: a layer that may not be handed on, or has its own addresses. */
  readonly isAway: boolean;
}

function partsOf(record: Readonly<Record<string, unknown>>, key: string): readonly Part[] {
  const list = record[key];
  if (list === undefined || list === null) return [];
  if (!Array.isArray(list)) throw failure("invalid", `the manifest's ${key} must be a list`);
  return list.map((item: unknown, at) => partOf(item, `${key}[${at}]`));
}

function partOf(value: unknown, what: string): Part {
  const record = recordOf(value, `the manifest's ${what}`);
  const digest = stringOr(record["digest"], "");
  if (!isRegistryDigest(digest)) {
    throw failure("invalid", `the manifest's ${what}: ${JSON.stringify(digest)} is no digest`);
  }
  const size = record["size"];
  if (!Number.isSafeInteger(size) || Number(size) < 0) {
    throw failure("invalid", `the manifest's ${what}: size ${JSON.stringify(size)} is wrong`);
  }
  const mediaType = stringOr(record["mediaType"], "");
  const urls = Array.isArray(record["urls"]) ? listOf(record["urls"], `${what}: urls`) : [];
  const isAway = urls.length > 0 || /nondistributable|\.foreign\./.test(mediaType);
  return { digest, mediaType, size: Number(size), isAway };
}

function textsOf(record: Readonly<Record<string, unknown>>): Readonly<Record<string, string>> {
  return Object.fromEntries(Object.entries(record).map(([key, text]) => [key, String(text)]));
}
