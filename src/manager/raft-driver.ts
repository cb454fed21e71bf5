/**
 * Executes the work that a Raft core requests, for any state machine. A synchronous function, the
 * pump, processes that work at the end of each event loop iteration (a "turn"). Saves run
 * asynchronously. Neither a slow disk nor a long apply delays heartbeats.
 */
import { assert } from "../lib/assert.ts";
import { after, type Clock, type InstantMs } from "../lib/clock.ts";
import { errorMessage, ShoalError } from "../lib/errors.ts";
import { mergeChanges, type SaveChange } from "../raft/save-change.ts";
import type {
  Entry,
  HardState,
  Message,
  PeerId,
  RaftCore,
  Ready,
  Role,
  Snapshot,
  Storage,
  StorageAck,
  Transport,
} from "../raft/types.ts";
import { CommitNotices } from "./commit-notices.ts";
import {
  appliesPerTurnBytesMax,
  appliesPerTurnMax,
  deferAppendsMs,
  deferredCommitTimeoutMs,
  savesBytesMax,
  savesInFlightMax,
} from "./limits.ts";
import type { DiskMonitor } from "./raft-disk/monitor.ts";
import type { LeaderWatch } from "./raft-leader-watch.ts";
import { RaftTicker } from "./raft-ticker.ts";
import type { RaftTiming } from "./raft-timing.ts";

/**
 * The replicated state machine. Its methods are called synchronously from the pump and may call
 * wake().
 */
export interface RaftStateMachine {
  /**
   * Applies entries of every kind, in order and exactly once. Many entries are split into slices,
   * one per turn.
   */
  apply(entries: readonly Entry[]): void;
  /**
   * Replaces the whole state with a durable snapshot from the leader. The entries that it covers
   * are not applied afterward.
   */
  install(snapshot: Snapshot): void;
  /**
   * Does the slow part of `install` while the snapshot is being saved. Returns null if there is
   * nothing to wait for.
   */
  prepare?(snapshot: Snapshot): Promise<void> | null;
  /** Reports that these reads can now be answered from the current state. */
  reads(readIds: readonly number[]): void;
  /**
   * Called when the pump has finished its turn. The role, leader, membership and applied index may
   * have changed.
   */
  onTurnEnd(): void;
}
export interface RaftDriverOptions {
  /**
   * The core, which must use asyncStorageWrites. Code that calls it directly, such as propose or
   * readIndex, must call wake() afterward.
   */
  readonly core: RaftCore;
  readonly storage: Storage;
  readonly transport: Transport;
  readonly clock: Clock;
  readonly tickMs: number;
  /** If absent, the election timeout does not adapt, and the driver wakes for every tick. */
  readonly timing?: RaftTiming;
  readonly leaderWatch?: LeaderWatch | undefined;
  /** Called with the sender of each message. */
  readonly onContact?: (peer: PeerId) => void;
  readonly diskMonitor?: Pick<DiskMonitor, "noteTick" | "noteSave" | "isHealthy">;
  readonly machine: RaftStateMachine;
  /**
   * Runs `work` after all input of the current turn has been handled, in the order of the calls.
   * Production code uses setImmediate, which runs after all sockets were read.
   */
  readonly endOfTurn: (work: () => void) => void;
  /**
   * Called once if storage fails or an exception is thrown. Nothing is sent or applied afterward.
   */
  readonly onFatal: (error: Error) => void;
}
export interface RaftDriver {
  /** Starts ticking and receiving messages. Call it only once. */
  start(): void;
  /**
   * Stops ticking, receiving and sending. Resolves when no save or compaction is in flight. The
   * storage stays open.
   */
  stop(): Promise<void>;
  /**
   * Schedules the pump for the end of this turn. Call it after using the core. Repeated calls are
   * cheap.
   */
  wake(): void;
  /**
   * Saves a snapshot of the applied state and discards the entries before `keepFrom`. Resolves to
   * false if it fails, for example because the disk is full. Only one compaction may run at a time.
   */
  compact(snapshot: Snapshot, keepFrom: number): Promise<boolean>;
  /** Stops the driver as after a failed save, for a storage failure that was detected elsewhere. */
  fail(error: unknown): void;
  /** The index of the last entry that was applied to the state machine. */
  readonly applied: number;
  readonly running: boolean;
  readonly compacting: boolean;
}

