/**
 * Carries out what a Raft core asks for, over any state machine: one synchronous pump at the end of each turn of the
 * event loop; saves run beside it (async storage writes), and neither a slow disk nor a long apply holds up a heartbeat.
 */
import { assert } from "../lib/assert.ts";
import { after, type Clock, type InstantMs } from "../lib/clock.ts";
import { errorMessage, ShoalError } from "../lib/errors.ts";
import type {
  Entry,
  HardState,
  Message,
  RaftCore,
  Ready,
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
  hedgeMs,
  savesBytesMax,
  savesInFlightMax,
} from "./limits.ts";
import type { RaftTiming } from "./raft-timing.ts";

/** The state machine that the log is replicated for. Its methods run inside the pump: they are synchronous, and may call wake(). */
export interface RaftMachine {
  /** Applies entries of every kind, in order, each exactly once. A long run comes in several slices, one a turn. */
  apply(entries: readonly Entry[]): void;
  /** Replaces the whole state by a snapshot from the leader; it is durable. Entries that it covers are not applied any more. */
  install(snapshot: Snapshot): void;
  /** Does the slow part of `install` while the snapshot is being saved. Null means that there is nothing to wait for. */
  prepare?(snapshot: Snapshot): Promise<void> | null;
  /** These reads may be answered from the state as it is now. */
  reads(readIds: readonly number[]): void;
  /** The pump of this turn is over: role, leader, membership and applied index may have changed. */
  turned(): void;
}
export interface RaftDriverOptions {
  /** Made with asyncStorageWrites: true. Other callers of it (propose, readIndex, ...) call wake() afterwards. */
  readonly core: RaftCore;
  readonly storage: Storage;
  readonly transport: Transport;
  readonly clock: Clock;
  readonly tickMs: number;
  /** Absent: the election timeout does not adapt. */
  readonly timing?: RaftTiming;
  readonly machine: RaftMachine;
  /**
   * Runs `work` once everything that arrived in this turn of the event loop was handed in. Production: setImmediate,
   * which comes after all sockets were read. Work runs in the order in which it was handed over.
   */
  readonly endOfTurn: (work: () => void) => void;
  /** Storage failed, or a bug was met: nothing of this core is sent or applied any more. Called once. */
  readonly onFatal: (error: Error) => void;
}
export interface RaftDriver {
  /** Begins to tick and to listen. Once. */
  start(): void;
  /** Stops ticking, listening and sending; resolves when no save and no compaction is under way. The storage stays open. */
  stop(): Promise<void>;
  /** Schedules the pump for the end of this turn, after a call to the core. Cheap when called often. */
  wake(): void;
  /**
   * Makes `snapshot`, of what is applied, durable, and forgets entries before `keepFrom`. False: the disk has no room for
   * it and the log is as it was. One at a time.
   */
  compact(snapshot: Snapshot, keepFrom: number): Promise<boolean>;
  /** The storage was found failed otherwise than by a save: stops as after a failed save. */
  fail(error: unknown): void;
  /** Index of the last entry that the machine holds. */
  readonly applied: number;
  readonly running: boolean;
  readonly compacting: boolean;
}

type SaveChange = Pick<Ready, "hardState" | "entries" | "snapshot">;

/** One Ready's part of a save: what may be done once it, and all before it, is durable. */
interface Awaiting {
  readonly token: StorageAck;
  readonly snapshot: Snapshot | null;
  readonly messages: readonly Message[];
}
/** One call of Storage.save(), for one Ready or several. */
interface Save {
  change: SaveChange | null;
  bytes: number;
  durable: boolean;
  readonly awaiting: Awaiting[];
}

