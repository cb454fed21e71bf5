/**
 * A manager's copy of the history: a directory of blocks, and its position in each node's spool.
 * Adding a batch twice changes nothing, so a crash between two files needs no recovery.
 */
import { open, readFile, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { writeFileAtomic } from "../../../io/files/atomic-files.ts";
import { readChecked, writeChecked, writeCheckedUnsynced } from "../../../io/files/checked-json.ts";
import { listDirectory } from "../../../io/files/own-files.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import type { Steps } from "../../../lib/steps.ts";
import { runInSlices } from "../../../lib/time-slices.ts";
import { type DiskSpace, diskLevel } from "../../../model/disk-level.ts";
import type { Batch, Cursor, HistoryReplies } from "../model/batch.ts";
import { historyBytesMax, historyDiskShareMax, hourSeconds } from "../model/limits.ts";
import { unpackPoints } from "../model/point.ts";
import { blockName, type Content, parseBlockName, tiers } from "../model/tiers.ts";
import {
  type Addition,
  type Block,
  decodeBlock,
  emptyBlock,
  encodeBlock,
  headerBytes,
  mergeBlock,
  readBatchCount,
} from "./block.ts";

export interface Delivery {
  readonly nodeId: string;
  readonly source: string;
  readonly batches: readonly Batch[];
  /** The seconds that are added to the times of a node whose clock is wrong. */
  readonly shift: number;
}

export interface StoreOptions {
  readonly directory: string;
  readonly readSpace: () => Promise<DiskSpace>;
  readonly log: Log;
}

interface State {
  readonly clusterId: string;
  readonly cursors: Readonly<Record<string, Cursor>>;
}

export class HistoryStore {
  readonly #options: StoreOptions;
  readonly #writes = new SerialQueue();
  /** The size of each block's file. */
  #sizes: Map<string, number> | null = null;
  #state: State = { clusterId: "", cursors: {} };

  constructor(options: StoreOptions) {
    this.#options = options;
  }

  /** Must be called before the store is used for a swarm. It removes the history of an earlier swarm. */
  async open(clusterId: string): Promise<void> {
    if (this.#state.clusterId === clusterId) return;
    await this.#writes.run(async () => {
      const saved = (await readChecked(this.#path("state.json")).catch(() => null)) as State | null;
      const sizes = await this.#listSizes();
      if (saved !== null && saved.clusterId !== clusterId) {
        for (const name of sizes.keys()) await this.#remove(name);
      }
      if (saved?.clusterId === clusterId) this.#state = saved;
      else await this.#save({ clusterId, cursors: {} }, writeChecked);
    });
  }

  findCursor(nodeId: string): Cursor | null {
    return this.#state.cursors[nodeId] ?? null;
  }

  /** Returns an empty block if there is none, or if it is damaged. */
  async read(name: string): Promise<Block> {
    const file = await this.readFile(name);
    try {
      return file === null ? emptyBlock : decodeBlock(file);
    } catch (error) {
      this.#options.log.warn(
        { file: this.#path(name), error: errorMessage(error) },
        "a file of the metrics history is damaged",
      );
      // Its header must not keep another manager's copy from replacing it.
      await this.#remove(name);
      return emptyBlock;
    }
  }

  async readFile(name: string): Promise<Buffer | null> {
    return this.#sizes?.has(name) ? await readFile(this.#path(name)).catch(ignoreMissing) : null;
  }

  /** `hasNode` tells which cursors are still needed. */
  add(
    deliveries: readonly Delivery[],
    now: number,
    hasNode: (id: string) => boolean,
  ): Promise<void> {
    return this.#writes.run(async () => {
      const budget = await this.#requireRoom();
      for (const [name, additions] of await runInSlices(splitByBlock(deliveries, now))) {
        const block = await this.read(name);
        const merged = await runInSlices(
          mergeBlock(block, parseBlockName(name)?.tier.step ?? 1, additions),
        );
        if (merged !== block) await this.#write(name, encodeBlock(merged), budget);
      }
      const cursors = Object.fromEntries(
        Object.entries(this.#state.cursors).filter(([id]) => hasNode(id)),
      );
      for (const { nodeId, source, batches } of deliveries) {
        for (const { sequence } of batches) cursors[nodeId] = { source, sequence };
      }
      await this.#save({ ...this.#state, cursors }, writeCheckedUnsynced);
    });
  }

  async takeInventory(): Promise<HistoryReplies["inventory"]> {
    const { cursors } = this.#state;
    const blocks = [];
    for (const name of [...(this.#sizes?.keys() ?? [])]) {
      const file = await open(this.#path(name)).catch(ignoreMissing);
      const header = await file?.read(Buffer.alloc(headerBytes)).finally(() => file.close());
      if (header) blocks.push({ name, batchCount: readBatchCount(header.buffer) });
    }
    return { cursors, blocks };
  }

  /** Takes the blocks in which another manager has more batches, the newest first. */
  copyFrom(
    peer: HistoryReplies["inventory"],
    fetchBlock: (name: string) => Promise<Buffer>,
  ): Promise<void> {
    return this.#writes.run(async () => {
      const own = new Map(
        (await this.takeInventory()).blocks.map((one) => [one.name, one.batchCount]),
      );
      const names = peer.blocks
        .filter(({ name, batchCount }) => parseBlockName(name) && batchCount > (own.get(name) ?? 0))
        .map(({ name }) => name);
      if (names.length === 0) return;
      // What this manager has read before the other one is read again, because the copies lack it.
      const earlier = Object.entries(this.#state.cursors).flatMap(([id, cursor]) => {
        const theirs = peer.cursors[id];
        return theirs?.source === cursor.source
          ? [[id, theirs.sequence < cursor.sequence ? theirs : cursor]]
          : [];
      });
      await this.#save({ ...this.#state, cursors: Object.fromEntries(earlier) }, writeChecked);
      for (const name of sortByAge(names).reverse()) {
        const budget = await this.#requireRoom();
        const file = await fetchBlock(name);
        if (readBatchCount(file) > 0 && !(await this.#write(name, file, budget))) return;
      }
    });
  }

  /** It needs no swarm, so that the history also expires on a node that was demoted or has left. */
  expire(now: number): Promise<void> {
    return this.#writes.run(async () => {
      for (const name of (await this.#listSizes()).keys()) {
        const block = parseBlockName(name);
        if (block !== null && block.end + block.tier.retention < now) await this.#remove(name);
      }
    });
  }

  /** Returns the space that the history may take. */
  async #requireRoom(): Promise<number> {
    const space = await this.#options.readSpace();
    if (diskLevel(space, "enough") === "full") throw failure("unavailable", "its disk is full");
    return Math.min(historyBytesMax, space.sizeBytes * historyDiskShareMax);
  }

  /** Removes older blocks to make room. Returns false if the block is itself the oldest. */
  async #write(name: string, file: Buffer, budget: number): Promise<boolean> {
    const sizes = await this.#listSizes();
    const planned = new Map(sizes).set(name, file.length);
    let excess = [...planned.values()].reduce((sum, bytes) => sum + bytes, -budget);
    for (const oldest of excess > 0 ? sortByAge([...planned.keys()]) : []) {
      if (excess <= 0) break;
      if (oldest === name) return false;
      excess -= planned.get(oldest) ?? 0;
      await this.#remove(oldest);
    }
    await writeFileAtomic(this.#path(name), file);
    sizes.set(name, file.length);
    return true;
  }

  async #listSizes(): Promise<Map<string, number>> {
    if (this.#sizes !== null) return this.#sizes;
    const sizes = new Map<string, number>();
    for (const name of await listDirectory(this.#options.directory)) {
      if (parseBlockName(name)) sizes.set(name, (await stat(this.#path(name))).size);
      else if (parseBlockName(name.replace(/\.tmp-\d+$/, ""))) await this.#remove(name);
    }
    this.#sizes = sizes;
    return sizes;
  }

  async #remove(name: string): Promise<void> {
    await rm(this.#path(name), { force: true });
    this.#sizes?.delete(name);
  }

  async #save(state: State, write: typeof writeChecked): Promise<void> {
    await write(this.#path("state.json"), state);
    this.#state = state;
  }

  #path(name: string): string {
    return join(this.#options.directory, name);
  }
}

function* splitByBlock(
  deliveries: readonly Delivery[],
  now: number,
): Steps<Map<string, Addition[]>> {
  const blocks = new Map<string, Addition[]>();
  for (const { source, batches, shift } of deliveries) {
    for (const { sequence, series, events } of batches) {
      const findAdditions = (content: Content, time: number) =>
        tiers[content]
          .filter(({ retention }) => time >= now - retention && time < now + hourSeconds)
          .map((tier) => {
            const name = blockName(tier, time);
            const last = blocks.get(name)?.at(-1);
            if (last?.source === source && last.sequence === sequence) return last;
            const addition: Addition = { source, sequence, points: [], events: [] };
            if (!blocks.get(name)?.push(addition)) blocks.set(name, [addition]);
            return addition;
          });
      for (const { subject, points } of series) {
        for (const point of unpackPoints(points)) {
          point.from += shift;
          point.to += shift;
          const content = subject.kind === "path" ? "paths" : "series";
          for (const addition of findAdditions(content, point.from))
            addition.points.push([subject, point]);
        }
        yield;
      }
      // An event has the time of its row, which does not depend on the node's clock.
      for (const event of events) findAdditions("events", event.Time)[0]?.events.push(event);
    }
  }
  return blocks;
}

function sortByAge(names: readonly string[]): string[] {
  const ends = new Map(names.map((name) => [name, parseBlockName(name)?.end ?? 0]));
  return names.toSorted((a, b) => (ends.get(a) ?? 0) - (ends.get(b) ?? 0));
}

function ignoreMissing(error: NodeJS.ErrnoException): null {
  if (error.code === "ENOENT") return null;
  throw error;
}