/** The work of one Ready that waits until its save and all earlier saves are durable. */
interface PendingAck {
  readonly token: StorageAck;
  readonly snapshot: Snapshot | null;
  readonly messages: readonly Message[];
}
/** One call of Storage.save(), which covers one or more Readys. */
interface Save {
  change: SaveChange | null;
  bytes: number;
  durable: boolean;
  readonly pendingAcks: PendingAck[];
}

/** Creates a driver for `options.core`. It does nothing until start() is called. */
export function createRaftDriver(options: RaftDriverOptions): RaftDriver {
  return new CoreDriver(options);
}

class CoreDriver implements RaftDriver {
  readonly #options: RaftDriverOptions;
  readonly #core: RaftCore;
  readonly #storage: Storage;
  readonly #transport: Transport;
  readonly #clock: Clock;
  readonly #tickMs: number;
  readonly #machine: RaftStateMachine;
  readonly #notices: CommitNotices;
  readonly #ticker: RaftTicker;
  #running = false;
  #isPumpScheduled = false;
  #pumping = false;
  #compacting = false;
  #applied: number;
  /** The saves in flight, oldest first. */
  readonly #savesInFlight: Save[] = [];
  /**
   * The next save, which batches all Readys that arrive while `savesInFlightMax` saves are in
   * flight.
   */
  #batchedSave: Save | null = null;
  #savingBytes = 0;
  /** A hard state in which only the commit index changed. It is written with the next save. */
  #unsavedHardState: HardState | null = null;
  /** The committed entries to apply. The first `#applyOffset` of them are already applied. */
  #entriesToApply: Entry[] = [];
  #applyOffset = 0;
  /** True if a slice of entries was applied in this turn. */
  #appliedThisTurn = false;
  /** True if a snapshot was installed since the state machine's last `onTurnEnd` call. */
  #snapshotInstalled = false;
  /** Confirmed reads whose index is not applied yet. */
  #reads: Ready["reads"][number][] = [];
  /** The role and the leader in the last Ready. */
  #role: Role = "follower";
  #leader: PeerId | null = null;
  /**
   * While the core defers entries: when deferring began, the last deferred index, and when that
   * entry was deferred.
   */
  #deferred: { readonly sinceMs: InstantMs; through: number; newestMs: InstantMs } | null = null;
  #cancelDeferred: (() => void) | null = null;
  readonly #idleWaiters: (() => void)[] = [];
  readonly #subscriptions: (() => void)[] = [];