/** The driver of `options.core`. Nothing happens before start(). */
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
  readonly #machine: RaftMachine;
  readonly #notices: CommitNotices;
  #running = false;
  #woken = false;
  #pumping = false;
  #compacting = false;
  #applied: number;
  /** Saves that storage has, oldest first. */
  readonly #underWay: Save[] = [];
  /** The next save, while savesUnderWayMax are under way: one, however many Readys come meanwhile. */
  #gathered: Save | null = null;
  #savingBytes = 0;
  /** A commit index that no save carries yet: it goes with the next one. */
  #lazy: HardState | null = null;
  /** Committed and not applied; `applyFrom` entries of it are. */
  #toApply: Entry[] = [];
  #applyFrom = 0;
  /** A slice was applied in this turn. */
  #sliced = false;
  /** A snapshot was installed, and the machine was not told since that a turn is over. */
  #installed = false;
  /** Confirmed reads whose index is not applied yet. */
  #reads: Ready["reads"][number][] = [];
  /** This peer is a follower that knows no leader. */
  #leaderless = true;
  /** While the core defers entries: since when, the last one of them, and since when that one waits. */
  #deferred: { readonly sinceMs: InstantMs; through: number; newestMs: InstantMs } | null = null;
  #cancelDeferred: (() => void) | null = null;
  #cancelTick: () => void = () => {};
  readonly #idle: (() => void)[] = [];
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
        this.#guarded(() => {
          this.#options.timing?.noteMessage(message);
          this.#core.step(message);
          // Most acknowledgements ask for nothing: no turn is spent on them.
          if (!this.#woken && this.#core.hasReady()) this.wake();
        });
      }),
      this.#transport.onClosed((peer) => {
        this.#guarded(() => this.#core.peerUnreachable(peer));
        this.wake();
      }),
      this.#transport.onSnapshotSent((peer, ok) => {
        this.#guarded(() => this.#core.snapshotSent(peer, ok));
        this.wake();
      }),
    );
    this.#tick(this.#clock.now());
  }

  async stop(): Promise<void> {
    if (this.#running && this.#lazy !== null && this.#gathered === null) {
      const change = { hardState: this.#lazy, entries: [], snapshot: null };
      this.#begin({ change, bytes: 0, durable: false, awaiting: [] });
    }
    this.#halt();
    this.#gathered = null;
    if (this.#underWay.length > 0 || this.#compacting) {
      await new Promise<void>((resolve) => {
        this.#idle.push(resolve);
      });
    }
  }

  async compact(snapshot: Snapshot, keepFrom: number): Promise<boolean> {
    assert(!this.#compacting, "one compaction at a time");
    assert(snapshot.index <= this.#applied, "a snapshot is of what is applied");
    this.#compacting = true;
    try {
      await this.#storage.compact(snapshot, keepFrom);
      if (this.#running) this.#guarded(() => this.#core.compact(snapshot, keepFrom));
      return true;
    } catch (error) {
      // Only for want of room; any other failure of the log is its end.
      if (!(error instanceof ShoalError && error.code === "unavailable")) this.fail(error);
      return false;
    } finally {
      this.#compacting = false;
      this.#tellIdle();
    }
  }

  /**
   * Time goes on by one tick however late it comes: a paused process (SIGSTOP, a suspended machine) has not
   * been listening, and its peers' messages wait in its sockets. So a late tick counts after those are read.
   */
  #tick(due: number): void {
    if (!this.#running) return;
    const now = this.#clock.now();
    const count = (): void => {
      if (!this.#running) return;
      this.#guarded(() => {
        if (this.#options.timing?.countTick() === false) this.#core.tickHeartbeat();
        else this.#core.tick();
        if (this.#leaderless) this.#campaignAlone();
        // Most ticks ask for nothing: no turn is spent on them.
        if (this.#core.hasReady()) this.wake();
      });
    };
    if (now - due >= this.#tickMs) this.#options.endOfTurn(count);
    else count();
    // Keeps the pace when a little late, and begins anew when held up.
    const next = now - due < this.#tickMs ? due + this.#tickMs : after(now, this.#tickMs);
    this.#cancelTick = this.#clock.wakeAt(after(now, next - now), () => this.#tick(next));
  }

  /** Campaigns at once after a restart if this is the only voter, since no other peer could lead. */
  #campaignAlone(): void {
    const { role, id, membership } = this.#core.status();
    const alone = membership.voters.length === 1 && membership.voters[0] === id;
    if (role === "follower" && alone && membership.outgoing.length === 0) this.#core.campaign();
  }

  readonly wake = (): void => {
    if (this.#woken || !this.#running) return;
    this.#woken = true;
    this.#options.endOfTurn(this.#pump);
  };

  /** Takes what the core has ready, once a turn. An arrow function, as it is handed to endOfTurn(). */
  readonly #pump = (): void => {
    this.#woken = false;
    if (!this.#running || this.#pumping) return;
    this.#pumping = true;
    this.#guarded(() => {
      this.#sliced = false;
      let told = false;
      while (this.#running && this.#mayTake()) told = this.#take(this.#core.ready());
      if (!this.#running) return;
      if (!told) this.#settle();
      this.#scheduleDeferred();
      if (this.#applyFrom < this.#toApply.length || this.#mayTake()) this.wake();
    });
    this.#pumping = false;
  };

  /** Backpressure: no Ready is taken while savingBytes is at its limit. A leader whose disk hangs is soon replaced. */
  #mayTake(): boolean {
    return this.#savingBytes < savesBytesMax && this.#core.hasReady();
  }

  /** Runs `work`; an exception of the core or the machine is a bug and stops this manager before it sends more. */
  #guarded(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.fail(error);
    }
  }

  /** Carries out one Ready, or queues its parts. True when the machine has got all of it. */
  #take(ready: Ready): boolean {
    this.#leaderless = ready.role === "follower" && ready.leader === null;
    for (const read of ready.reads) this.#reads.push(read);
    // New entries go out before anything else: others can save them meanwhile. When there is nothing new but something
    // committed, its proposer is answered first, and the peers learn of the commit index after.
    const answersFirst = ready.entries.length === 0 && ready.committed.length > 0;
    if (!answersFirst) this.#notices.send(ready.messages);
    if (!ready.mustSync) this.#lazy = ready.hardState ?? this.#lazy;
    if (ready.mustSync || ready.save !== null) this.#save(ready);
    if (!this.#running) return true;
    if (ready.committed.length > 0) {
      if (this.#applyFrom === this.#toApply.length) {
        this.#toApply = [...ready.committed];
        this.#applyFrom = 0;
      } else for (const entry of ready.committed) this.#toApply.push(entry);
    }
    if (!answersFirst) return false;
    this.#settle();
    this.#notices.send(ready.messages);
    return true;
  }

  /** Sets a timer for the entries that the core defers. */
  #scheduleDeferred(): void {
    const through = this.#core.deferredThrough();
    if (through === null) this.#deferred = null;
    else if (this.#deferred === null || this.#deferred.through < through) {
      const now = this.#clock.now();
      this.#deferred = { sinceMs: this.#deferred?.sinceMs ?? now, through, newestMs: now };
      this.#cancelDeferred ??= this.#clock.wakeAt(after(now, hedgeMs), () => this.#sendDeferred());
    }
  }

  /**
   * Sends the deferred entries after a while, and sooner when the first quorum has not committed them in time: one of its
   * members may be slow or gone.
   */
  #sendDeferred(): void {
    this.#cancelDeferred = null;
    if (!this.#running || this.#deferred === null) return;
    const now = this.#clock.now();
    const newestMs = now - this.#deferred.newestMs;
    const inTime = this.#applied >= this.#deferred.through || (newestMs < hedgeMs && newestMs >= 0);
    const waitedMs = now - this.#deferred.sinceMs;
    if (inTime && waitedMs < deferAppendsMs && waitedMs >= 0) {
      const leftMs =
        this.#applied >= this.#deferred.through ? hedgeMs : Math.max(1, hedgeMs - newestMs);
      this.#cancelDeferred = this.#clock.wakeAt(after(now, leftMs), () => this.#sendDeferred());
      return;
    }
    this.#deferred = null;
    this.#guarded(() => {
      this.#core.sendDeferred();
      if (this.#core.hasReady()) this.wake();
    });
  }

  /** Gives the machine committed entries and confirmed reads, as much as fits one slice. */
  #settle(): void {
    this.#applySlice();
    this.#answerReads();
    this.#installed = false;
    this.#machine.turned();
  }

  /** Hands a Ready's changes to storage, or gathers them with others while savesUnderWayMax saves are under way. */
  #save(ready: Ready): void {
    const awaiting: Awaiting | null =
      ready.save === null
        ? null
        : { token: ready.save, snapshot: ready.snapshot, messages: ready.messagesAfterAppend };
    if (!ready.mustSync) {
      // It only waits for the saves before it.
      assert(awaiting !== null, "a Ready without changes is saved for what waits behind it");
      const last = this.#gathered ?? this.#underWay.at(-1);
      if (last === undefined) this.#acknowledge(awaiting);
      else last.awaiting.push(awaiting);
      return;
    }
    const change = {
      hardState: ready.hardState ?? this.#lazy,
      entries: ready.entries,
      snapshot: ready.snapshot,
    };
    this.#lazy = null;
    const bytes = bytesOf(change);
    this.#savingBytes += bytes;
    if (this.#gathered !== null && this.#gathered.change !== null) {
      this.#gathered.change = merged(this.#gathered.change, change);
      this.#gathered.bytes += bytes;
      if (awaiting !== null) this.#gathered.awaiting.push(awaiting);
      return;
    }
    const job: Save = {
      change,
      bytes,
      durable: false,
      awaiting: awaiting === null ? [] : [awaiting],
    };
    if (this.#underWay.length >= savesInFlightMax) this.#gathered = job;
    else this.#begin(job);
  }

  #begin(job: Save): void {
    assert(job.change !== null, "a save is begun once");
    const change = job.change;
    job.change = null;
    const alone =
      this.#underWay.length === 0 && job.awaiting.some(({ messages }) => messages.length > 0);
    this.#underWay.push(job);
    const prepared = change.snapshot === null ? null : this.#machine.prepare?.(change.snapshot);
    if (prepared != null) {
      // To Raft this looks like a slow disk.
      Promise.all([this.#storage.save(change), prepared]).then(() => this.#finish(job), this.fail);
      return;
    }
    // A follower has nothing to do until its reply may leave: with a fast disk it saves in place and replies before it applies.
    if (alone && this.#storage.saveNow?.(change) === true) {
      this.#finish(job);
      return;
    }
    const begunAt = this.#clock.now();
    this.#storage.save(change).then(() => {
      this.#options.timing?.noteSave(begunAt);
      this.#finish(job);
    }, this.fail);
  }

  #finish(job: Save): void {
    job.durable = true;
    for (;;) {
      const first = this.#underWay[0];
      if (first === undefined || !first.durable) break;
      this.#underWay.shift();
      this.#savingBytes -= first.bytes;
      assert(this.#savingBytes >= 0, "no save ends twice");
      if (this.#running) {
        this.#guarded(() => {
          for (const awaiting of first.awaiting) this.#acknowledge(awaiting);
        });
      }
    }
    if (this.#running && this.#gathered !== null && this.#underWay.length < savesInFlightMax) {
      const next = this.#gathered;
      this.#gathered = null;
      this.#guarded(() => this.#begin(next));
    }
    // Most saves ask for nothing more: no turn is spent on them. The pump looks itself.
    if (this.#running && !this.#pumping && (this.#installed || this.#core.hasReady())) this.wake();
    this.#tellIdle();
  }

  /** Sends the replies of a save that is durable, with every one before it. */
  #acknowledge({ token, snapshot, messages }: Awaiting): void {
    if (snapshot !== null) this.#install(snapshot);
    if (messages.length > 0) this.#transport.send(messages);
    this.#core.storageAcked(token);
  }

  #install(snapshot: Snapshot): void {
    assert(snapshot.index > this.#applied, "a snapshot is newer than what is applied");
    // The snapshot covers all entries that were still to be applied.
    this.#toApply = [];
    this.#applyFrom = 0;
    this.#applied = snapshot.index;
    this.#installed = true;
    this.#machine.install(snapshot);
  }

  #applySlice(): void {
    if (this.#sliced || this.#applyFrom === this.#toApply.length) return;
    this.#sliced = true;
    const first = this.#applyFrom;
    let bytes = 0;
    while (this.#applyFrom < this.#toApply.length && this.#applyFrom - first < appliesPerTurnMax) {
      bytes += this.#toApply[this.#applyFrom]?.data.length ?? 0;
      if (bytes > appliesPerTurnBytesMax && this.#applyFrom > first) break;
      this.#applyFrom += 1;
    }
    const whole = first === 0 && this.#applyFrom === this.#toApply.length;
    const slice = whole ? this.#toApply : this.#toApply.slice(first, this.#applyFrom);
    if (this.#applyFrom === this.#toApply.length) {
      this.#toApply = [];
      this.#applyFrom = 0;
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

  /** Stops for good: after a failed save the disk's content is unknown, so no reply may be sent any more. */
  readonly fail = (error: unknown): void => {
    this.#underWay.length = 0;
    this.#gathered = null;
    this.#compacting = false;
    this.#tellIdle();
    if (!this.#running) return;
    this.#halt();
    this.#options.onFatal(error instanceof Error ? error : new Error(errorMessage(error)));
  };

  #halt(): void {
    this.#running = false;
    this.#cancelTick();
    this.#notices.stop();
    this.#cancelDeferred?.();
    for (const unsubscribe of this.#subscriptions.splice(0)) unsubscribe();
  }

  #tellIdle(): void {
    if (this.#underWay.length > 0 || this.#compacting) return;
    for (const tell of this.#idle.splice(0)) tell();
  }
}

/** One save that leaves what `first` and then `second` would. */
function merged(first: SaveChange, second: SaveChange): SaveChange {
  const hardState = second.hardState ?? first.hardState;
  // A snapshot from the leader replaces the whole log.
  if (second.snapshot !== null) return { ...second, hardState };
  const from = second.entries[0]?.index;
  if (from === undefined) return { ...first, hardState };
  const base = first.entries[0]?.index ?? from;
  return {
    hardState,
    snapshot: first.snapshot,
    entries: [...first.entries.slice(0, Math.max(0, from - base)), ...second.entries],
  };
}

function bytesOf({ entries, snapshot }: SaveChange): number {
  let bytes = snapshot?.data.length ?? 0;
  for (const entry of entries) bytes += entry.data.length;
  return bytes;
}
