/** A manager's Raft: the replicated store as the driver's state machine, with writes, reads, leadership and snapshots. */

import { assert, present } from "../lib/assert.ts";
import { after, type Clock, monotonic, sleep } from "../lib/clock.ts";
import { failure, type ShoalError } from "../lib/errors.ts";
import { Histogram } from "../lib/histogram.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import { Timeouts } from "../lib/timeouts.ts";
import type {
  Entry,
  MembershipChange,
  PeerId,
  ProposeResult,
  RaftCore,
  RaftStatus,
  Snapshot,
  Storage,
  Transport,
} from "../raft/types.ts";
import { saveInSteps } from "../store/pinned-reads.ts";
import type { ActionGroup, Committed, Proposer, Store } from "../store/types.ts";
import { decodeBody, decodeStore, decodeStoreInSteps, encodeStoreInSteps } from "../wire/codec.ts";
import { requireTables } from "./feature-levels.ts";
import { diskCheckMs, diskReserveBytes, snapshotSyncDecodeBytesMax, tickMs } from "./limits.ts";
import { createRaftDriver, type RaftDriver } from "./raft-driver.ts";
import { createProposals, type Proposals } from "./raft-proposals.ts";
import { createReads, type Reads } from "./raft-reads.ts";
import { RaftTiming } from "./raft-timing.ts";
import { snapshotDue } from "./snapshot-due.ts";

export interface RaftNodeOptions {
  readonly core: RaftCore;
  /** The snapshot that the core started from, if any; it is loaded into the store. */
  readonly snapshot: Snapshot | null;
  readonly storage: Storage & { roomFor?(bytes: number): Promise<boolean> };
  readonly transport: Transport;
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** See RaftDriverOptions.endOfTurn. */
  readonly endOfTurn: (work: () => void) => void;
  /** Entries between snapshots, and entries kept behind one for slow followers; asked before each look. */
  readonly snapshotPolicy: () => { readonly interval: number; readonly keep: number };
  /** The log can not be written any more: the manager must stop. Called once. */
  readonly onFatal: (error: Error) => void;
  /** The daemon's timeouts. Absent: this component has its own. */
  readonly timeouts?: Timeouts | undefined;
}
export interface RaftNode extends Proposer {
  /** With `term` the groups enter the log only while this manager leads in that term. */
  propose(groups: readonly ActionGroup[], term?: number): Promise<Committed>;
  start(): void;
  stop(): Promise<void>;
  status(): RaftStatus;
  /** This manager leads, and has applied everything that earlier leaders committed. */
  isLeader(): boolean;
  /** Time since Raft last heard from another manager; 0 for the only voter. */
  peersSilentMs(): number;
  /** Told when isLeader() or the leader's id changed. */
  onLeadership(observe: () => void): () => void;
  /** Told after a membership entry was applied. */
  onMembership(observe: () => void): () => void;
  proposeMembership(change: MembershipChange): ProposeResult;
  transferLeadership(to: PeerId): void;
  /** Resolves when this manager's store holds everything that was committed when it was asked. Rejects with ShoalError("unavailable"). */
  linearize(): Promise<void>;
  /** From a proposal to its commit here, in seconds. */
  readonly latency: Histogram;
}

/** The Raft of one manager on `options.core`, which is made with asyncStorageWrites. Nothing happens before start(). */
export function createRaftNode(options: RaftNodeOptions): RaftNode {
  return new StoreRaftNode(options);
}

class StoreRaftNode implements RaftNode {
  readonly latency: Histogram = new Histogram();
  readonly #options: RaftNodeOptions;
  readonly #driver: RaftDriver;
  readonly #proposals: Proposals;
  readonly #reads: Reads;
  readonly #timing: RaftTiming;
  readonly #leadershipObservers = new Set<() => void>();
  readonly #membershipObservers = new Set<() => void>();
  #leading = false;
  #knownLeader: PeerId | null = null;
  /** Term of the newest applied entry: this manager leads for good once one of its own term is applied. */
  #appliedTerm = 0;
  #membershipApplied = false;
  #started = false;
  #diskFull = false;
  #encoding = false;
  #lastSnapshotIndex: number;
  /** Functions that complete the loading of a snapshot that was decoded in slices. */
  readonly #prepared = new WeakMap<Snapshot, () => void>();
  #cancelDiskLook: () => void = () => {};

