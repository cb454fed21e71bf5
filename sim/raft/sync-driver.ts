/**
 * A synchronous Raft driver, as used by earlier versions. It saves each Ready before sending its
 * replies and applying it.
 */
import type { InstantMs } from "../../src/lib/clock.ts";
import { errorMessage } from "../../src/lib/errors.ts";
import type { RaftDriver, RaftDriverOptions } from "../../src/manager/raft-driver.ts";
import type { Ready, Snapshot } from "../../src/raft/types.ts";

/** `options.core` must be created with `asyncStorageWrites: false`. */
export class SyncDriver implements RaftDriver {
  readonly #options: RaftDriverOptions;
  readonly #subscriptions: (() => void)[] = [];
  #running = false;
  #isWakeScheduled = false;
  #busy = false;
  #compacting = false;
  #applied: number;
  /** True if the last Ready showed a follower without a known leader. */
  #isLeaderless = true;
  #reads: Ready["reads"][number][] = [];

  constructor(options: RaftDriverOptions) {
    this.#options = options;
    this.#applied = options.core.status().applied;
  }

  get applied(): number {
    return this.#applied;
  }

  get running(): boolean {
    return this.#running;
  }

  get compacting(): boolean {
    return this.#compacting;
  }

  start(): void {
    const { core, transport, clock } = this.#options;
    this.#running = true;
    const runAndWake = (work: () => void): void => {
      this.#runOrFail(work);
      this.wake();
    };
    this.#subscriptions.push(
      transport.onMessage((message) => runAndWake(() => core.step(message))),
      transport.onClosed((peer) => runAndWake(() => core.peerUnreachable(peer))),
      transport.onSnapshotSent((peer, ok) => runAndWake(() => core.snapshotSent(peer, ok))),
    );
    this.#tick(clock.now());
  }

  async stop(): Promise<void> {
    this.#halt();
  }

  wake(): void {
    if (this.#isWakeScheduled || !this.#running) return;
    this.#isWakeScheduled = true;
    this.#options.endOfTurn(() => {
      this.#isWakeScheduled = false;
      this.#runOrFail(() => this.#processNextReady());
    });
  }

  fail(error: unknown): void {
    if (!this.#running) return;
    this.#halt();
    this.#options.onFatal(error instanceof Error ? error : new Error(errorMessage(error)));
  }

  async compact(snapshot: Snapshot, keepFrom: number): Promise<boolean> {
    // This version can only compact between two Ready batches.
    if (this.#busy) return false;
    this.#busy = true;
    this.#compacting = true;
    try {
      await this.#options.storage.compact(snapshot, keepFrom);
      if (this.#running) this.#runOrFail(() => this.#options.core.compact(snapshot, keepFrom));
      return true;
    } catch (error) {
      if ((error as { readonly code?: unknown } | null)?.code !== "unavailable") this.fail(error);
      return false;
    } finally {
      this.#busy = false;
      this.#compacting = false;
      this.wake();
    }
  }

  #runOrFail(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.fail(error);
    }
  }

  #halt(): void {
    this.#running = false;
    for (const unsubscribe of this.#subscriptions.splice(0)) unsubscribe();
  }

  #tick(due: InstantMs): void {
    if (!this.#running) return;
    const { core, clock, tickMs } = this.#options;
    this.#runOrFail(() => {
      core.tick();
      if (this.#isLeaderless) this.#campaignIfSoleVoter();
    });
    if (core.hasReady()) this.wake();
    const now = clock.now();
    const next = (now - due < tickMs ? due + tickMs : now + tickMs) as InstantMs;
    clock.wakeAt(next, () => this.#tick(next));
  }

  #campaignIfSoleVoter(): void {
    const { core } = this.#options;
    const { role, leader, id, membership } = core.status();
    const { voters, outgoing } = membership;
    const isSoleVoter = voters.length === 1 && voters[0] === id && outgoing.length === 0;
    if (role === "follower" && leader === null && isSoleVoter) core.campaign();
  }

  #processNextReady(): void {
    if (!this.#running || this.#busy) return;
    const { core } = this.#options;
    if (core.hasReady()) this.#processReady(core.ready());
    else this.#endTurn();
  }

  #processReady(ready: Ready): void {
    const { transport, storage } = this.#options;
    this.#busy = true;
    this.#isLeaderless = ready.role === "follower" && ready.leader === null;
    transport.send(ready.messages);
    if (ready.hardState === null && ready.entries.length === 0 && ready.snapshot === null) {
      this.#finishReady(ready);
      return;
    }
    storage.save(ready).then(
      () => {
        if (this.#running) this.#runOrFail(() => this.#finishReady(ready));
      },
      (error: unknown) => this.fail(error),
    );
  }

  #finishReady(ready: Ready): void {
    const { core, machine, transport } = this.#options;
    if (ready.snapshot !== null) {
      this.#applied = ready.snapshot.index;
      machine.install(ready.snapshot);
    }
    transport.send(ready.messagesAfterAppend);
    if (ready.committed.length > 0) {
      this.#applied += ready.committed.length;
      machine.apply(ready.committed);
    }
    core.advance();
    this.#reads.push(...ready.reads);
    this.#busy = false;
    this.#endTurn();
    if (core.hasReady()) this.wake();
  }

  #endTurn(): void {
    const { machine } = this.#options;
    const completedReads = this.#reads.filter(({ index }) => index <= this.#applied);
    if (completedReads.length > 0) {
      this.#reads = this.#reads.filter(({ index }) => index > this.#applied);
      machine.reads(completedReads.map(({ readId }) => readId));
    }
    machine.onTurnEnd();
  }
}