  constructor(options: RaftDriverOptions) {
    this.#options = options;
    this.#core = options.core;
    this.#storage = options.storage;
    this.#transport = options.transport;
    this.#clock = options.clock;
    this.#tickMs = options.tickMs;
    this.#machine = options.machine;
    this.#notices = new CommitNotices(options.transport, options.clock);
    this.#ticker = new RaftTicker({
      ...options,
      isQuiet: () => this.#isQuiet(),
      onTicks: (count, wasQuiet) => this.#tick(count, wasQuiet),
    });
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
    assert(!this.#running, "a Raft driver is started once");
    this.#running = true;
    this.#subscriptions.push(
      this.#transport.onMessage((message) => {
        this.#runOrFail(() => {
          this.#options.timing?.noteMessage(message);
          this.#options.onContact?.(message.from);
          this.#core.step(message);
          // Most acknowledgements produce no work, so the pump is woken only if there is a Ready.
          if (!this.#isPumpScheduled && this.#core.hasReady()) this.wake();
        });
      }),
      this.#transport.onClosed((peer) => this.#losePeer(peer)),
      this.#transport.onSnapshotSent((peer, ok) => {
        this.#runOrFail(() => this.#core.snapshotSent(peer, ok));
        this.wake();
      }),
    );
    this.#ticker.start();
  }

  async stop(): Promise<void> {
    if (this.#running && this.#unsavedHardState !== null && this.#batchedSave === null) {
      const change = { hardState: this.#unsavedHardState, entries: [], snapshot: null };
      this.#startSave({ change, bytes: 0, durable: false, pendingAcks: [] });
    }
    this.#halt();
    this.#batchedSave = null;
    if (this.#savesInFlight.length > 0 || this.#compacting) {
      await new Promise<void>((resolve) => {
        this.#idleWaiters.push(resolve);
      });
    }
  }

  async compact(snapshot: Snapshot, keepFrom: number): Promise<boolean> {
    assert(!this.#compacting, "no other compaction is running");
    assert(snapshot.index <= this.#applied, "a snapshot contains only applied entries");
    this.#compacting = true;
    try {
      await this.#storage.compact(snapshot, keepFrom);
      if (this.#running) this.#runOrFail(() => this.#core.compact(snapshot, keepFrom));
      return true;
    } catch (error) {
      // A full disk is recoverable. Any other log failure is fatal.
      if (!(error instanceof ShoalError && error.code === "unavailable")) this.fail(error);
      return false;
    } finally {
      this.#compacting = false;
      this.#notifyIdle();
    }
  }

  #tick(count: number, wasQuiet: boolean): void {
    if (!this.#running) return;
    const { diskMonitor, timing, leaderWatch } = this.#options;
    this.#runOrFail(() => {
      // A save ends a quiet interval, so one that is in flight began within the last tick.
      for (let tick = 1; tick <= count; tick += 1)
        diskMonitor?.noteTick(tick === count && this.#savesInFlight.length > 0);
      // Ticks from before the leader's last message do not count, nor does its longer pause.
      const silentTicks = Math.max(0, Math.floor((timing?.silentMs ?? 0) / this.#tickMs) - 1);
      const passed = wasQuiet && this.#role !== "leader" ? Math.min(count, silentTicks) : count;
      const counted = timing?.countTicks(passed) ?? passed;
      if (counted === 0) this.#core.tickHeartbeat();
      else this.#core.tick(counted);
      if (this.#role === "follower" && this.#leader === null) this.#campaignIfOnlyVoter();
      leaderWatch?.check((leader) => this.#losePeer(leader));
      // Most ticks produce no work, so the pump is woken only if there is a Ready.
      if (this.#core.hasReady()) this.wake();
    });
  }

  #isQuiet(): boolean {
    const { timing, diskMonitor } = this.#options;
    if (timing === undefined || this.#leader === null || this.#savesInFlight.length > 0)
      return false;
    return diskMonitor?.isHealthy !== false && (this.#role === "leader" || timing.isOnTime);
  }

  #losePeer(peer: PeerId): void {
    if (!this.#running) return;
    this.#runOrFail(() => this.#core.peerUnreachable(peer));
    this.wake();
  }

  /**
   * Campaigns immediately if this peer is the only voter, because no other peer can become the
   * leader.
   */
  #campaignIfOnlyVoter(): void {
    const { role, id, membership } = this.#core.status();
    const isOnlyVoter = membership.voters.length === 1 && membership.voters[0] === id;
    if (role === "follower" && isOnlyVoter && membership.outgoing.length === 0)
      this.#core.campaign();
  }

  readonly wake = (): void => {
    if (this.#isPumpScheduled || !this.#running) return;
    this.#isPumpScheduled = true;
    this.#options.endOfTurn(this.#pump);
  };

  /**
   * Processes the core's Readys, once per turn. It is an arrow function because it is passed to
   * endOfTurn().
   */
  readonly #pump = (): void => {
    this.#isPumpScheduled = false;
    if (!this.#running || this.#pumping) return;
    this.#pumping = true;
    this.#runOrFail(() => {
      this.#appliedThisTurn = false;
      let isMachineUpdated = false;
      while (this.#running && this.#canProcessReady())
        isMachineUpdated = this.#processReady(this.#core.ready());
      if (!this.#running) return;
      if (!isMachineUpdated) this.#updateMachine();
      this.#scheduleDeferred();
      if (this.#applyOffset < this.#entriesToApply.length || this.#canProcessReady()) this.wake();
    });
    this.#pumping = false;
  };

  /**
   * Applies backpressure by taking no Ready while too many bytes are being saved. A leader whose
   * disk hangs is soon replaced.
   */
  #canProcessReady(): boolean {
    return this.#savingBytes < savesBytesMax && this.#core.hasReady();
  }

  /**
   * Runs `work`. An exception from the core or the state machine is a bug, so the driver stops
   * before it sends anything else.
   */
  #runOrFail(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.fail(error);
    }
  }

  /**
   * Executes one Ready or queues its parts. Returns true if the state machine has already been
   * updated for it.
   */
  #processReady(ready: Ready): boolean {
    if (ready.leader !== this.#leader) this.#ticker.restart();
    this.#role = ready.role;
    this.#leader = ready.leader;
    for (const read of ready.reads) this.#reads.push(read);
    // Send new entries first, so that peers can save them in parallel. If there are only committed
    // entries, answer the proposer first and then send the commit index.
    const appliesFirst = ready.entries.length === 0 && ready.committed.length > 0;
    if (!appliesFirst) this.#notices.send(ready.messages);
    if (!ready.mustSync) this.#unsavedHardState = ready.hardState ?? this.#unsavedHardState;
    if (ready.mustSync || ready.save !== null) this.#save(ready);
    if (!this.#running) return true;
    if (ready.committed.length > 0) {
      if (this.#applyOffset === this.#entriesToApply.length) {
        this.#entriesToApply = [...ready.committed];
        this.#applyOffset = 0;
      } else for (const entry of ready.committed) this.#entriesToApply.push(entry);
    }
    if (!appliesFirst) return false;
    this.#updateMachine();
    this.#notices.send(ready.messages);
    return true;
  }

  /** Sets a timer for the entries that the core defers. */
  #scheduleDeferred(): void {
    const lastDeferredIndex = this.#core.deferredThrough();
    if (lastDeferredIndex === null) this.#deferred = null;
    else if (this.#deferred === null || this.#deferred.through < lastDeferredIndex) {
      const now = this.#clock.now();
      this.#deferred = {
        sinceMs: this.#deferred?.sinceMs ?? now,
        through: lastDeferredIndex,
        newestMs: now,
      };
      this.#cancelDeferred ??= this.#clock.wakeAt(after(now, deferredCommitTimeoutMs), () =>
        this.#sendDeferred(),
      );
    }
  }

  /**
   * Sends the deferred entries after `deferAppendsMs`, or earlier if the minimal quorum has not
   * committed them in time, because one of its members may be slow or down.
   */
  #sendDeferred(): void {
    this.#cancelDeferred = null;
    if (!this.#running || this.#deferred === null) return;
    const now = this.#clock.now();
    const newestMs = now - this.#deferred.newestMs;
    const isOnTime =
      this.#applied >= this.#deferred.through ||
      (newestMs < deferredCommitTimeoutMs && newestMs >= 0);
    const waitedMs = now - this.#deferred.sinceMs;
    if (isOnTime && waitedMs < deferAppendsMs && waitedMs >= 0) {
      const remainingMs =
        this.#applied >= this.#deferred.through
          ? deferredCommitTimeoutMs
          : Math.max(1, deferredCommitTimeoutMs - newestMs);
      this.#cancelDeferred = this.#clock.wakeAt(after(now, remainingMs), () =>
        this.#sendDeferred(),
      );
      return;
    }
    this.#deferred = null;
    this.#runOrFail(() => {
      this.#core.sendDeferred();
      if (this.#core.hasReady()) this.wake();
    });
  }

  /** Passes one slice of committed entries and the confirmed reads to the state machine. */
  #updateMachine(): void {
    this.#applySlice();
    this.#answerReads();
    this.#snapshotInstalled = false;
    this.#machine.onTurnEnd();
  }

  /** Saves a Ready's changes, or batches them if `savesInFlightMax` saves are already in flight. */
  #save(ready: Ready): void {
    const pendingAck: PendingAck | null =
      ready.save === null
        ? null
        : { token: ready.save, snapshot: ready.snapshot, messages: ready.messagesAfterAppend };
    if (!ready.mustSync) {
      // This Ready has nothing to save, so it only waits for the earlier saves.
      assert(pendingAck !== null, "a Ready without changes has a save token");
      const last = this.#batchedSave ?? this.#savesInFlight.at(-1);
      if (last === undefined) this.#acknowledge(pendingAck);
      else last.pendingAcks.push(pendingAck);
      return;
    }
    const change = {
      hardState: ready.hardState ?? this.#unsavedHardState,
      entries: ready.entries,
      snapshot: ready.snapshot,
    };
    this.#unsavedHardState = null;
    const bytes = saveBytes(change);
    this.#savingBytes += bytes;
    if (this.#batchedSave !== null && this.#batchedSave.change !== null) {
      this.#batchedSave.change = mergeChanges(this.#batchedSave.change, change);
      this.#batchedSave.bytes += bytes;
      if (pendingAck !== null) this.#batchedSave.pendingAcks.push(pendingAck);
      return;
    }
    const save: Save = {
      change,
      bytes,
      durable: false,
      pendingAcks: pendingAck === null ? [] : [pendingAck],
    };
    if (this.#savesInFlight.length >= savesInFlightMax) this.#batchedSave = save;
    else this.#startSave(save);
  }

  #startSave(save: Save): void {
    assert(save.change !== null, "a save is started only once");
    const change = save.change;
    save.change = null;
    const blocksReply =
      this.#savesInFlight.length === 0 &&
      save.pendingAcks.some(({ messages }) => messages.length > 0);
    this.#savesInFlight.push(save);
    this.#ticker.hurry();
    const prepared = change.snapshot === null ? null : this.#machine.prepare?.(change.snapshot);
    if (prepared != null) {
      // The save counts as finished only when the snapshot has also been prepared. Raft treats the
      // wait like a slow disk.
      Promise.all([this.#storage.save(change), prepared]).then(
        () => this.#finishSave(save),
        this.fail,
      );
      return;
    }
    // A follower is idle until it can reply. With a fast disk, it saves synchronously and replies
    // before it applies entries.
    const startedAt = this.#clock.now();
    if (blocksReply && this.#storage.saveNow?.(change) === true) {
      this.#finishSave(save, (this.#clock.now() - startedAt) / this.#tickMs);
      return;
    }
    this.#storage.save(change).then(() => {
      this.#options.timing?.noteSave(startedAt);
      this.#finishSave(save);
    }, this.fail);
  }

  #finishSave(save: Save, blockedTicks = 0): void {
    this.#options.diskMonitor?.noteSave(blockedTicks);
    save.durable = true;
    for (;;) {
      const first = this.#savesInFlight[0];
      if (first === undefined || !first.durable) break;
      this.#savesInFlight.shift();
      this.#savingBytes -= first.bytes;
      assert(this.#savingBytes >= 0, "each save finishes only once");
      if (this.#running) {
        this.#runOrFail(() => {
          for (const pendingAck of first.pendingAcks) this.#acknowledge(pendingAck);
        });
      }
    }
    if (
      this.#running &&
      this.#batchedSave !== null &&
      this.#savesInFlight.length < savesInFlightMax
    ) {
      const next = this.#batchedSave;
      this.#batchedSave = null;
      this.#runOrFail(() => this.#startSave(next));
    }
    // Most saves produce no further work, so the pump is woken only if needed. A running pump
    // checks for itself.
    if (this.#running && !this.#pumping && (this.#snapshotInstalled || this.#core.hasReady()))
      this.wake();
    this.#notifyIdle();
  }

  /** Sends the replies of a save, once it and all earlier saves are durable. */
  #acknowledge({ token, snapshot, messages }: PendingAck): void {
    if (snapshot !== null) this.#install(snapshot);
    if (messages.length > 0) this.#transport.send(messages);
    this.#core.storageAcked(token);
  }

  #install(snapshot: Snapshot): void {
    assert(snapshot.index > this.#applied, "a snapshot is newer than what is applied");
    // The snapshot covers all entries that were still to be applied.
    this.#entriesToApply = [];
    this.#applyOffset = 0;
    this.#applied = snapshot.index;
    this.#snapshotInstalled = true;
    this.#machine.install(snapshot);
  }

  #applySlice(): void {
    if (this.#appliedThisTurn || this.#applyOffset === this.#entriesToApply.length) return;
    this.#appliedThisTurn = true;
    const first = this.#applyOffset;
    let bytes = 0;
    while (
      this.#applyOffset < this.#entriesToApply.length &&
      this.#applyOffset - first < appliesPerTurnMax
    ) {
      bytes += this.#entriesToApply[this.#applyOffset]?.data.length ?? 0;
      if (bytes > appliesPerTurnBytesMax && this.#applyOffset > first) break;
      this.#applyOffset += 1;
    }
    const isWholeBatch = first === 0 && this.#applyOffset === this.#entriesToApply.length;
    const slice = isWholeBatch
      ? this.#entriesToApply
      : this.#entriesToApply.slice(first, this.#applyOffset);
    if (this.#applyOffset === this.#entriesToApply.length) {
      this.#entriesToApply = [];
      this.#applyOffset = 0;
    }
    assert(slice[0]?.index === this.#applied + 1, "entries are applied in order, each once");
    this.#applied += slice.length;
    this.#machine.apply(slice);
    this.#core.applied(this.#applied);
  }

  #answerReads(): void {
    if (this.#reads.length === 0) return;
    const done: number[] = [];
    const waiting: Ready["reads"][number][] = [];
    for (const read of this.#reads) {
      if (read.index <= this.#applied) done.push(read.readId);
      else waiting.push(read);
    }
    this.#reads = waiting;
    if (done.length > 0) this.#machine.reads(done);
  }

  /**
   * Stops the driver permanently. After a failed save the disk's content is unknown, so no more
   * replies may be sent.
   */
  readonly fail = (error: unknown): void => {
    this.#savesInFlight.length = 0;
    this.#batchedSave = null;
    this.#compacting = false;
    this.#notifyIdle();
    if (!this.#running) return;
    this.#halt();
    this.#options.onFatal(error instanceof Error ? error : new Error(errorMessage(error)));
  };

  #halt(): void {
    this.#running = false;
    this.#ticker.stop();
    this.#options.leaderWatch?.stop();
    this.#notices.stop();
    this.#cancelDeferred?.();
    for (const unsubscribe of this.#subscriptions.splice(0)) unsubscribe();
  }

  #notifyIdle(): void {
    if (this.#savesInFlight.length > 0 || this.#compacting) return;
    for (const notify of this.#idleWaiters.splice(0)) notify();
  }
}

function saveBytes({ entries, snapshot }: SaveChange): number {
  let bytes = snapshot?.data.length ?? 0;
  for (const entry of entries) bytes += entry.data.length;
  return bytes;
}
