/**
 * A manager's Raft node. It connects the store to the Raft driver, and provides writes, reads,
 * leadership events and snapshots.
 */

import { assert, present } from "../lib/assert.ts";
import { type Clock, monotonic, sleep, wakeAligned } from "../lib/clock.ts";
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
import type { ActionGroup, Committed, Proposer, Store } from "../store/types.ts";
import { decodeBody, decodeStore } from "../wire/codec.ts";
import { requireTables } from "./common/feature-levels.ts";
import { encodeSnapshotInSteps } from "./encode-snapshot.ts";
import { diskCheckMs, snapshotSyncDecodeBytesMax, tickMs } from "./limits.ts";
import { admitsRequest, admitsUpkeep } from "./raft-disk/admission.ts";
import { fullHysteresisBytes } from "./raft-disk/limits.ts";
import { failureText, restrictionText } from "./raft-disk/messages.ts";
import { DiskMonitor, type DiskStatus, type LogHealth } from "./raft-disk/monitor.ts";
import { createRaftDriver, type RaftDriver } from "./raft-driver.ts";
import { LeaderWatch } from "./raft-leader-watch.ts";
import { createProposals, type Proposals } from "./raft-proposals.ts";
import { createReads, type Reads } from "./raft-reads.ts";
import { RaftTiming } from "./raft-timing.ts";
import { isSnapshotDue, LogSize } from "./snapshot-due.ts";

export interface RaftNodeOptions {
  readonly core: RaftCore;
  /** The snapshot that the core started from, if any. It is loaded into the store. */
  readonly snapshot: Snapshot | null;
  readonly storage: Storage &
    LogHealth & { hasSpaceFor?(bytes: number): Promise<boolean>; stopRetrying?(): void };
  readonly transport: Transport;
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** See RaftDriverOptions.endOfTurn. */
  readonly endOfTurn: (work: () => void) => void;
  /**
   * Returns the number of entries between snapshots, and the number kept for slow followers. It is
   * called before each check.
   */
  readonly snapshotPolicy: () => { readonly interval: number; readonly keep: number };
  /** Called once if the log has failed and cannot recover. The manager must then stop. */
  readonly onFatal: (error: Error) => void;
  /** The daemon's timeouts. If absent, the Raft node creates its own. */
  readonly timeouts?: Timeouts | undefined;
  /**
   * Resolves to true if the host at `host:port` is up. If absent, a silent leader is replaced only
   * after the election timeout.
   */
  readonly probeHost?: (address: string, timeoutMs: number) => Promise<boolean>;
}
export interface RaftNode extends Proposer {
  /**
   * If `term` is set, the groups are appended only while this manager is the leader in that term.
   */
  propose(groups: readonly ActionGroup[], term?: number): Promise<Committed>;
  start(): void;
  stop(): Promise<void>;
  status(): RaftStatus;
  /** Returns the state of the log's disk, and the writes that the swarm accepts. */
  diskStatus(): DiskStatus;
  /** Returns whether the managers' disks allow this write of a controller. */
  admits(group: ActionGroup): boolean;
  /**
   * Returns whether this manager is the leader and has applied everything that earlier leaders
   * committed.
   */
  isLeader(): boolean;
  /** Returns the time since the last Raft message from another manager, or 0 for the only voter. */
  peersSilentMs(): number;
  /** Registers a callback for each Raft message from another manager. */
  onContact(listener: (peer: PeerId) => void): () => void;
  /** Registers a callback for changes of isLeader() or of the leader's ID. */
  onLeadership(listener: () => void): () => void;
  /** Registers a callback that runs after a membership entry is applied. */
  onMembership(listener: () => void): () => void;
  proposeMembership(change: MembershipChange): ProposeResult;
  transferLeadership(to: PeerId): void;
  /**
   * Resolves when the local store contains everything that was committed at the time of the call.
   * Rejects with ShoalError("unavailable").
   */
  linearize(): Promise<void>;
  /** The time from a proposal until it is applied locally, in seconds. */
  readonly latency: Histogram;
}

/**
 * Creates a Raft node for `options.core`, which must use asyncStorageWrites. It does nothing until
 * start() is called.
 */
export function createRaftNode(options: RaftNodeOptions): RaftNode {
  return new StoreRaftNode(options);
}

