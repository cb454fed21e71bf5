/**
 * Decides whether this node's wall clock is trusted. It is not after a jump, or while it differs
 * from the other nodes. The doubt is stored, so that it outlasts a restart and a reboot.
 */
import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import type { Clock } from "../../lib/clock.ts";
import { CoalescedJob } from "../../lib/coalesced-job.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { type ClockDoubt, clockErrorMsMax, describeClockDoubt } from "../../model/clock-doubt.ts";

/** A new time that the other nodes share is trusted when it has lasted this long. */
const confirmedWaitMs = 60_000;
/**
 * @limit Services and the swarm: Wait after a jump of a clock that no other node confirms, in
 * milliseconds. Then the new time is trusted.
 */
const unconfirmedWaitMs = 86_400_000;
const saveIntervalMs = 300_000;
/** Nothing measures the time for which a host is off. A longer gap counts as a jump. */
const rebootMsMax = 900_000;

interface Reading {
  readonly bootId: string;
  readonly wallMs: number;
  readonly uptimeMs: number;
}
interface Jump {
  /** How far the clock is ahead of the last trusted time. */
  readonly offsetMs: number;
  /** For how long the clock has neither jumped nor differed from the other nodes. */
  readonly steadyMs: number;
}
interface ClockRecord extends Reading {
  readonly jump: Jump | null;
}

export interface NodeClockOptions {
  /** The file of the record. */
  readonly path: string;
  readonly bootId: string;
  /** Returns the time since the boot, which does not change when the wall clock is set. */
  readonly readUptimeMs: () => number;
  readonly clock: Pick<Clock, "now">;
  readonly log: Log;
}

export class NodeClock {
  readonly #options: NodeClockOptions;
  readonly #saving = new CoalescedJob(() => this.#save());
  #record: ClockRecord;
  #savedAtMs = Number.NEGATIVE_INFINITY;
  #swarmOffsetMs = 0;
  #isConfirmed = false;

  private constructor(options: NodeClockOptions, saved: ClockRecord | null) {
    this.#options = options;
    this.#record = saved ?? { ...this.#read(), jump: null };
  }

  /** A node without a record trusts its clock. */
  static async open(options: NodeClockOptions): Promise<NodeClock> {
    const saved = await readChecked(options.path).catch((error: unknown) => {
      options.log.warn({ error: errorMessage(error) }, "reading the last known time failed");
      return null;
    });
    const clock = new NodeClock(options, saved as ClockRecord | null);
    clock.update();
    return clock;
  }

  /** Returns null if the clock is trusted. */
  findDoubt(): ClockDoubt | null {
    this.update();
    if (this.#isDisputed()) return { kind: "offset", offsetMs: this.#swarmOffsetMs };
    const { jump } = this.#record;
    return jump && { kind: "jump", offsetMs: jump.offsetMs };
  }

  /** Receives the leader's measurement. `confirmedTimeMs` is the time of a majority of the nodes. */
  noteSwarmTime(offsetMs: number, confirmedTimeMs?: number): void {
    this.update();
    this.#swarmOffsetMs = offsetMs;
    // The clock may have jumped since the leader measured it.
    this.#isConfirmed =
      confirmedTimeMs !== undefined &&
      Math.abs(this.#record.wallMs - confirmedTimeMs) <= clockErrorMsMax;
    this.update();
  }

  /** Reads the clock. It must be called every few seconds. */
  update(): void {
    const [before, reading] = [this.#record, this.#read()];
    const { elapsedMs, jumpMs } = compareReadings(before, reading);
    if (jumpMs !== 0) this.#isConfirmed = false;
    const jump = this.#followJump(before.jump, elapsedMs, jumpMs);
    this.#record = { ...reading, jump };
    const hasChanged = jump?.offsetMs !== before.jump?.offsetMs;
    if (hasChanged) this.#logChange(jump);
    if (!hasChanged && reading.uptimeMs - this.#savedAtMs < saveIntervalMs) return;
    this.#savedAtMs = reading.uptimeMs;
    void this.#saving.run();
  }

  /** Resolves when the record is stored, or that has failed. */
  flush(): Promise<void> {
    return this.#saving.idle();
  }

  #followJump(jump: Jump | null, elapsedMs: number, jumpMs: number): Jump | null {
    if (jumpMs !== 0) {
      const offsetMs = (jump?.offsetMs ?? 0) + jumpMs;
      return Math.abs(offsetMs) > clockErrorMsMax ? { offsetMs, steadyMs: 0 } : null;
    }
    if (this.#isDisputed()) return { offsetMs: jump?.offsetMs ?? this.#swarmOffsetMs, steadyMs: 0 };
    if (jump === null) return null;
    const steadyMs = jump.steadyMs + elapsedMs;
    const waitMs = this.#isConfirmed ? confirmedWaitMs : unconfirmedWaitMs;
    return steadyMs < waitMs ? { ...jump, steadyMs } : null;
  }

  #isDisputed(): boolean {
    return Math.abs(this.#swarmOffsetMs) > clockErrorMsMax;
  }

  #read(): Reading {
    const { bootId, clock, readUptimeMs } = this.#options;
    return { bootId, wallMs: clock.now(), uptimeMs: readUptimeMs() };
  }

  #logChange(jump: Jump | null): void {
    const { log } = this.#options;
    if (jump === null) log.info({}, "the clock has no unconfirmed jump any more");
    else log.warn({}, `the clock ${describeClockDoubt({ kind: "jump", ...jump })}`);
  }

  async #save(): Promise<void> {
    const { path, log } = this.#options;
    // With an older record, the next start finds the same jump again.
    await writeChecked(path, this.#record).catch((error: unknown) =>
      log.warn({ error: errorMessage(error) }, "saving the last known time failed"),
    );
  }
}

/** Returns the time that has certainly passed, and the jump of the wall clock or 0. */
function compareReadings(before: Reading, now: Reading): { elapsedMs: number; jumpMs: number } {
  const isSameBoot = before.bootId === now.bootId && now.uptimeMs >= before.uptimeMs;
  const elapsedMs = isSameBoot ? now.uptimeMs - before.uptimeMs : 0;
  const gapMs = now.wallMs - before.wallMs - elapsedMs;
  const isJump = gapMs < -clockErrorMsMax || gapMs > (isSameBoot ? clockErrorMsMax : rebootMsMax);
  return { elapsedMs, jumpMs: isJump ? Math.round(gapMs) : 0 };
}
