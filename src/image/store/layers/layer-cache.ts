/**
 * The cache of unpacked layers, stored as ROOT/HEX by diff ID. Each layer is unpacked only once,
 * and can be recreated from its blob.
 */

import { access, readdir, rename } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { syncDirectory } from "../../../io/files/atomic-files.ts";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { listManagedEntries } from "../../../io/files/own-files.ts";
import { removeRecursively, removeTree } from "../../../io/files/remove-tree.ts";
import { errorMessage } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import { type Digest, digestHex } from "../../../specs/image/content-store.ts";
import type { LayerSize } from "../../../specs/image/image-store.ts";
import type { SpooledFile } from "../content/archive-spool.ts";

/**
 * Unpacks a layer into `destination` with the core's `unpack`. Verifies `diffId` against the
 * uncompressed tar and `digest` against the archive, unless they are null. `knownDigest` is
 * the digest that this process computed when it wrote the archive.
 */
export type Unpack = (
  archive: string,
  diffId: Digest | null,
  destination: string,
  digest: Digest | null,
  knownDigest?: Digest,
) => Promise<LayerSize & { readonly diffId: string }>;

export class LayerCache {
  readonly #root: string;
  readonly #unpack: Unpack;
  readonly #log: Log;
  /** The sizes of the completely unpacked layers. */
  readonly #sizes = new Map<Digest, LayerSize>();
  /** The operations in progress, by the directory that each writes or removes. */
  readonly #busy = new Map<Digest, Promise<void>>();
  readonly #slots = new Semaphore(availableParallelism());

  constructor(root: string, unpack: Unpack, log: Log) {
    this.#root = root;
    this.#unpack = unpack;
    this.#log = log;
  }

  /**
   * Opens the cache. `recorded` lists the layers that images use. All other layers are leftovers of
   * interrupted operations and are removed.
   */
  async open(recorded: ReadonlyMap<Digest, LayerSize>): Promise<void> {
    await makeDirectories(this.#root, 0o700);
    const onDisk = new Set(await readdir(this.#root));
    for (const [diffId, size] of recorded) {
      if (onDisk.has(digestHex(diffId))) this.#sizes.set(diffId, size);
    }
    await this.removeUnused((diffId) => recorded.has(diffId));
  }

  directory(diffId: Digest): string {
    return join(this.#root, digestHex(diffId));
  }

  /** Returns the size of the layer's uncompressed tar, or null if the layer is not unpacked. */
  bytes(diffId: Digest): number | null {
    return this.#sizes.get(diffId)?.bytes ?? null;
  }

  /** Returns the sizes of a layer, or null if it is not unpacked. */
  size(diffId: Digest): LayerSize | null {
    const { bytes, fileBytes } = this.#sizes.get(diffId) ?? {};
    return bytes === undefined ? null : { bytes, ...(fileBytes !== undefined && { fileBytes }) };
  }

  /**
   * Unpacks the layer unless it already exists. Returns true if this call read the whole archive
   * and therefore verified `digest`.
   */
  async ensureUnpacked(
    diffId: Digest,
    archive: string,
    digest: Digest | null,
    knownDigest?: Digest,
  ): Promise<boolean> {
    for (;;) {
      if (this.#sizes.has(diffId)) return false;
      const current = this.#busy.get(diffId);
      if (current === undefined) break;
      // If the other caller's archive is corrupt, try again with this one.
      await current.catch(() => {});
    }
    await this.#whileBusy(diffId, () => this.#unpackLayer(diffId, archive, digest, knownDigest));
    return true;
  }

  /**
   * Verifies that the archive with this `digest` contains an existing layer, by unpacking it to a
   * scratch directory.
   */
  async verifyArchive(diffId: Digest, archive: string, digest: Digest): Promise<true> {
    const name = `${digestHex(digest)}.check`;
    const scratch = join(this.#root, name);
    const work = this.#slots.run(
      async () => void (await this.#unpack(archive, diffId, scratch, digest)),
    );
    this.#busy.set(`sha256:${name}`, work);
    try {
      await work;
      return true;
    } finally {
      await removeRecursively(scratch);
      this.#busy.delete(`sha256:${name}`);
    }
  }

  /**
   * Unpacks all `archives`. After a failure, starts no more, waits for those in progress, and
   * throws the first error.
   */
  async ensureAll(
    archives: ReadonlyMap<Digest, Pick<SpooledFile, "path" | "digest">>,
  ): Promise<void> {
    const remainingArchives = archives.entries();
    const errors: unknown[] = [];
    const work = async () => {
      for (const [diffId, { path, digest }] of remainingArchives) {
        if (errors.length > 0) return;
        await this.ensureUnpacked(diffId, path, null, digest).catch((error: unknown) =>
          errors.push(error),
        );
      }
    };
    await Promise.all(Array.from({ length: availableParallelism() }, work));
    if (errors.length > 0) throw errors[0];
  }

  /** Moves an unpacked layer from the same filesystem into the cache. */
  async adopt(unpacked: string, diffId: Digest, size: LayerSize): Promise<void> {
    while (this.#busy.has(diffId)) await this.#busy.get(diffId)?.catch(() => {});
    if (this.#sizes.has(diffId)) return;
    await this.#whileBusy(diffId, async () => {
      await rename(unpacked, this.directory(diffId));
      await syncDirectory(this.#root);
      this.#sizes.set(diffId, size);
    });
  }

  /** Removes a layer, unless it is being unpacked. It counts as removed as soon as this is called. */
  async remove(diffId: Digest): Promise<boolean> {
    if (this.#busy.has(diffId) || !this.#sizes.delete(diffId)) return false;
    // After a crash, half a layer must not count as a whole one. Every release removes this name.
    const staging = `${this.directory(diffId)}.unpacking-0-0`;
    await this.#whileBusy(diffId, async () => {
      await rename(this.directory(diffId), staging);
      await syncDirectory(this.#root);
      await removeTree(staging);
    });
    return true;
  }

  /** Removes the layers for which `isUsed` returns false. */
  async removeUnused(isUsed: (diffId: Digest) => boolean): Promise<void> {
    for (const name of await listManagedEntries(this.#root, "layers/sha256")) {
      const diffId = `sha256:${name}`;
      // The core unpacks into a staging directory, and would publish whatever is left of it.
      const owner = diffId.replace(/\.unpacking-.*/, "");
      if (isUsed(diffId) || this.#busy.has(owner)) continue;
      this.#sizes.delete(diffId);
      try {
        await this.#whileBusy(owner, () => removeTree(join(this.#root, name)));
      } catch (error) {
        // The next start tries again, and the images are consistent either way.
        this.#log.warn({ layer: name, error: errorMessage(error) }, "removing a layer failed");
      }
    }
  }

  #whileBusy(key: Digest, work: () => Promise<void>): Promise<void> {
    const operation = work().finally(() => this.#busy.delete(key));
    this.#busy.set(key, operation);
    return operation;
  }

  async #unpackLayer(
    diffId: Digest,
    archive: string,
    digest: Digest | null,
    knownDigest?: Digest,
  ): Promise<void> {
    const release = await this.#slots.acquire();
    try {
      const destination = this.directory(diffId);
      // The directory may be left over from an operation that was interrupted before it wrote its
      // record.
      const hasLeftover = await access(destination).then(
        () => true,
        () => false,
      );
      if (hasLeftover) await removeTree(destination);
      const size = await this.#unpack(archive, diffId, destination, digest, knownDigest);
      await syncDirectory(this.#root);
      this.#sizes.set(diffId, size);
    } finally {
      release();
    }
  }
}