class StoreRaftNode implements RaftNode {
  readonly latency: Histogram = new Histogram();
  readonly #options: RaftNodeOptions;
  readonly #logSize = new LogSize();
  readonly #driver: RaftDriver;
  readonly #proposals: Proposals;
  readonly #reads: Reads;
  readonly #timing: RaftTiming;
  readonly #disk: DiskMonitor;
  readonly #leadershipObservers = new Set<() => void>();
  readonly #contactObservers = new Set<(peer: PeerId) => void>();
  readonly #membershipObservers = new Set<() => void>();
  #isLeader = false;
  #knownLeader: PeerId | null = null;
  /**
   * The term of the last applied entry. A leader is fully established once it has applied an entry
   * of its own term.
   */
  #appliedTerm = 0;
  #membershipApplied = false;
  #started = false;
  /** The size of the last snapshot. The disk needs space for the next one. */
  #snapshotBytes = 0;
  #isEncodingSnapshot = false;
  #lastSnapshotIndex: number;
  /** Functions that complete the loading of a snapshot that was decoded in slices. */
  readonly #preparedSnapshots = new WeakMap<Snapshot, () => void>();
  #cancelDiskCheck: () => void = () => {};

  constructor(options: RaftNodeOptions) {
    const { core, storage, transport, random, endOfTurn } = options;
    const clock = monotonic(options.clock);
    const timeouts = options.timeouts ?? new Timeouts(clock);
    this.#timing = new RaftTiming(clock, timeouts);
    // The snapshot can be large, so it is not retained.
    this.#options = { ...options, snapshot: null };
    this.#lastSnapshotIndex = options.snapshot?.index ?? 0;
    if (options.snapshot !== null) this.#loadSnapshot(options.snapshot);
    const onFailed = (): void => this.#rejectWaitingForDisk();
    this.#disk = new DiskMonitor({ core, storage, log: options.log, onFailed });
    this.#driver = createRaftDriver({
      core,
      storage,
      transport: this.#disk.wrap(transport),
      diskMonitor: this.#disk,
      clock,
      tickMs: tickMs * timeouts.minimumFactor,
      timing: this.#timing,
      leaderWatch: this.#createLeaderWatch(timeouts),
      onContact: (peer) => {
        for (const listener of this.#contactObservers) listener(peer);
      },
      machine: {
        apply: (entries) => {
          for (const entry of entries) this.#apply(entry);
        },
        install: (snapshot) => this.#install(snapshot),
        prepare: (snapshot) => this.#prepare(snapshot),
        reads: (readIds) => this.#reads.confirmed(readIds),
        onTurnEnd: () => this.#onTurnEnd(),
      },
      endOfTurn,
      onFatal: (reason) => this.#handleFatalError(reason),
    });
    const dependencies = { core, clock, random, timeouts, wake: () => this.#driver.wake() };
    this.#proposals = createProposals({ ...dependencies, clock: options.clock });
    this.#reads = createReads(dependencies);
  }

