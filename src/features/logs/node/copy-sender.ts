/**
 * Sends this node's logs to its partner. The files are the queue: the partner says how much of each
 * it has, so nothing is lost or repeated when a connection fails.
 */
import { open } from "node:fs/promises";
import type { Duplex } from "node:stream";
import { type Clock, monotonic } from "../../../lib/clock.ts";
import { errorMessage } from "../../../lib/errors.ts";
import type { CopyPiece, CopyReply, LogAssignment } from "../../../wire/logs.ts";
import { copyBytesPerSecondMax, copyRoundBytesMax, copyRoundFilesMax } from "../model/limits.ts";
import type { Segment } from "../model/task-log.ts";
import type { LogArchive } from "./archive.ts";
import { FrameChannel } from "./frames.ts";
import type { StoredLog } from "./stored-log.ts";

export const copyIntervalMs = 1_000;
const replyMsMax = 10_000;
/** A failure is reported once it has lasted this long. A new partner needs a moment to learn its role. */
const warnAfterMs = 10_000;
/** The pause for a file that the partner has removed more than once, because it lacks the space. */
const evictedPauseMs = 600_000;

type Partner = NonNullable<LogAssignment["partner"]>;

export interface SenderOptions {
  readonly archive: LogArchive;
  readonly assignment: () => LogAssignment;
  readonly nodeId: () => string | null;
  readonly connect: (partner: Partner) => Promise<Duplex>;
  /** Returns the time before which files have expired. */
  readonly getExpiryMs: () => number;
  readonly clock: Clock;
}

interface Progress {
  /** Null until the partner has been asked. */
  heldBytes: number | null;
  removals: number;
  pausedUntil: number;
}

interface Connection {
  readonly partner: Partner;
  readonly channel: FrameChannel;
  readonly progress: WeakMap<StoredLog, Map<string, Progress>>;
}

interface PendingFile {
  readonly stored: StoredLog;
  readonly segment: Segment;
  readonly progress: Progress;
}

export class CopySender {
  readonly #options: SenderOptions;
  readonly #clock: Clock;
  #connection: Connection | null = null;
  #failure: { readonly since: number; readonly reason: string } | null = null;
  #pausedUntil = 0;

  constructor(options: SenderOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
  }

  /** Sends one batch, and returns the delay before the next. It never rejects. */
  async sendRound(): Promise<number> {
    const { partner } = this.#options.assignment();
    const current = this.#connection?.partner;
    if (current?.nodeId !== partner?.nodeId || current?.address !== partner?.address) this.close();
    const startedAt = this.#clock.now();
    try {
      const intervalMs = partner === null ? copyIntervalMs : await this.#exchange(partner);
      this.#failure = null;
      return Math.max(0, intervalMs - (this.#clock.now() - startedAt));
    } catch (error) {
      this.close();
      this.#failure = { since: this.#failure?.since ?? startedAt, reason: errorMessage(error) };
      return copyIntervalMs;
    }
  }

  close(): void {
    this.#connection?.channel.close();
    this.#connection = null;
  }

  /** Returns why this node's logs have no complete copy, or null. */
  findProblem(): string | null {
    const { needsCopy, partner } = this.#options.assignment();
    if (!needsCopy) return null;
    if (partner === null) {
      return 'no other node can hold them; add a node, or change "shoal swarm update --log-partners"';
    }
    if (this.#failure !== null && this.#clock.now() - this.#failure.since >= warnAfterMs) {
      return `sending them to ${partner.name} fails: ${this.#failure.reason}`;
    }
    if (this.#clock.now() >= this.#pausedUntil) return null;
    return `${partner.name} lacks the space; raise "shoal swarm update --log-space"`;
  }

  async #exchange(partner: Partner): Promise<number> {
    this.#connection ??= {
      partner,
      channel: new FrameChannel(await this.#options.connect(partner)),
      progress: new WeakMap(),
    };
    const { channel } = this.#connection;
    const pending = await this.#listPending(this.#connection);
    const sent: (PendingFile & { readonly piece: CopyPiece; readonly data: Buffer })[] = [];
    let bytes = 0;
    for (const file of pending.slice(0, copyRoundFilesMax)) {
      const read = await readPiece(file, copyRoundBytesMax - bytes);
      if (read !== null) sent.push({ ...file, ...read });
      bytes += read?.data.length ?? 0;
    }
    const pieces = sent.map(({ piece }) => piece);
    await channel.send({ pieces }, Buffer.concat(sent.map(({ data }) => data)));
    const { heldBytes } = (await channel.receive<CopyReply>(replyMsMax)).message;
    for (const [index, { progress }] of sent.entries()) {
      const held = heldBytes[index] ?? 0;
      if (held < (progress.heldBytes ?? 0) && ++progress.removals > 1) {
        this.#pausedUntil = progress.pausedUntil = this.#clock.now() + evictedPauseMs;
      }
      progress.heldBytes = held;
    }
    const hasMore =
      sent.length === copyRoundFilesMax ||
      sent.some(({ segment, progress }) => (progress.heldBytes ?? 0) < segment.bytes);
    return hasMore ? Math.max(10, (1000 * bytes) / copyBytesPerSecondMax) : copyIntervalMs;
  }

  /** Running tasks come first, and the quiet ones before those that write much. */
  async #listPending(connection: Connection): Promise<readonly PendingFile[]> {
    const { archive, nodeId, getExpiryMs } = this.#options;
    const [ownId, now] = [nodeId(), this.#clock.now()];
    const expiredBeforeMs = getExpiryMs();
    const pending: PendingFile[] = [];
    for (const { stored } of await archive.list((task) => task.nodeId === ownId)) {
      if (stored === null) continue;
      const before = connection.progress.get(stored);
      const files = new Map<string, Progress>();
      connection.progress.set(stored, files);
      for (const segment of stored.segments) {
        const progress = before?.get(segment.name) ?? {
          heldBytes: null,
          removals: 0,
          pausedUntil: 0,
        };
        files.set(segment.name, progress);
        const isDue = segment.modifiedMs >= expiredBeforeMs && progress.pausedUntil <= now;
        if (isDue && (progress.heldBytes ?? 0) < segment.bytes) {
          pending.push({ stored, segment, progress });
        }
      }
    }
    const missing = ({ segment, progress }: PendingFile) =>
      segment.bytes - (progress.heldBytes ?? 0);
    const rank = ({ segment }: PendingFile) => Number(segment.isArchived);
    return pending.sort((a, b) => rank(a) - rank(b) || missing(a) - missing(b));
  }
}

/** Returns null if the file has been compressed or removed since it was listed. */
async function readPiece({ stored, segment, progress }: PendingFile, bytesMax: number) {
  const { name, bytes: fileBytes, modifiedMs } = segment;
  const offset = progress.heldBytes ?? 0;
  let data = Buffer.alloc(progress.heldBytes === null ? 0 : Math.min(bytesMax, fileBytes - offset));
  if (data.length > 0) {
    const file = await open(stored.path(name), "r").catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return null;
      throw error;
    });
    const read = await file?.read(data, 0, data.length, offset).finally(() => file.close());
    if (!read?.bytesRead) return null;
    data = data.subarray(0, read.bytesRead);
  }
  const piece = { task: stored.task, name, offset, length: data.length, fileBytes, modifiedMs };
  return { piece, data };
}
