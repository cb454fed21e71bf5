/**
 * Tracks the state of the disk of this manager's Raft log, exchanges it with the other managers in
 * heartbeats, and carries out the decisions of policy.ts. It has no timer and does no I/O.
 */
import type { Log } from "../../lib/log.ts";
import type { Message, PeerId, RaftCore, RaftStatus, Transport } from "../../raft/types.ts";
import {
  failedHandoverDelayTicks,
  handoverDelayTicks,
  handoverRetryTicks,
  handoverTicks,
  hungSaveTicks,
  removalReserveBytes,
  reportValidTicks,
  slowHoldTicks,
  slowSavesMin,
  slowSaveTicks,
  verySlowSaveTicks,
} from "./limits.ts";
import {
  campaignPolicy,
  chooseHealthierLeader,
  chooseWriteMode,
  type DiskReports,
  type DiskState,
  diskStates,
  type WriteMode,
  writeModes,
} from "./policy.ts";

/** What a log can tell about its disk. */
export interface LogHealth {
  /** Returns the preallocated space that has not been written yet. */
  reservedBytes?(): number;
  /** Returns the error because of which saves are waiting for the disk to recover, or null. */
  writeError?(): string | null;
}
export interface DiskStatus {
  readonly state: DiskState;
  /** The reason for the state "failed", and otherwise null. */
  readonly error: string | null;
  readonly mode: WriteMode;
  /** The other managers whose disks have a problem. Only the leader knows them. */
  readonly peers: DiskReports;
}
export interface DiskMonitorOptions {
  readonly core: RaftCore;
  readonly storage: LogHealth;
  readonly log: Log;
  /** Called when the state becomes "failed". */
  readonly onFailed: () => void;
}

/** The messages that make a manager save something. They would pile up behind a failed disk. */
const savingKinds: ReadonlySet<Message["kind"]> = new Set([
  "append",
  "snapshot",
  "vote",
  "prevote",
  "propose",
]);

export class DiskMonitor {
  /** The result of the last check of the free space. */
  isFull = false;
  readonly #options: DiskMonitorOptions;
  readonly #reports = new Map<PeerId, { readonly state: DiskState; readonly tick: number }>();
  #tick = 0;
  #state: DiskState = "ok";
  #stateSinceTick = 0;
  #mode: WriteMode = "open";
  #modeTick = 0;
  /** The number of ticks for which the oldest save in flight has been the oldest. */
  #saveWaitTicks = 0;
  #consecutiveSlowSaves = 0;
  #slowUntilTick = 0;
  /** The last attempt to hand over. */
  #handover: { readonly term: number; readonly tick: number } | null = null;

  constructor(options: DiskMonitorOptions) {
    this.#options = options;
  }

  get mode(): WriteMode {
    return this.#mode;
  }

  /** True if neither this manager's disk nor that of another needs attention. */
  get isHealthy(): boolean {
    return this.#state === "ok" && this.#mode === "open" && !this.#hasSickPeer();
  }

  /** The reason why the log cannot be written, or null if it can. */
  get error(): string | null {
    const hung = this.#saveWaitTicks >= hungSaveTicks ? "its disk does not respond" : null;
    return this.#options.storage.writeError?.() ?? hung;
  }