  start(): void {
    assert(!this.#started, "a Raft node is started once");
    this.#started = true;
    this.#driver.start();
    this.#checkDisk();
  }

  async stop(): Promise<void> {
    this.#cancelDiskCheck();
    const stopped = this.#driver.stop();
    this.#options.storage.stopRetrying?.();
    this.#rejectAll(failure("unavailable", "this manager is stopping"));
    await stopped;
    this.#isLeader = false;
    for (const listener of this.#leadershipObservers) listener();
    await this.#options.storage.close();
  }

  status(): RaftStatus {
    return this.#disk.markFailedPeers(this.#options.core.status());
  }

  diskStatus(): DiskStatus {
    return this.#disk.status();
  }

  admits(group: ActionGroup): boolean {
    return this.#disk.error === null && admitsUpkeep(this.#disk.mode, group);
  }

  isLeader(): boolean {
    return this.#isLeader && this.#driver.running;
  }

  peersSilentMs(): number {
    const { silentMs } = this.#timing;
    return silentMs > tickMs && this.status().membership.voters.length === 1 ? 0 : silentMs;
  }

  onContact(listener: (peer: PeerId) => void): () => void {
    this.#contactObservers.add(listener);
    return () => this.#contactObservers.delete(listener);
  }

  onLeadership(listener: () => void): () => void {
    this.#leadershipObservers.add(listener);
    return () => this.#leadershipObservers.delete(listener);
  }

  onMembership(listener: () => void): () => void {
    this.#membershipObservers.add(listener);
    return () => this.#membershipObservers.delete(listener);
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
    this.#requireAdmitted(groups, term !== undefined);
    const { clock, store } = this.#options;
    requireTables(store.view(), groups);
    const startedAt = clock.now();
    const committed = await this.#proposals.propose(groups, term);
    this.latency.observe(Math.max(0, clock.now() - startedAt) / 1000);
    return committed;
  }

  async linearize(): Promise<void> {
    this.#requireRunning();
    // A follower that cannot write receives no entries, so its rows are outdated.
    if (!this.#isLeader) this.#requireWritableLog("reading");
    try {
      await this.#reads.linearize();
    } catch (error) {
      if (this.status().leader === null || this.#disk.status().state !== "slow") throw error;
      throw failure(
        "unavailable",
        "reading the cluster's state: this manager is behind, because the disk of its Raft log takes seconds for a write; use another manager, or try again",
        error,
      );
    }
  }

  #createLeaderWatch(timeouts: Timeouts): LeaderWatch | undefined {
    const { core, store, clock, endOfTurn, probeHost } = this.#options;
    if (probeHost === undefined) return undefined;
    return new LeaderWatch({
      core,
      clock: monotonic(clock),
      timing: this.#timing,
      timeouts,
      endOfTurn,
      probePeer: async (peer, timeoutMs) => {
        const address = peerAddresses(store).get(peer);
        return address === undefined || (await probeHost(address, timeoutMs));
      },
    });
  }

  #requireAdmitted(groups: readonly ActionGroup[], isUpkeep: boolean): void {
    this.#requireWritableLog("writing to");
    const { mode } = this.#disk;
    if (mode === "open") return;
    const view = this.#options.store.view();
    const isAdmitted = (group: ActionGroup): boolean =>
      isUpkeep ? admitsUpkeep(mode, group) : admitsRequest(mode, view, group);
    if (groups.every(isAdmitted)) return;
    const reason = restrictionText(this.#disk.status());
    throw failure("unavailable", `writing to the cluster's state: ${reason}`);
  }

  #requireWritableLog(operation: string): void {
    const reason = failureText(this.#disk);
    if (reason !== null)
      throw failure("unavailable", `${operation} the cluster's state: ${reason}`);
  }

  /** Fails the requests that wait for a save. Their entries may still be committed later. */
  #rejectWaitingForDisk(): void {
    const reason = failureText(this.#disk);
    const outcome = "whether it was written is unknown";
    this.#proposals.rejectAll(
      failure("unavailable", `writing to the cluster's state: ${outcome}, because ${reason}`),
    );
    if (this.status().membership.voters.length > 1)
      this.#reads.rejectAll(failure("unavailable", `reading the cluster's state: ${reason}`));
  }

  #requireRunning(): void {
    if (!this.#driver.running) throw failure("unavailable", "this manager is stopping");
  }

  #apply(entry: Entry): void {
    const { store } = this.#options;
    this.#appliedTerm = entry.term;
    this.#logSize.add(entry.data.length);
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
    this.#proposals.onSnapshotInstalled();
  }

  #prepare(snapshot: Snapshot): Promise<void> | null {
    if (snapshot.data.byteLength <= snapshotSyncDecodeBytesMax) return null;
    const { store, clock } = this.#options;
    const steps = store.prepareLoad(decodeStore(snapshot.data));
    return (async () => {
      while (this.#driver.running) {
        const step = steps.next();
        if (step.done === true) return void this.#preparedSnapshots.set(snapshot, step.value);
        await sleep(clock, 0);
      }
    })();
  }

  #loadSnapshot(snapshot: Snapshot): void {
    const load = this.#preparedSnapshots.get(snapshot);
    this.#preparedSnapshots.delete(snapshot);
    if (load === undefined) loadSnapshot(this.#options.store, snapshot);
    else load();
    this.#appliedTerm = Math.max(this.#appliedTerm, snapshot.term);
    this.#lastSnapshotIndex = snapshot.index;
    this.#snapshotBytes = snapshot.data.byteLength;
    this.#logSize.reset();
  }

