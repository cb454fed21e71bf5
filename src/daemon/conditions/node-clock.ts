/**
 * Decides whether this node's wall clock is trusted. It is not after a jump, or while it differs
 * from the other nodes. The doubt is stored, so that it outlasts a restart and a reboot.
 */
import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import { after, type Clock, type ClockDoubt, monotonic } from "../../lib/clock.ts";
import { CoalescedJob } from "../../lib/coalesced-job.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";

import { clockErrorMsMax, describeClockDoubt } from "../../model/clock-doubt.ts";

/** A new time that the other nodes share is trusted when it has lasted this long. */
const confirmedWaitMs = 60_000;
/**
 * @limit Services and the swarm: Wait after a jump of a clock that no other node confirms, in
 * milliseconds. Then the new time is trusted.
 */
const unconfirmedWaitMs = 86_400_000;
/** The leader repeats a large offset every 15 seconds. Without that, the offset is forgotten. */
const disputeMs = 45_000;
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
  /** True if only the leader's measurement shows it, and this node has seen no jump. */
  readonly isReported?: boolean;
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
  readonly clock: Clock;
  readonly log: Log;
}

export class NodeClock {
  /** The host's clock, which also tells whether it is trusted, and offers a corrected time. */
  readonly clock: Clock;
  readonly #options: NodeClockOptions;
  readonly #saving = new CoalescedJob(() => this.#save());
  #record: ClockRecord;
  #savedAtMs = Number.NEGATIVE_INFINITY;
  /** How far the clock is ahead of the other nodes, and the uptime at which that was learned. */
  #swarm = { offsetMs: 0, atMs: 0 };
  #isConfirmed = false;
  /** The wall clock minus the monotonic clock at the last update. */
  #skewMs = 0;

  private constructor(options: NodeClockOptions, saved: ClockRecord | null) {
    this.#options = options;
    this.#record = saved ?? { ...this.#read(), jump: null };
    const host = options.clock;
    const corrected: Clock = {
      now: () => after(host.now(), -this.#getCorrectionMs()),
      wakeAt: (at, callback) => host.wakeAt(after(at, this.#getCorrectionMs()), callback),
      monotonic: monotonic(host),
      findDoubt: () => {
        const [doubt, offsetMs] = [this.findDoubt(), this.#getCorrectionMs()];
        return offsetMs === 0 ? doubt : { kind: "jump", offsetMs };
      },
      uncorrected: host,
    };
    this.clock = { ...host, findDoubt: () => this.findDoubt(), corrected };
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
    if (this.#isDisputed()) return { kind: "offset", offsetMs: this.#swarm.offsetMs };
    const { jump } = this.#record;
    return jump && { kind: "jump", offsetMs: jump.offsetMs };
  }

  /** Receives the leader's measurement. `confirmedTimeMs` is the time of a majority of the nodes. */
  noteSwarmTime(offsetMs: number, confirmedTimeMs?: number): void {
    this.update();
    const { wallMs, uptimeMs } = this.#record;
    // The clock may have jumped since the leader measured it.
    const currentMs = confirmedTimeMs === undefined ? offsetMs : wallMs - confirmedTimeMs;
    this.#swarm = { offsetMs: currentMs, atMs: uptimeMs };
    this.#isConfirmed = confirmedTimeMs !== undefined && !this.#isDisputed();
    this.update();
  }

  /** Reads the clock. It must be called every few seconds. */
  update(): void {
    const [before, reading] = [this.#record, this.#read()];
    const { elapsedMs, jumpMs } = compareReadings(before, reading);
    this.#skewMs = this.#readSkewMs();
    if (reading.uptimeMs - this.#swarm.atMs > disputeMs && this.#isDisputed()) {
      this.#swarm = { offsetMs: 0, atMs: reading.uptimeMs };
    }
    // Until the leader says otherwise, the other nodes have not jumped.
    if (jumpMs !== 0 && (this.#isConfirmed || this.#isDisputed())) {
      this.#swarm = { offsetMs: this.#swarm.offsetMs + jumpMs, atMs: reading.uptimeMs };
      this.#isConfirmed = false;
    }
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
      return Math.abs(offsetMs) > clockErrorMsMax ? { ...jump, offsetMs, steadyMs: 0 } : null;
    }
    if (this.#isDisputed()) {
      return { ...(jump ?? { offsetMs: this.#swarm.offsetMs, isReported: true }), steadyMs: 0 };
    }
    if (jump === null) return null;
    const steadyMs = jump.steadyMs + elapsedMs;
    const waitMs = this.#isConfirmed ? confirmedWaitMs : unconfirmedWaitMs;
    return steadyMs < waitMs ? { ...jump, steadyMs } : null;
  }

  /**
   * Returns the jump that this node has seen, while the other nodes still have the time from before
   * it. They can therefore keep a manager on its own earlier time, but cannot give it another.
   */
  #getCorrectionMs(): number {
    if (Math.abs(this.#readSkewMs() - this.#skewMs) > clockErrorMsMax) this.update();
    const { jump } = this.#record;
    if (jump === null || jump.isReported === true || !this.#isDisputed()) return 0;
    return Math.abs(jump.offsetMs - this.#swarm.offsetMs) <= clockErrorMsMax ? jump.offsetMs : 0;
  }

  #readSkewMs(): number {
    const { clock } = this.#options;
    return clock.now() - monotonic(clock).now();
  }

  #isDisputed(): boolean {
    return Math.abs(this.#swarm.offsetMs) > clockErrorMsMax;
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