  status(): DiskStatus {
    const { id, role } = this.#options.core.status();
    const reports = role === "leader" ? [...this.#currentReports(id)] : [];
    const peers = new Map(reports.filter(([peer, state]) => peer !== id && state !== "ok"));
    return { state: this.#measure(), error: this.error, mode: this.#mode, peers };
  }

  /** Marks the peers that cannot write as inactive, because they answer but help no quorum. */
  markFailedPeers(status: RaftStatus): RaftStatus {
    if (status.role !== "leader" || !this.#hasSickPeer()) return status;
    const progress = status.progress.map((peer) =>
      this.#reports.get(peer.id)?.state === "failed" ? { ...peer, active: false } : peer,
    );
    return { ...status, progress };
  }

  /** Returns a transport that exchanges the reports, and holds back work while the log has failed. */
  wrap(transport: Transport): Transport {
    return {
      send: (messages) => {
        const isHealthy = this.#state === "ok" && this.#mode === "open";
        transport.send(isHealthy ? messages : messages.map((message) => this.#withReport(message)));
      },
      onMessage: (receive) =>
        transport.onMessage((message) => {
          this.#readReport(message);
          if (this.error === null || !savingKinds.has(message.kind)) receive(message);
        }),
      onClosed: (receive) =>
        transport.onClosed((peer) => {
          this.#reports.delete(peer);
          receive(peer);
        }),
      onSnapshotSent: (receive) => transport.onSnapshotSent(receive),
      setPeers: (addresses) => transport.setPeers(addresses),
    };
  }

  /** Records a finished save. `blockedTicks` is the time for which it blocked the event loop. */
  noteSave(blockedTicks: number): void {
    const ticks = this.#saveWaitTicks + blockedTicks;
    this.#saveWaitTicks = 0;
    this.#consecutiveSlowSaves = ticks >= slowSaveTicks ? this.#consecutiveSlowSaves + 1 : 0;
    if (ticks >= verySlowSaveTicks || this.#consecutiveSlowSaves >= slowSavesMin)
      this.#slowUntilTick = this.#tick + slowHoldTicks;
  }

  /** Called before each tick of the core. */
  noteTick(isSaving: boolean): void {
    this.#tick += 1;
    // A save that waits for a failed log to be opened again says nothing about the disk's speed.
    const isWaiting = isSaving && (this.#options.storage.writeError?.() ?? null) === null;
    this.#saveWaitTicks = isWaiting ? this.#saveWaitTicks + 1 : 0;
    this.#setState(this.#measure());
    if (this.isHealthy) return;
    const status = this.#options.core.status();
    if (status.role !== "leader") {
      if (this.#tick - this.#modeTick > reportValidTicks) this.#setMode("open");
      return;
    }
    const reports = this.#currentReports(status.id);
    const successor = chooseHealthierLeader(status, reports);
    const sinceAttempt =
      this.#handover?.term === status.term ? this.#tick - this.#handover.tick : null;
    const keepsLeading = successor === null || (sinceAttempt ?? 0) > handoverTicks;
    this.#setMode(chooseWriteMode(status, reports, keepsLeading));
    const delayTicks = this.#state === "failed" ? failedHandoverDelayTicks : handoverDelayTicks;
    if (successor === null || this.#tick - this.#stateSinceTick < delayTicks) return;
    if (status.transferee !== null || (sinceAttempt ?? handoverRetryTicks) < handoverRetryTicks)
      return;
    this.#handover = { term: status.term, tick: this.#tick };
    this.#options.log.warn(
      { disk: this.#state, to: successor },
      "handing the leadership over to a manager with a healthier disk",
    );
    this.#options.core.transferLeadership(successor);
  }

  #measure(): DiskState {
    if (this.error !== null) return "failed";
    if (this.isFull) {
      const reservedBytes = this.#options.storage.reservedBytes?.() ?? removalReserveBytes;
      return reservedBytes < removalReserveBytes ? "exhausted" : "full";
    }
    const isSlow = this.#saveWaitTicks >= verySlowSaveTicks || this.#tick < this.#slowUntilTick;
    return isSlow ? "slow" : "ok";
  }

  #setState(state: DiskState): void {
    if (state === this.#state) return;
    const { core, log, onFailed } = this.#options;
    this.#state = state;
    this.#stateSinceTick = this.#tick;
    core.setCampaignPolicy(campaignPolicy(state));
    if (state === "ok") log.info({}, "the disk of the Raft log is healthy again");
    else log.warn({ disk: state, error: this.error }, "the disk of the Raft log has a problem");
    if (state === "failed") onFailed();
  }

  #setMode(mode: WriteMode): void {
    this.#modeTick = this.#tick;
    if (mode === this.#mode) return;
    this.#mode = mode;
    if (mode === "open") this.#options.log.info({}, "the swarm's state is no longer restricted");
    else this.#options.log.warn({ mode }, "the managers' disks restrict the swarm's state");
  }

  #hasSickPeer(): boolean {
    for (const { state, tick } of this.#reports.values())
      if (state !== "ok" && this.#tick - tick <= reportValidTicks) return true;
    return false;
  }

  #currentReports(self: PeerId): DiskReports {
    const reports = new Map([[self, this.#state]]);
    for (const [peer, { state, tick }] of this.#reports) {
      if (this.#tick - tick <= reportValidTicks) reports.set(peer, state);
    }
    return reports;
  }

  #withReport(message: Message): Message {
    if (message.kind === "heartbeat")
      return { ...message, writeMode: writeModes.indexOf(this.#mode) };
    if (message.kind === "heartbeat-reply")
      return { ...message, diskState: diskStates.indexOf(this.#state) };
    return message;
  }

  /** A healthy manager and one of an earlier release send no report. */
  #readReport(message: Message): void {
    if (message.kind === "heartbeat-reply") {
      const state = diskStates[message.diskState ?? 0] ?? "failed";
      this.#reports.set(message.from, { state, tick: this.#tick });
    } else if (message.kind === "heartbeat") {
      const mode = writeModes[message.writeMode ?? 0] ?? "restricted";
      const isStale = mode !== this.#mode && message.term < this.#options.core.status().term;
      if (!isStale) this.#setMode(mode);
    }
  }
}
