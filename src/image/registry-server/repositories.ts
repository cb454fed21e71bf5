/** The repositories of this node's registry, DATA_ROOT/images/repositories: a file each, whose blobs lie in the store of images. */

import { createHash } from "node:crypto";
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { removeDurably } from "../../io/files/atomic-files.ts";
import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import { ownEntries } from "../../io/files/own-files.ts";
import { failure } from "../../lib/errors.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";
import { withDefaults } from "../../lib/with-defaults.ts";
import type { Digest } from "../format/content-store.ts";
import type { SharedBlobs } from "../format/image-store.ts";
import {
  emptyRepository,
  type HostedRepository,
  type StoredBlob,
  type StoredManifest,
  unneededBlobs,
  withBlob,
  withoutBlobs,
  withoutStaleManifests,
} from "../format/repository.ts";
import { copyKeptMs } from "./limits.ts";

type Change = (repository: HostedRepository) => HostedRepository;

export class Repositories {
  readonly #root: string;
  readonly #known = new Map<string, HostedRepository>();
  readonly #queues = new Map<string, SerialQueue>();
  /** How many repositories need each blob, by its sha256. */
  readonly #needed = new Map<Digest, number>();

  constructor(dataRoot: string) {
    this.#root = join(dataRoot, "images", "repositories");
  }

  /** Reads all of them. Throws naming the file that is damaged. */
  async open(): Promise<void> {
    await mkdir(this.#root, { recursive: true, mode: 0o700 });
    for (const file of await ownEntries(this.#root, "images/repositories")) {
      const path = join(this.#root, file);
      if (file.endsWith(".json")) this.#set(read(await readChecked(path), path));
      else await rm(path, { force: true });
    }
  }

  /** True for a blob that a repository needs; the store of images then keeps it. */
  needs(digest: Digest): boolean {
    return this.#needed.has(digest);
  }

  get(name: string): HostedRepository | null {
    return this.#known.get(name) ?? null;
  }

  all(): readonly HostedRepository[] {
    return [...this.#known.values()];
  }

  /** Those that something was pushed to. */
  names(): readonly string[] {
    return [...this.#known.values()]
      .filter(({ manifests }) => manifests.size > 0)
      .map(({ name }) => name);
  }

  /** The blob from the first repository that has it; null: none does. */
  blob(digest: Digest): StoredBlob | null {
    for (const { blobs } of this.#known.values()) {
      const blob = blobs.get(digest);
      if (blob !== undefined) return blob;
    }
    return null;
  }

  /** Changes a repository, on disk first; one that is left with nothing goes. `isCopy` counts for one that is made by this. */
  async change(name: string, change: Change, isCopy = false): Promise<HostedRepository> {
    const queue = this.#queues.get(name) ?? new SerialQueue();
    this.#queues.set(name, queue);
    return await queue.run(async () => {
      const before = this.#known.get(name) ?? emptyRepository(name, isCopy);
      const next = change(before);
      if (next === before) return before;
      if (next.manifests.size + next.blobs.size === 0) await removeDurably(this.#path(name));
      else await writeChecked(this.#path(name), written(next));
      this.#set(next);
      return next;
    });
  }

  /** Adds a blob that `bring` puts into the store. */
  async add(
    name: string,
    blob: StoredBlob,
    bring: () => Promise<unknown>,
    isCopy = false,
  ): Promise<void> {
    await this.hold(blob.sha256, async () => {
      await bring();
      await this.change(name, (repository) => withBlob(repository, blob), isCopy);
    });
  }

  /** While `work` goes on nobody removes the blob from the store. */
  async hold<T>(sha256: Digest, work: () => Promise<T>): Promise<T> {
    this.#count(sha256, 1);
    try {
      return await work();
    } finally {
      this.#count(sha256, -1);
    }
  }

  /** Forgets copies that nobody asks for and blobs that no manifest has needed since `beforeMs`, and gives back their space. */
  async clean(blobs: SharedBlobs, beforeMs: number, nowMs: number): Promise<void> {
    const dropped: Digest[] = [];
    for (const { name, isCopy } of [...this.#known.values()]) {
      const before = this.#known.get(name);
      const next = await this.change(name, (repository) => {
        const left = isCopy
          ? withoutStaleManifests(repository, nowMs - copyKeptMs, nowMs)
          : repository;
        const gone = unneededBlobs(left, beforeMs);
        return gone.length === 0 ? left : withoutBlobs(left, gone);
      });
      if (before === undefined || next === before) continue;
      const kept = new Set(filesOf(next));
      dropped.push(...[...filesOf(before)].filter((digest) => !kept.has(digest)));
    }
    if (dropped.length > 0) await blobs.drop(dropped);
  }

  #path(name: string): string {
    return join(this.#root, `${createHash("sha256").update(name).digest("hex")}.json`);
  }

  #set(next: HostedRepository): void {
    const before = this.#known.get(next.name);
    for (const digest of filesOf(next)) this.#count(digest, 1);
    if (before !== undefined) for (const digest of filesOf(before)) this.#count(digest, -1);
    if (next.manifests.size + next.blobs.size === 0) this.#known.delete(next.name);
    else this.#known.set(next.name, next);
  }

  #count(digest: Digest, by: 1 | -1): void {
    const count = (this.#needed.get(digest) ?? 0) + by;
    if (count === 0) this.#needed.delete(digest);
    else this.#needed.set(digest, count);
  }
}

/** The files in the store of blobs that a repository needs. */
function* filesOf({ manifests, blobs }: HostedRepository): Generator<Digest> {
  for (const { sha256 } of manifests.values()) yield sha256;
  for (const { sha256 } of blobs.values()) yield sha256;
}

interface Written {
  readonly name: string;
  readonly isCopy: boolean;
  readonly tags: readonly (readonly [string, Digest])[];
  readonly manifests: readonly StoredManifest[];
  readonly blobs: readonly StoredBlob[];
}

function written({ name, isCopy, tags, manifests, blobs }: HostedRepository): Written {
  const lists = { tags: [...tags], manifests: [...manifests.values()], blobs: [...blobs.values()] };
  return { name, isCopy, ...lists };
}

function read(value: unknown, path: string): HostedRepository {
  const { name, isCopy, tags, manifests, blobs } = (value ?? {}) as Partial<Written>;
  if (typeof name !== "string" || !tags || !manifests || !blobs) {
    throw failure("internal", `reading ${path}: it is no repository of images; remove it`);
  }
  return {
    name,
    isCopy: isCopy ?? false,
    tags: new Map(tags),
    manifests: new Map(manifests.map((one) => [one.digest, withDefaults({ swarm: null }, one)])),
    blobs: new Map(blobs.map((blob) => [blob.digest, blob])),
  };
}
