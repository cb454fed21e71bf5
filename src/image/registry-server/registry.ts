/** The use cases of this node's registry, behind its HTTP: pushes, pulls and deletions on its repositories. */

import type { Clock } from "../../lib/clock.ts";
import { ShoalError } from "../../lib/errors.ts";
import type { Digest } from "../format/content-store.ts";
import type { SharedBlobs } from "../format/image-store.ts";
import {
  findReferencingManifest,
  type HostedRepository,
  isRegistryDigest,
  type ManifestInfo,
  readManifest,
  type StoredBlob,
  type StoredManifest,
  withManifest,
  withoutBlobs,
  withoutManifest,
  withoutTag,
} from "../format/repository.ts";
import { digestOf } from "../store/content/content-store.ts";
import { keptMs } from "./limits.ts";
import { Refusal } from "./refusal.ts";
import type { Repositories } from "./repositories.ts";
import { sha512Of } from "./sha512.ts";
import type { Uploads } from "./uploads.ts";

/** Images of Docker Hub, for names that nobody pushed here. */
export interface Origin {
  /** The manifest as it is there; null: Docker Hub does not have it, or cannot be asked. Keeps what it finds. */
  manifest(name: string, reference: string): Promise<StoredManifest | null>;
  /** Brings a blob that a manifest of the repository names. */
  blob(repository: HostedRepository, digest: Digest): Promise<StoredBlob | null>;
}
export interface RegistryParts {
  readonly repositories: Repositories;
  readonly uploads: Uploads;
  readonly blobs: SharedBlobs;
  readonly clock: Clock;
  /** Null: only what was pushed here. */
  readonly origin: Origin | null;
  readonly swarm: SwarmRegistries;
}
/** The registries of the swarm's other managers; without any its calls do nothing. */
export interface SwarmRegistries {
  publish(name: string, manifest: StoredManifest, tags: readonly string[]): Promise<void>;
  untag(name: string, tag: string): Promise<void>;
  remove(name: string, digest: Digest): Promise<void>;
  /** Brings a blob that only another manager has. */
  blob(repository: HostedRepository, digest: Digest): Promise<StoredBlob | null>;
}

export class HostedRegistry {
  readonly #parts: RegistryParts;

  constructor(parts: RegistryParts) {
    this.#parts = parts;
  }

  names(): readonly string[] {
    return this.#parts.repositories.names();
  }

  /** The repository that somebody pushed to. */
  repository(name: string): HostedRepository {
    const found = this.#parts.repositories.get(name);
    if (found !== null && found.manifests.size > 0) return found;
    throw new Refusal("NAME_UNKNOWN", `there is no repository ${name}`);
  }

  /** `reference`: a tag or a digest. */
  async manifest(name: string, reference: string): Promise<StoredManifest> {
    const { repositories, origin } = this.#parts;
    const repository = repositories.get(name);
    if (origin !== null && (repository === null || repository.isCopy)) {
      const known = isRegistryDigest(reference) ? repository?.manifests.get(reference) : undefined;
      const found = known ?? (await origin.manifest(name, reference));
      if (found !== null) return found;
    }
    const digest = repository?.tags.get(reference) ?? reference;
    const manifest = repository?.manifests.get(digest);
    if (manifest !== undefined) return manifest;
    throw new Refusal("MANIFEST_UNKNOWN", `${name} has no manifest ${reference}`);
  }

  async blob(name: string, digest: Digest): Promise<StoredBlob> {
    const { repositories, origin, swarm } = this.#parts;
    const repository = repositories.get(name);
    const blob = repository?.blobs.get(digest);
    if (blob !== undefined) return blob;
    const elsewhere = repository?.isCopy ? origin : swarm;
    const found = repository && (await elsewhere?.blob(repository, digest));
    if (found) return found;
    throw new Refusal("BLOB_UNKNOWN", `${name} has no blob ${digest}`);
  }

  /** Keeps a manifest as it came. `reference`: a tag or its digest; `tags`: more tags for it. */
  async putManifest(
    name: string,
    reference: string,
    bytes: Uint8Array,
    type: string,
    tags: readonly string[],
  ): Promise<StoredManifest> {
    const { repositories, blobs, clock, swarm } = this.#parts;
    this.#requireOwn(name);
    const facts = factsOf(bytes, type);
    const sha256 = digestOf(bytes);
    const byDigest = isRegistryDigest(reference);
    const found = reference.startsWith("sha512:") ? sha512Of(bytes) : sha256;
    if (byDigest && found !== reference) {
      throw new Refusal("DIGEST_INVALID", `the manifest has the digest ${found}, not ${reference}`);
    }
    const allTags = byDigest ? tags : [reference, ...tags];
    let digest = found;
    const { mediaType, subject, artifactType, annotations } = facts;
    const more = { mediaType, subject, artifactType, annotations, blobs: facts.blobs };
    const size = bytes.byteLength;
    const usedMs = clock.now();
    await repositories.hold(sha256, async () => {
      await blobs.put(bytes);
      await repositories.change(name, (repository) => {
        requireParts(repository, facts);
        // A tag for what was pushed by another digest keeps that one.
        const same = [...repository.manifests.values()].find((one) => one.sha256 === sha256);
        if (!byDigest) digest = same?.digest ?? found;
        const kept = { ...more, digest, sha256, size, usedMs, swarm: same?.swarm ?? null };
        return withManifest(repository, kept, allTags);
      });
    });
    const kept = await this.manifest(name, digest);
    await swarm.publish(name, kept, allTags);
    return kept;
  }

