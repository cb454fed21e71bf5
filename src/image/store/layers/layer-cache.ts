/** Unpacked layers, ROOT/HEX for each diffId: each is unpacked once, whoever asks, and can be made again from its blob. */

import { access, mkdir, readdir, rename } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { syncDirectory } from "../../../io/files/atomic-files.ts";
import { ownEntries } from "../../../io/files/own-files.ts";
import { removeRecursively, removeTree } from "../../../io/files/remove-tree.ts";
import { messageOf } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import { type Digest, digestHex } from "../../format/content-store.ts";
import type { LayerSize } from "../../format/image-store.ts";

/** Unpacks a layer into `destination`, checking the digest of its tar and, unless it is null, that of the archive (the core's `unpack`). */
export type Unpack = (
  archive: string,
  diffId: Digest | null,
  destination: string,
  digest: Digest | null,
) => Promise<LayerSize & { readonly diffId: string }>;

export class LayerCache {
  readonly #root: string;
  readonly #unpack: Unpack;
  readonly #log: Log;
  /** Bytes of the layers that are there whole. */
  readonly #sizes = new Map<Digest, LayerSize>();
  readonly #unpacking = new Map<Digest, Promise<void>>();
  readonly #slots = new Semaphore(availableParallelism());

  constructor(root: string, unpack: Unpack, log: Log) {
    this.#root = root;
    this.#unpack = unpack;
    this.#log = log;
  }

  /** `recorded`: the layers that images have, and their bytes. Others are what interrupted work left. */
  async open(recorded: ReadonlyMap<Digest, LayerSize>): Promise<void> {
    await mkdir(this.#root, { recursive: true, mode: 0o700 });
    const there = new Set(await readdir(this.#root));
    for (const [diffId, size] of recorded) {
      if (there.has(digestHex(diffId))) this.#sizes.set(diffId, size);
    }
    await this.clean((diffId) => recorded.has(diffId));
  }

  directory(diffId: Digest): string {
    return join(this.#root, digestHex(diffId));
  }

  /** Bytes of the layer's tar; null when it is not unpacked here. */
  bytes(diffId: Digest): number | null {
    return this.#sizes.get(diffId)?.bytes ?? null;
  }

  /** Returns null if the layer is not unpacked here. */
  size(diffId: Digest): LayerSize | null {
    const { bytes, fileBytes } = this.#sizes.get(diffId) ?? {};
    return bytes === undefined ? null : { bytes, ...(fileBytes !== undefined && { fileBytes }) };
  }

  /** Unpacks the layer unless it is there. True when that read the whole archive, and so checked its `digest`. */
  async ensure(diffId: Digest, archive: string, digest: Digest | null): Promise<boolean> {
    for (;;) {
      if (this.#sizes.has(diffId)) return false;
      const current = this.#unpacking.get(diffId);
      if (current === undefined) break;
      // Another's archive may be damaged; then the own one is taken.
      await current.catch(() => {});
    }
    const made = this.#make(diffId, archive, digest);
    const unpacking = made.finally(() => this.#unpacking.delete(diffId));
    this.#unpacking.set(diffId, unpacking);
    await unpacking;
    return true;
  }

  /** Checks that the archive with this `digest` holds a layer that is here already, by unpacking it once more. */
  async check(diffId: Digest, archive: string, digest: Digest): Promise<true> {
    const name = `${digestHex(digest)}.check`;
    const scratch = join(this.#root, name);
    const work = this.#slots.run(
      async () => void (await this.#unpack(archive, diffId, scratch, digest)),
    );
    this.#unpacking.set(`sha256:${name}`, work);
    try {
      await work;
      return true;
    } finally {
      await removeRecursively(scratch);
      this.#unpacking.delete(`sha256:${name}`);
    }
  }

  /** Unpacks each of `archives`. After a failure no further one is begun, and none is under way when it is thrown. */
  async ensureAll(archives: ReadonlyMap<Digest, string>): Promise<void> {
    const waiting = archives.entries();
    const errors: unknown[] = [];
    const work = async () => {
      for (const [diffId, archive] of waiting) {
        if (errors.length > 0) return;
        await this.ensure(diffId, archive, null).catch((error: unknown) => errors.push(error));
      }
    };
    await Promise.all(Array.from({ length: availableParallelism() }, work));
    if (errors.length > 0) throw errors[0];
  }

  /** Takes over an unpacked layer that lies on the same disk. */
  async adopt(unpacked: string, diffId: Digest, size: LayerSize): Promise<void> {
    if (this.#sizes.has(diffId)) return;
    await rename(unpacked, this.directory(diffId));
    await syncDirectory(this.#root);
    this.#sizes.set(diffId, size);
  }

  /** Removes the layers that are not `used`. */
  async clean(used: (diffId: Digest) => boolean): Promise<void> {
    for (const name of await ownEntries(this.#root, "layers/sha256")) {
      const diffId = `sha256:${name}`;
      if (used(diffId) || this.#unpacking.has(diffId)) continue;
      this.#sizes.delete(diffId);
      try {
        await removeTree(join(this.#root, name));
      } catch (error) {
        // Space that is not freed now is freed at the next start; the images are right either way.
        this.#log.warn({ layer: name, error: messageOf(error) }, "removing a layer failed");
      }
    }
  }

  async #make(diffId: Digest, archive: string, digest: Digest | null): Promise<void> {
    const release = await this.#slots.acquire();
    try {
      const destination = this.directory(diffId);
      // Left by work that did not come to its record.
      const left = await access(destination).then(
        () => true,
        () => false,
      );
      if (left) await removeTree(destination);
      const size = await this.#unpack(archive, diffId, destination, digest);
      await syncDirectory(this.#root);
      this.#sizes.set(diffId, size);
    } finally {
      release();
    }
  }
}