  constructor(options: RaftNodeOptions) {
    const { core, storage, transport, random, endOfTurn } = options;
    const clock = monotonic(options.clock);
    const timeouts = options.timeouts ?? new Timeouts(clock);
    this.#timing = new RaftTiming(clock, timeouts);
    this.#options = options;
    this.#lastSnapshotIndex = options.snapshot?.index ?? 0;
    if (options.snapshot !== null) this.#loadSnapshot(options.snapshot);
    this.#driver = createRaftDriver({
      core,
      storage,
      transport,
      clock,
      tickMs: tickMs * timeouts.floor,
      timing: this.#timing,
      machine: {
        apply: (entries) => {
          for (const entry of entries) this.#apply(entry);
        },
        install: (snapshot) => this.#install(snapshot),
        prepare: (snapshot) => this.#prepare(snapshot),
        reads: (readIds) => this.#reads.confirmed(readIds),
        turned: () => this.#turned(),
      },
      endOfTurn,
      onFatal: (reason) => this.#fatal(reason),
    });
    const parts = { core, clock, random, timeouts, wake: () => this.#driver.wake() };
    this.#proposals = createProposals({ ...parts, clock: options.clock });
    this.#reads = createReads(parts);
  }

  start(): void {
    assert(!this.#started, "a Raft node is started once");
    this.#started = true;
    this.#driver.start();
    this.#lookAtDisk();
  }

  async stop(): Promise<void> {
    this.#cancelDiskLook();
    const stopped = this.#driver.stop();
    this.#rejectAll(failure("unavailable", "this manager is stopping"));
    await stopped;
    this.#leading = false;
    for (const observe of this.#leadershipObservers) observe();
    await this.#options.storage.close();
  }

  status(): RaftStatus {
    return this.#options.core.status();
  }

  isLeader(): boolean {
    return this.#leading && this.#driver.running;
  }

  peersSilentMs(): number {
    const { silentMs } = this.#timing;
    return silentMs > tickMs && this.status().membership.voters.length === 1 ? 0 : silentMs;
  }

  onLeadership(observe: () => void): () => void {
    this.#leadershipObservers.add(observe);
    return () => this.#leadershipObservers.delete(observe);
  }

  onMembership(observe: () => void): () => void {
    this.#membershipObservers.add(observe);
    return () => this.#membershipObservers.delete(observe);
  }

  proposeMembership(change: MembershipChange): ProposeResult {
    const result = this.#options.core.proposeMembership(change);
    this.#driver.wake();
    return result;
  }

  transferLeadership(to: PeerId): void {
    this.#options.core.transferLeadership(to);
    this.#driver.wake();
  }

  async propose(groups: readonly ActionGroup[], term?: number): Promise<Committed> {
    this.#requireRunning();
    if (this.#diskFull) {
      throw failure(
        "unavailable",
        `writing to the cluster's state: the disk of this manager's Raft log has less than ${diskReserveBytes} bytes left; free some room`,
      );
    }
    const { clock, store } = this.#options;
    requireTables(store.view(), groups);
    const begun = clock.now();
    const committed = await this.#proposals.propose(groups, term);
    this.latency.observe(Math.max(0, clock.now() - begun) / 1000);
    return committed;
  }

  async linearize(): Promise<void> {
    this.#requireRunning();
    await this.#reads.linearize();
  }

  #requireRunning(): void {
    if (!this.#driver.running) throw failure("unavailable", "this manager is stopping");
  }

  #apply(entry: Entry): void {
    const { store } = this.#options;
    this.#appliedTerm = entry.term;
    if (entry.kind === "normal") {
      this.#proposals.applied(store.apply(entry.index, decodeBody(entry.data)));
      return;
    }
    this.#membershipApplied ||= entry.kind === "membership";
    store.skip(entry.index);
  }

  #install(snapshot: Snapshot): void {
    const { index } = this.#options.store.view();
    assert(snapshot.index > index, "a snapshot is newer than what is applied");
    this.#loadSnapshot(snapshot);
    this.#membershipApplied = true;
    this.#proposals.skipped();
  }

  #prepare(snapshot: Snapshot): Promise<void> | null {
    if (snapshot.data.byteLength <= snapshotSyncDecodeBytesMax) return null;
    const { store, clock } = this.#options;
    const steps = (function* () {
      return yield* store.prepareLoad(yield* decodeStoreInSteps(snapshot.data));
    })();
    return (async () => {
      while (this.#driver.running) {
        const step = steps.next();
        if (step.done === true) return void this.#prepared.set(snapshot, step.value);
        await sleep(clock, 0);
      }
    })();
  }

  #loadSnapshot(snapshot: Snapshot): void {
    const load = this.#prepared.get(snapshot);
    this.#prepared.delete(snapshot);
    if (load === undefined) loadSnapshot(this.#options.store, snapshot);
    else load();
    this.#appliedTerm = Math.max(this.#appliedTerm, snapshot.term);
    this.#lastSnapshotIndex = snapshot.index;
  }

  #turned(): void {
    this.#reads.turned();
    const status = this.status();
    // The core's membership changes when it hears that the entry is applied, which is before this.
    if (this.#membershipApplied) {
      this.#membershipApplied = false;
      for (const observe of this.#membershipObservers) observe();
    }
    this.#noteLeadership(status);
    if (!this.#driver.compacting && !this.#encoding) this.#snapshotWhenDue(status);
  }

  #noteLeadership(status: RaftStatus): void {
    const leads = status.role === "leader" && this.#appliedTerm === status.term;
    if (leads === this.#leading && status.leader === this.#knownLeader) return;
    if (leads !== this.#leading) {
      this.#options.log.info({ term: status.term, leading: leads }, "leadership changed");
    }
    this.#leading = leads;
    this.#knownLeader = status.leader;
    for (const observe of this.#leadershipObservers) observe();
  }

  #snapshotWhenDue(status: RaftStatus): void {
    const { store, snapshotPolicy, clock } = this.#options;
    const applied = store.view().index;
    const { interval, keep } = snapshotPolicy();
    const { id, membership } = status;
    if (!snapshotDue(applied, this.#lastSnapshotIndex, interval, id, membership.voters)) return;
    if (status.applied !== applied) {
      // A leader's snapshot came while these entries were under way; it is newer than ours, and is about to be installed.
      assert(status.firstIndex > applied, "the core and the store have applied the same entries");
      return;
    }
    const term = this.#appliedTerm;
    this.#lastSnapshotIndex = applied;
    const slices = (function* () {
      return yield* encodeStoreInSteps(yield* saveInSteps(store));
    })();
    const encodeSlice = (): void => {
      const { done, value: data } = slices.next();
      if (done === true) {
        this.#compact({ index: applied, term, membership, data }, Math.max(applied - keep, 0) + 1);
        return;
      }
      this.#encoding = true;
      clock.wakeAt(clock.now(), () => {
        this.#encoding = false;
        // A leader's snapshot that came meanwhile is newer than this one.
        if (this.#driver.running && this.status().firstIndex <= applied) encodeSlice();
        else slices.return(new Uint8Array());
      });
    };
    encodeSlice();
  }

  #compact(snapshot: Snapshot, keepFrom: number): void {
    const { log } = this.#options;
    this.#driver.compact(snapshot, keepFrom).then(
      (room) => {
        if (room || !this.#driver.running) return;
        // The log is whole and goes on; the next try is an interval away.
        log.warn(
          { index: snapshot.index },
          "taking a snapshot failed: the log's disk has no room for it",
        );
        this.#diskFull = true;
      },
      (error: Error) => this.#fatal(error),
    );
  }

  /** Notices a full disk before a save meets it, and that there is room again. */
  #lookAtDisk(): void {
    const { storage, clock, log } = this.#options;
    if (!this.#driver.running || storage.roomFor === undefined) return;
    storage.roomFor(diskReserveBytes).then(
      (room) => {
        if (room === this.#diskFull) {
          log.warn({ room }, room ? "there is room again" : "the log's disk is full");
        }
        this.#diskFull = !room;
        if (!this.#driver.running) return;
        const next = after(clock.now(), diskCheckMs);
        this.#cancelDiskLook = clock.wakeAt(next, () => this.#lookAtDisk());
      },
      (error: unknown) => this.#driver.fail(error),
    );
  }

  #fatal(reason: Error): void {
    this.#cancelDiskLook();
    this.#options.log.error({ error: reason.message }, "this manager's Raft stopped");
    this.#rejectAll(failure("unavailable", `this manager stopped: ${reason.message}`, reason));
    this.#options.onFatal(reason);
  }

  #rejectAll(error: ShoalError): void {
    this.#proposals.rejectAll(error);
    this.#reads.rejectAll(error);
  }
}

/** The address of each Raft peer, from the node rows. */
export function peerAddresses(store: Store): ReadonlyMap<PeerId, string> {
  const addresses = new Map<PeerId, string>();
  for (const node of store.view().table("nodes").by("manager", "yes")) {
    if (node.manager !== null) {
      addresses.set(present(node.manager, "manager record").raftId, node.manager.address);
    }
  }
  return addresses;
}

/** Puts a snapshot's rows into the store. One without data is that of a cluster that has no rows yet (raft/bootstrap). */
export function loadSnapshot(store: Store, snapshot: Snapshot): void {
  if (snapshot.data.byteLength > 0) store.load(decodeStore(snapshot.data));
  else store.skip(snapshot.index);
}