  /** Removes a tag, or a manifest with all its tags. */
  async deleteManifest(name: string, reference: string): Promise<void> {
    const { repositories, clock, blobs, swarm } = this.#parts;
    const repository = this.repository(name);
    if (repository.tags.has(reference)) {
      await swarm.untag(name, reference);
      await repositories.change(name, (now) => withoutTag(now, reference));
      return;
    }
    const manifest = repository.manifests.get(reference);
    if (manifest === undefined) {
      throw new Refusal("MANIFEST_UNKNOWN", `${name} has no manifest ${reference}`);
    }
    await swarm.remove(name, reference);
    await repositories.change(name, (now) => withoutManifest(now, reference, clock.now()));
    await blobs.drop([manifest.sha256]);
  }

  async deleteBlob(name: string, digest: Digest): Promise<void> {
    const { repositories, blobs } = this.#parts;
    const blob = repositories.get(name)?.blobs.get(digest);
    if (blob === undefined) throw new Refusal("BLOB_UNKNOWN", `${name} has no blob ${digest}`);
    await repositories.change(name, (repository) => {
      const user = findReferencingManifest(repository, digest);
      if (user === null) return withoutBlobs(repository, [digest]);
      throw new Refusal("DENIED", `manifest ${user.digest} needs this blob; delete it first`);
    });
    await blobs.drop([blob.sha256]);
  }

  /** Manifests that are attached to `subject`. */
  referrers(name: string, subject: Digest): readonly StoredManifest[] {
    const manifests = this.#parts.repositories.get(name)?.manifests.values() ?? [];
    return [...manifests].filter((manifest) => manifest.subject === subject);
  }

  /** True when another repository has the blob, and this one then has it, too. `from`: the only one that counts. */
  async mount(name: string, digest: Digest, from: string | null): Promise<boolean> {
    const { repositories, clock } = this.#parts;
    this.#requireOwn(name);
    const blob =
      from === null ? repositories.blob(digest) : repositories.get(from)?.blobs.get(digest);
    if (!blob) return false;
    await repositories.add(name, { ...blob, usedMs: clock.now() }, async () => {});
    return true;
  }

  beginUpload(name: string): Promise<string> {
    this.#requireOwn(name);
    return this.#parts.uploads.begin();
  }

  async finishUpload(name: string, id: string, digest: Digest): Promise<void> {
    const { uploads, repositories, blobs, clock } = this.#parts;
    const { file, sha256, size } = await uploads.finish(id, digest);
    const blob = { digest, sha256, size, usedMs: clock.now() };
    await repositories.add(name, blob, () => blobs.adopt(file, sha256));
  }

  /** Gives back the space of uploads and blobs that wait for nobody. */
  async clean(): Promise<void> {
    const { uploads, repositories, blobs, clock } = this.#parts;
    const beforeMs = clock.now() - keptMs;
    await uploads.clean(beforeMs);
    await repositories.clean(blobs, beforeMs, clock.now());
  }

  /** Copies of Docker Hub's repositories take no pushes: everybody who pulls through here would get them. */
  #requireOwn(name: string): void {
    const { repositories, origin } = this.#parts;
    const isHubs = origin !== null && name.startsWith("library/");
    if (!isHubs && repositories.get(name)?.isCopy !== true) return;
    throw new Refusal("DENIED", `${name} is a copy of Docker Hub's; push to another name`);
  }
}

function factsOf(bytes: Uint8Array, type: string): ManifestInfo {
  try {
    return readManifest(bytes, type);
  } catch (error) {
    if (error instanceof ShoalError) throw new Refusal("MANIFEST_INVALID", error.message);
    throw error;
  }
}

/** Refuses a manifest whose parts did not come before it. */
function requireParts({ name, blobs, manifests }: HostedRepository, facts: ManifestInfo): void {
  const missing =
    facts.blobs.find((digest) => !blobs.has(digest)) ??
    facts.manifests.find((digest) => !manifests.has(digest));
  if (missing === undefined) return;
  throw new Refusal("MANIFEST_BLOB_UNKNOWN", `${name} lacks ${missing}, which the manifest names`);
}
