/** The operations behind the HTTP API of this node's registry: pushes, pulls and deletions. */

import { type Clock, isTrusted } from "../../lib/clock.ts";
import { ShoalError } from "../../lib/errors.ts";
import type { Digest } from "../../specs/image/content-store.ts";
import type { SharedBlobs } from "../../specs/image/image-store.ts";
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
} from "../../specs/image/repository.ts";
import { computeDigest } from "../store/content/content-store.ts";
import { RegistryError } from "./errors.ts";
import { retentionMs } from "./limits.ts";
import type { Repositories } from "./repositories.ts";
import { sha512Digest } from "./sha512.ts";
import type { Uploads } from "./uploads.ts";

/** The upstream registry (Docker Hub), used for names that were not pushed to this registry. */
export interface Upstream {
  /**
   * Fetches and stores a manifest. Returns null if Docker Hub does not have it or is unreachable.
   */
  manifest(name: string, reference: string): Promise<StoredManifest | null>;
  /** Fetches a blob that a manifest in the repository references. */
  blob(repository: HostedRepository, digest: Digest): Promise<StoredBlob | null>;
}
export interface RegistryDependencies {
  readonly repositories: Repositories;
  readonly uploads: Uploads;
  readonly blobs: SharedBlobs;
  readonly clock: Clock;
  /** The upstream registry, or null to serve only pushed images. */
  readonly origin: Upstream | null;
  readonly swarm: SwarmRegistries;
}
/** The registries of the swarm's other managers. If there are none, the methods do nothing. */
export interface SwarmRegistries {
  publish(name: string, manifest: StoredManifest, tags: readonly string[]): Promise<void>;
  untag(name: string, tag: string): Promise<void>;
  remove(name: string, digest: Digest): Promise<void>;
  /** Fetches a blob that only another manager has. */
  blob(repository: HostedRepository, digest: Digest): Promise<StoredBlob | null>;
}

export class HostedRegistry {
  readonly #dependencies: RegistryDependencies;

  constructor(dependencies: RegistryDependencies) {
    this.#dependencies = dependencies;
  }

  names(): readonly string[] {
    return this.#dependencies.repositories.names();
  }

  /** Returns a repository. Throws NAME_UNKNOWN unless it has at least one manifest. */
  repository(name: string): HostedRepository {
    const found = this.#dependencies.repositories.get(name);
    if (found !== null && found.manifests.size > 0) return found;
    throw new RegistryError("NAME_UNKNOWN", `there is no repository ${name}`);
  }

  /** Returns the manifest for a tag or digest. */
  async manifest(name: string, reference: string): Promise<StoredManifest> {
    const { repositories, origin: upstream } = this.#dependencies;
    const repository = repositories.get(name);
    if (upstream !== null && (repository === null || repository.isCopy)) {
      const cachedManifest = isRegistryDigest(reference)
        ? repository?.manifests.get(reference)
        : undefined;
      const found = cachedManifest ?? (await upstream.manifest(name, reference));
      if (found !== null) return found;
    }
    const digest = repository?.tags.get(reference) ?? reference;
    const manifest = repository?.manifests.get(digest);
    if (manifest !== undefined) return manifest;
    throw new RegistryError("MANIFEST_UNKNOWN", `${name} has no manifest ${reference}`);
  }

  async blob(name: string, digest: Digest): Promise<StoredBlob> {
    const { repositories, origin: upstream, swarm } = this.#dependencies;
    const repository = repositories.get(name);
    const blob = repository?.blobs.get(digest);
    if (blob !== undefined) return blob;
    const remote = repository?.isCopy ? upstream : swarm;
    const found = repository && (await remote?.blob(repository, digest));
    if (found) return found;
    throw new RegistryError("BLOB_UNKNOWN", `${name} has no blob ${digest}`);
  }

  /**
   * Stores a manifest unmodified. `reference` is a tag or the manifest's digest, and `tags` lists
   * additional tags.
   */
  async putManifest(
    name: string,
    reference: string,
    bytes: Uint8Array,
    type: string,
    tags: readonly string[],
  ): Promise<StoredManifest> {
    const { repositories, blobs, clock, swarm } = this.#dependencies;
    this.#requireWritable(name);
    const info = parseManifestInfo(bytes, type);
    const sha256 = computeDigest(bytes);
    const byDigest = isRegistryDigest(reference);
    const computedDigest = reference.startsWith("sha512:") ? sha512Digest(bytes) : sha256;
    if (byDigest && computedDigest !== reference) {
      throw new RegistryError(
        "DIGEST_INVALID",
        `the manifest has the digest ${computedDigest}, not ${reference}`,
      );
    }
    const allTags = byDigest ? tags : [reference, ...tags];
    let digest = computedDigest;
    const { mediaType, subject, artifactType, annotations } = info;
    const fields = { mediaType, subject, artifactType, annotations, blobs: info.blobs };
    const size = bytes.byteLength;
    const usedMs = clock.now();
    await repositories.retainDuring(sha256, async () => {
      await blobs.put(bytes);
      await repositories.change(name, (repository) => {
        requireReferences(repository, info);
        // When tagging a manifest that was pushed with another digest algorithm, keep its existing
        // digest.
        const existing = [...repository.manifests.values()].find(
          (manifest) => manifest.sha256 === sha256,
        );
        if (!byDigest) digest = existing?.digest ?? computedDigest;
        const stored = { ...fields, digest, sha256, size, usedMs, swarm: existing?.swarm ?? null };
        return withManifest(repository, stored, allTags);
      });
    });
    const storedManifest = await this.manifest(name, digest);
    await swarm.publish(name, storedManifest, allTags);
    return storedManifest;
  }

