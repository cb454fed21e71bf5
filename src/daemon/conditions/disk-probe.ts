/** Tests whether the data root accepts a small synchronous write, and how long that takes. */
import { constants, open } from "node:fs/promises";
import { join } from "node:path";
import { type Clock, policyClock } from "../../lib/clock.ts";
import { type ProbeResult, slowWriteMs, verySlowWriteMs } from "./assess.ts";

const intervalMs = 10_000;
/** One slow write is normal while an image is unpacked. */
const durationsKept = 3;
/** A disk counts as slow for this long after a slow write, because its speed varies with its queue. */
const slowHoldMs = 60_000;
const block = new Uint8Array(512);

export class DiskProbe {
  readonly #write: () => Promise<void>;
  readonly #clock: Clock;
  #durationsMs: number[] = Array.from({ length: durationsKept }, () => 0);
  #errorCode: string | null = null;
  #running: Promise<void> | null = null;
  /** The duration of the latest slow write, while the disk counts as slow. */
  #slow: { readonly durationMs: number; readonly until: number } | null = null;
  #pendingMs = 0;
  #nextAt = 0;

  /** `clock` must be monotonic. */
  constructor(dataRoot: string, clock: Clock, write: (path: string) => Promise<void> = writeBlock) {
    this.#write = () => write(join(dataRoot, "disk-probe"));
    this.#clock = clock;
  }

  get result(): ProbeResult {
    const durationMs = this.#slow?.durationMs ?? 0;
    return { errorCode: this.#errorCode, durationMs, pendingMs: this.#pendingMs };
  }

  /** Ticks are counted instead of time, so that a host that was suspended does not blame its disk. */
  tick(tickMs: number): void {
    if (this.#running !== null) this.#pendingMs += tickMs;
    else if (policyClock(this.#clock).now() >= this.#nextAt) void this.run();
  }

  /** At most one write is in progress, so a hung disk holds only one thread. It never rejects. */
  run(): Promise<void> {
    this.#running ??= this.#measure();
    return this.#running;
  }

  async #measure(): Promise<void> {
    const startedAt = this.#clock.now();
    this.#errorCode = await this.#write().then(
      () => null,
      (error: NodeJS.ErrnoException) => error.code ?? "unknown",
    );
    const durationMs = this.#clock.now() - startedAt;
    this.#durationsMs = [...this.#durationsMs.slice(1), durationMs];
    const now = this.#clock.now();
    if (this.#slow !== null && now >= this.#slow.until) this.#slow = null;
    const isRepeated = this.#slow !== null || Math.min(...this.#durationsMs) >= slowWriteMs;
    if (this.#pendingMs >= verySlowWriteMs || (isRepeated && durationMs >= slowWriteMs)) {
      this.#slow = { durationMs, until: now + slowHoldMs };
    }
    const isSuspicious = this.#errorCode !== null || durationMs >= slowWriteMs;
    this.#nextAt = isSuspicious ? 0 : policyClock(this.#clock).now() + intervalMs;
    this.#pendingMs = 0;
    this.#running = null;
  }
}

/** The block is overwritten in place, which needs no free space. */
async function writeBlock(path: string): Promise<void> {
  const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_NOFOLLOW;
  const file = await open(path, flags, 0o600);
  try {
    await file.write(block, 0, block.length, 0);
    await file.sync();
  } finally {
    await file.close();
  }
}
