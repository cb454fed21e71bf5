/**
 * Stores the repositories of this node's registry, one file each in DATA_ROOT/images/repositories.
 * Their blobs are in the image store.
 */

import { createHash } from "node:crypto";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { removeDurably } from "../../io/files/atomic-files.ts";
import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import { makeDirectories } from "../../io/files/make-directories.ts";
import { listManagedEntries } from "../../io/files/own-files.ts";
import { failure } from "../../lib/errors.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";
import { withDefaults } from "../../lib/with-defaults.ts";
import type { Digest } from "../../specs/image/content-store.ts";
import type { SharedBlobs } from "../../specs/image/image-store.ts";
import {
  emptyRepository,
  type HostedRepository,
  type StoredBlob,
  type StoredManifest,
  unneededBlobs,
  withBlob,
  withoutBlobs,
  withoutStaleManifests,
} from "../../specs/image/repository.ts";
import { copyRetentionMs } from "./limits.ts";

type Change = (repository: HostedRepository) => HostedRepository;

export class Repositories {
  readonly #root: string;
  readonly #repositories = new Map<string, HostedRepository>();
  readonly #queues = new Map<string, SerialQueue>();
  /** The reference count of each blob, keyed by sha256 digest. */
  readonly #referenceCounts = new Map<Digest, number>();

  constructor(dataRoot: string) {
    this.#root = join(dataRoot, "images", "repositories");
  }

  /** Loads all repositories. Throws an error with the file name if one is corrupt. */
  async open(): Promise<void> {
    await makeDirectories(this.#root, 0o700);
    for (const file of await listManagedEntries(this.#root, "images/repositories")) {
      const path = join(this.#root, file);
      if (file.endsWith(".json")) this.#set(parseRecord(await readChecked(path), path));
      else await rm(path, { force: true });
    }
  }

  /** Returns true if a repository needs the blob, in which case the image store keeps it. */
  isReferenced(digest: Digest): boolean {
    return this.#referenceCounts.has(digest);
  }

  get(name: string): HostedRepository | null {
    return this.#repositories.get(name) ?? null;
  }

  all(): readonly HostedRepository[] {
    return [...this.#repositories.values()];
  }

  /** Returns the names of the repositories that have at least one manifest. */
  names(): readonly string[] {
    return [...this.#repositories.values()]
      .filter(({ manifests }) => manifests.size > 0)
      .map(({ name }) => name);
  }

  /** Returns the blob from the first repository that has it, or null if none does. */
  blob(digest: Digest): StoredBlob | null {
    for (const { blobs } of this.#repositories.values()) {
      const blob = blobs.get(digest);
      if (blob !== undefined) return blob;
    }
    return null;
  }

  /**
   * Updates a repository on disk and then in memory. An empty repository is deleted. `isCopy`
   * applies only if the repository is created.
   */
  async change(name: string, change: Change, isCopy = false): Promise<HostedRepository> {
    const queue = this.#queues.get(name) ?? new SerialQueue();
    this.#queues.set(name, queue);
    return await queue.run(async () => {
      const before = this.#repositories.get(name) ?? emptyRepository(name, isCopy);
      const updated = change(before);
      if (updated === before) return before;
      if (updated.manifests.size + updated.blobs.size === 0) await removeDurably(this.#path(name));
      else await writeChecked(this.#path(name), toRecord(updated));
      this.#set(updated);
      return updated;
    });
  }

  /** Adds a blob to a repository, after `store` has written it to the blob store. */
  async add(
    name: string,
    blob: StoredBlob,
    store: () => Promise<unknown>,
    isCopy = false,
  ): Promise<void> {
    await this.retainDuring(blob.sha256, async () => {
      await store();
      await this.change(name, (repository) => withBlob(repository, blob), isCopy);
    });
  }

  /** Protects the blob from removal while `work` runs. */
  async retainDuring<T>(sha256: Digest, work: () => Promise<T>): Promise<T> {
    this.#adjustCount(sha256, 1);
    try {
      return await work();
    } finally {
      this.#adjustCount(sha256, -1);
    }
  }

  /**
   * Removes unused Docker Hub copies and unreferenced blobs last used before `beforeMs`, and frees
   * their disk space.
   */
  async removeExpired(blobs: SharedBlobs, beforeMs: number, nowMs: number): Promise<void> {
    const removedDigests: Digest[] = [];
    for (const { name, isCopy } of [...this.#repositories.values()]) {
      const before = this.#repositories.get(name);
      const updated = await this.change(name, (repository) => {
        const remaining = isCopy
          ? withoutStaleManifests(repository, nowMs - copyRetentionMs, nowMs)
          : repository;
        const expired = unneededBlobs(remaining, beforeMs);
        return expired.length === 0 ? remaining : withoutBlobs(remaining, expired);
      });
      if (before === undefined || updated === before) continue;
      const keptDigests = new Set(storedDigests(updated));
      removedDigests.push(
        ...[...storedDigests(before)].filter((digest) => !keptDigests.has(digest)),
      );
    }
    if (removedDigests.length > 0) await blobs.deleteUnused(removedDigests);
  }

  #path(name: string): string {
    return join(this.#root, `${createHash("sha256").update(name).digest("hex")}.json`);
  }

  #set(updated: HostedRepository): void {
    const before = this.#repositories.get(updated.name);
    for (const digest of storedDigests(updated)) this.#adjustCount(digest, 1);
    if (before !== undefined)
      for (const digest of storedDigests(before)) this.#adjustCount(digest, -1);
    if (updated.manifests.size + updated.blobs.size === 0) this.#repositories.delete(updated.name);
    else this.#repositories.set(updated.name, updated);
  }

  #adjustCount(digest: Digest, delta: 1 | -1): void {
    const count = (this.#referenceCounts.get(digest) ?? 0) + delta;
    if (count === 0) this.#referenceCounts.delete(digest);
    else this.#referenceCounts.set(digest, count);
  }
}

/** Yields the keys of all blob store entries that a repository needs. */
function* storedDigests({ manifests, blobs }: HostedRepository): Generator<Digest> {
  for (const { sha256 } of manifests.values()) yield sha256;
  for (const { sha256 } of blobs.values()) yield sha256;
}

interface RepositoryRecord {
  readonly name: string;
  readonly isCopy: boolean;
  readonly tags: readonly (readonly [string, Digest])[];
  readonly manifests: readonly StoredManifest[];
  readonly blobs: readonly StoredBlob[];
}

function toRecord({ name, isCopy, tags, manifests, blobs }: HostedRepository): RepositoryRecord {
  const lists = { tags: [...tags], manifests: [...manifests.values()], blobs: [...blobs.values()] };
  return { name, isCopy, ...lists };
}

function parseRecord(value: unknown, path: string): HostedRepository {
  const { name, isCopy, tags, manifests, blobs } = (value ?? {}) as Partial<RepositoryRecord>;
  if (typeof name !== "string" || !tags || !manifests || !blobs) {
    throw failure("internal", `reading ${path}: it is not a valid repository file; remove it`);
  }
  return {
    name,
    isCopy: isCopy ?? false,
    tags: new Map(tags),
    manifests: new Map(
      manifests.map((manifest) => [manifest.digest, withDefaults({ swarm: null }, manifest)]),
    ),
    blobs: new Map(blobs.map((blob) => [blob.digest, blob])),
  };
}