  /** Removes a tag, or a manifest with all its tags. */
  async deleteManifest(name: string, reference: string): Promise<void> {
    const { repositories, clock, blobs, swarm } = this.#dependencies;
    const repository = this.repository(name);
    if (repository.tags.has(reference)) {
      await swarm.untag(name, reference);
      await repositories.change(name, (current) => withoutTag(current, reference));
      return;
    }
    const manifest = repository.manifests.get(reference);
    if (manifest === undefined) {
      throw new RegistryError("MANIFEST_UNKNOWN", `${name} has no manifest ${reference}`);
    }
    await swarm.remove(name, reference);
    await repositories.change(name, (current) => withoutManifest(current, reference, clock.now()));
    await blobs.deleteUnused([manifest.sha256]);
  }

  async deleteBlob(name: string, digest: Digest): Promise<void> {
    const { repositories, blobs } = this.#dependencies;
    const blob = repositories.get(name)?.blobs.get(digest);
    if (blob === undefined)
      throw new RegistryError("BLOB_UNKNOWN", `${name} has no blob ${digest}`);
    await repositories.change(name, (repository) => {
      const referencing = findReferencingManifest(repository, digest);
      if (referencing === null) return withoutBlobs(repository, [digest]);
      throw new RegistryError(
        "DENIED",
        `manifest ${referencing.digest} needs this blob; delete the manifest first`,
      );
    });
    await blobs.deleteUnused([blob.sha256]);
  }

  /** Returns the manifests that refer to `subject`. */
  referrers(name: string, subject: Digest): readonly StoredManifest[] {
    const manifests = this.#dependencies.repositories.get(name)?.manifests.values() ?? [];
    return [...manifests].filter((manifest) => manifest.subject === subject);
  }

  /**
   * Mounts a blob from the repository `from`, or from any repository if `from` is null. Returns
   * false if the blob was not found.
   */
  async mount(name: string, digest: Digest, from: string | null): Promise<boolean> {
    const { repositories, clock } = this.#dependencies;
    this.#requireWritable(name);
    const blob =
      from === null ? repositories.blob(digest) : repositories.get(from)?.blobs.get(digest);
    if (!blob) return false;
    await repositories.add(name, { ...blob, usedMs: clock.now() }, async () => {});
    return true;
  }

  beginUpload(name: string): Promise<string> {
    this.#requireWritable(name);
    return this.#dependencies.uploads.begin();
  }

  async finishUpload(name: string, id: string, digest: Digest): Promise<void> {
    const { uploads, repositories, blobs, clock } = this.#dependencies;
    const { file, sha256, size } = await uploads.finish(id, digest);
    const blob = { digest, sha256, size, usedMs: clock.now() };
    await repositories.add(name, blob, () => blobs.adopt(file, sha256));
  }

  /** Deletes expired uploads and unreferenced blobs. */
  async removeExpired(): Promise<void> {
    const { uploads, repositories, blobs, clock } = this.#dependencies;
    if (!isTrusted(clock)) return;
    const beforeMs = clock.now() - retentionMs;
    await uploads.removeIdle(beforeMs);
    await repositories.removeExpired(blobs, beforeMs, clock.now());
  }

  /**
   * Rejects pushes to copies of Docker Hub repositories, because every client that pulls through
   * this registry would get the pushed image.
   */
  #requireWritable(name: string): void {
    const { repositories, origin: upstream } = this.#dependencies;
    const isOfficialImage = upstream !== null && name.startsWith("library/");
    if (!isOfficialImage && repositories.get(name)?.isCopy !== true) return;
    throw new RegistryError(
      "DENIED",
      `${name} is a copy of a Docker Hub repository; push to another name`,
    );
  }
}

function parseManifestInfo(bytes: Uint8Array, type: string): ManifestInfo {
  try {
    return readManifest(bytes, type);
  } catch (error) {
    if (error instanceof ShoalError) throw new RegistryError("MANIFEST_INVALID", error.message);
    throw error;
  }
}

/** Rejects a manifest that references blobs or manifests that have not been uploaded. */
function requireReferences({ name, blobs, manifests }: HostedRepository, info: ManifestInfo): void {
  const missing =
    info.blobs.find((digest) => !blobs.has(digest)) ??
    info.manifests.find((digest) => !manifests.has(digest));
  if (missing === undefined) return;
  throw new RegistryError(
    "MANIFEST_BLOB_UNKNOWN",
    `${name} lacks ${missing}, which the manifest references`,
  );
}