  #onTurnEnd(): void {
    this.#reads.onTurnEnd();
    const status = this.status();
    // The core has already updated its membership, because it was notified of the applied entry
    // before this call.
    if (this.#membershipApplied) {
      this.#membershipApplied = false;
      for (const listener of this.#membershipObservers) listener();
    }
    this.#noteLeadership(status);
    if (!this.#driver.compacting && !this.#isEncodingSnapshot) this.#snapshotWhenDue(status);
  }

  #noteLeadership(status: RaftStatus): void {
    const isLeader = status.role === "leader" && this.#appliedTerm === status.term;
    if (isLeader === this.#isLeader && status.leader === this.#knownLeader) return;
    if (isLeader !== this.#isLeader) {
      this.#options.log.info({ term: status.term, leading: isLeader }, "leadership changed");
    }
    const hasNewLeader = status.leader !== null && status.leader !== this.#knownLeader;
    this.#isLeader = isLeader;
    this.#knownLeader = status.leader;
    if (hasNewLeader) {
      this.#reads.resend();
      this.#proposals.resend();
    }
    for (const listener of this.#leadershipObservers) listener();
  }

  #snapshotWhenDue(status: RaftStatus): void {
    const { store, snapshotPolicy, clock } = this.#options;
    const applied = store.view().index;
    const { interval, keep } = snapshotPolicy();
    const { id, membership } = status;
    const { voters } = membership;
    const isLarge = this.#logSize.isLarge(this.#snapshotBytes, id, voters);
    if (!isLarge && !isSnapshotDue(applied, this.#lastSnapshotIndex, interval, id, voters)) return;
    if (status.applied !== applied) {
      // A newer snapshot from the leader arrived while these entries were being applied, and it is
      // about to be installed.
      assert(status.firstIndex > applied, "the core and the store have applied the same entries");
      return;
    }
    const term = this.#appliedTerm;
    const keptCount = isLarge ? Math.min(keep, this.#logSize.countKeptEntries()) : keep;
    const keepFrom = Math.max(applied - keptCount, 0) + 1;
    this.#lastSnapshotIndex = applied;
    this.#logSize.reset();
    const slices = encodeSnapshotInSteps(store);
    const encodeSlice = (): void => {
      const { done, value: data } = slices.next();
      if (done === true) {
        this.#compact({ index: applied, term, membership, data }, keepFrom);
        return;
      }
      this.#isEncodingSnapshot = true;
      clock.wakeAt(clock.now(), () => {
        this.#isEncodingSnapshot = false;
        // Abort if a newer snapshot from the leader has arrived in the meantime.
        if (this.#driver.running && this.status().firstIndex <= applied) encodeSlice();
        else slices.return(new Uint8Array());
      });
    };
    encodeSlice();
  }

  #compact(snapshot: Snapshot, keepFrom: number): void {
    const { log } = this.#options;
    this.#snapshotBytes = snapshot.data.byteLength;
    this.#driver.compact(snapshot, keepFrom).then(
      (hasSpace) => {
        if (!this.#driver.running) return;
        // The entries that arrived in the meantime can make the next snapshot due.
        if (hasSpace) return this.#driver.wake();
        // The log is intact and still usable. The next attempt follows after another interval.
        log.warn(
          { index: snapshot.index },
          "taking a snapshot failed: the log's disk is full or cannot be written",
        );
      },
      (error: Error) => this.#handleFatalError(error),
    );
  }

  /**
   * Polls the free disk space, to detect a full disk before a save fails and to detect recovery.
   */
  #checkDisk(): void {
    const { storage, clock } = this.#options;
    if (!this.#driver.running || storage.hasSpaceFor === undefined) return;
    storage.hasSpaceFor(this.#snapshotBytes + (this.#disk.isFull ? fullHysteresisBytes : 0)).then(
      (hasSpace) => {
        // A log that has failed reports no space, whatever the cause.
        if (this.#disk.error === null) this.#disk.isFull = !hasSpace;
        if (!this.#driver.running) return;
        this.#cancelDiskCheck = wakeAligned(clock, diskCheckMs, () => this.#checkDisk());
      },
      (error: unknown) => this.#driver.fail(error),
    );
  }

  #handleFatalError(reason: Error): void {
    this.#cancelDiskCheck();
    this.#options.log.error({ error: reason.message }, "this manager's Raft stopped");
    this.#rejectAll(failure("unavailable", `this manager stopped: ${reason.message}`, reason));
    this.#options.onFatal(reason);
  }

  #rejectAll(error: ShoalError): void {
    this.#proposals.rejectAll(error);
    this.#reads.rejectAll(error);
  }
}

/** Returns the address of each Raft peer from the node rows. */
export function peerAddresses(store: Store): ReadonlyMap<PeerId, string> {
  const addresses = new Map<PeerId, string>();
  for (const node of store.view().table("nodes").by("manager", "yes")) {
    if (node.manager !== null) {
      addresses.set(present(node.manager, "manager record").raftId, node.manager.address);
    }
  }
  return addresses;
}

/**
 * Loads a snapshot into the store. A snapshot without data belongs to a cluster that has no rows
 * yet (raft/bootstrap).
 */
export function loadSnapshot(store: Store, snapshot: Snapshot): void {
  if (snapshot.data.byteLength > 0) store.load(decodeStore(snapshot.data));
  else store.skip(snapshot.index);
}
