/** Stores the logs of the nodes whose partner this node is. */
import { lstat, open, rm } from "node:fs/promises";
import { failure } from "../../../lib/errors.ts";
import { type DiskSpace, diskLevel } from "../../../model/disk-level.ts";
import type { CopyPiece, CopyReply, CopyRequest } from "../../../wire/logs.ts";
import { copyRoundFilesMax } from "../model/limits.ts";
import {
  isCompressed,
  type LoggedTask,
  parseSequence,
  readLoggedTask,
  type Segment,
} from "../model/task-log.ts";
import type { LogArchive } from "./archive.ts";
import type { FrameChannel } from "./frames.ts";
import { partSuffix, type StoredLog } from "./stored-log.ts";

/** A node that has been silent for longer may have restarted without closing its connection. */
const confirmedMsMax = 2_000;

export interface ReceiverOptions {
  readonly archive: LogArchive;
  readonly isPartnerOf: (nodeId: string) => boolean;
  readonly readSpace: () => Promise<DiskSpace>;
}

interface Origin {
  readonly nodeId: string;
  readonly channel: FrameChannel;
  /** The sequence numbers of the files that the node has shown to have in full, on this connection. */
  readonly confirmed: WeakMap<StoredLog, Set<number>>;
  receivedAt: number;
  finished: Promise<void>;
}

export class CopyReceiver {
  readonly #options: ReceiverOptions;
  readonly #origins = new Map<string, Origin>();

  constructor(options: ReceiverOptions) {
    this.#options = options;
  }

  /** Replaces the node's previous connection, so that each file has one writer. */
  accept(channel: FrameChannel, nodeId: string): void {
    const previous = this.#origins.get(nodeId);
    previous?.channel.close();
    const finished = previous?.finished ?? Promise.resolve();
    const origin: Origin = { nodeId, channel, confirmed: new WeakMap(), receivedAt: 0, finished };
    this.#origins.set(nodeId, origin);
    origin.finished = finished
      .then(() => channel.serve(() => this.#receive(origin)))
      .then(() => {
        if (this.#origins.get(nodeId) === origin) this.#origins.delete(nodeId);
      });
  }

  /** After a power cut, a node has less than its copy. Its new connection then does not confirm the file. */
  isRedundant(stored: StoredLog, { sequence }: Segment): boolean {
    const origin = this.#origins.get(stored.task.nodeId);
    if (origin === undefined || performance.now() - origin.receivedAt > confirmedMsMax)
      return false;
    return origin.confirmed.get(stored)?.has(sequence) === true;
  }

  async #receive(origin: Origin): Promise<void> {
    const { isPartnerOf, readSpace } = this.#options;
    while (isPartnerOf(origin.nodeId)) {
      const { message, body } = await origin.channel.receive<CopyRequest>();
      origin.receivedAt = performance.now();
      if (message.pieces.length > copyRoundFilesMax) throw malformed();
      if (diskLevel(await readSpace(), "enough") !== "enough") {
        throw failure("unavailable", "its disk is low");
      }
      const heldBytes: number[] = [];
      let offset = 0;
      for (const piece of message.pieces) {
        heldBytes.push(
          await this.#store(origin, piece, body.subarray(offset, offset + piece.length)),
        );
        offset += piece.length;
      }
      await origin.channel.send({ heldBytes } satisfies CopyReply);
    }
    throw failure("forbidden", "it is not the partner of this node");
  }

  /** Returns the number of bytes of the file that this node has. */
  async #store(origin: Origin, piece: CopyPiece, data: Buffer): Promise<number> {
    const { archive } = this.#options;
    const { task, sequence } = checkPiece(piece, origin.nodeId);
    const stored = data.length > 0 ? await archive.openCopy(task) : await archive.findCopy(task);
    if (stored === undefined) return 0;
    const confirm = () =>
      origin.confirmed.set(stored, (origin.confirmed.get(stored) ?? new Set()).add(sequence));
    const plainPath = stored.path(piece.name.replace(/\.gz$/, ""));
    if ((await readSize(`${plainPath}.gz`)) > 0) {
      confirm();
      return piece.fileBytes;
    }
    const isPlain = !isCompressed(piece.name);
    const path = isPlain ? plainPath : `${plainPath}.gz${partSuffix}`;
    let heldBytes = await readSize(path);
    const fresh = piece.offset <= heldBytes ? data.subarray(heldBytes - piece.offset) : null;
    if (fresh?.length) {
      await stored.append(path, fresh, piece.modifiedMs);
      heldBytes += fresh.length;
    }
    if (isPlain && heldBytes <= piece.fileBytes) confirm();
    if (isPlain || heldBytes < piece.fileBytes) return heldBytes;
    // The plain copy stays if it has lines that the node has lost.
    if ((await readUncompressedSize(path, heldBytes)) < (await readSize(plainPath)) % 2 ** 32) {
      await rm(path);
    } else {
      await stored.commitPart(sequence, piece.modifiedMs);
      confirm();
    }
    return heldBytes;
  }
}

function checkPiece(piece: CopyPiece, nodeId: string): { task: LoggedTask; sequence: number } {
  const [task, sequence] = [readLoggedTask(piece.task), parseSequence(piece.name)];
  const numbers = [piece.offset, piece.length, piece.fileBytes, piece.modifiedMs];
  const hasValidNumbers = numbers.every((number) => Number.isFinite(number) && number >= 0);
  if (task.nodeId !== nodeId || sequence === null || !hasValidNumbers) throw malformed();
  return { task, sequence };
}

function malformed(): Error {
  return failure("invalid", "the piece of a log is malformed, or belongs to another node");
}

async function readSize(path: string): Promise<number> {
  const stats = await lstat(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return null;
    throw error;
  });
  return stats?.size ?? 0;
}

/** A gzip file ends with the size of its content, modulo 2^32. */
async function readUncompressedSize(path: string, bytes: number): Promise<number> {
  const file = await open(path, "r");
  const read = file.read(Buffer.alloc(4), 0, 4, Math.max(0, bytes - 4));
  return (await read.finally(() => file.close())).buffer.readUInt32LE(0);
}
