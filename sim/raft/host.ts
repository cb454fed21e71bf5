/**
 * A simulated machine with one manager. It has a disk and a clock, and runs the production log,
 * Raft core and driver across restarts.
 */

import type { LogCipher } from "../../src/io/raft-log/cipher.ts";
import { openDataKeyCipher } from "../../src/io/raft-log/data-key-cipher.ts";
import { openLogOn, type RaftLogOptions } from "../../src/io/raft-log/raft-log.ts";
import type { Clock, InstantMs } from "../../src/lib/clock.ts";
import { errorMessage, ShoalError } from "../../src/lib/errors.ts";
import { silentLog } from "../../src/lib/log.ts";
import {
  createRaftDriver,
  type RaftDriver,
  type RaftDriverOptions,
} from "../../src/manager/raft-driver.ts";
import type { RaftConfig } from "../../src/raft/config.ts";
import { createRaft } from "../../src/raft/core.ts";
import { RAFT_DEFAULTS } from "../../src/raft/limits.ts";
import type {
  Entry,
  Message,
  PeerId,
  RaftCore,
  Snapshot,
  Storage,
  Transport,
} from "../../src/raft/types.ts";
import type { SimRandom } from "../random.ts";
import type { Counts } from "./counts.ts";
import { SimDisk } from "./disk.ts";
import { DurabilityModel } from "./durability-model.ts";
import type { EventQueue } from "./event-queue.ts";
import { type FaultMix, type HostTraits, LEASE_DRIFT_MAX, TICK_MS } from "./fault-mix.ts";
import { SimKeyFile } from "./key-file.ts";
import type { Endpoint, Network } from "./network.ts";
import { SimProcess } from "./process.ts";
import { type Command, decodeCommand, encodeCommand, Registers } from "./registers.ts";
import { PeerObserver, type SafetyChecker } from "./safety-checker.ts";
import { SyncDriver } from "./sync-driver.ts";

/** The number of bytes that must be free on disk to accept new work. */
const REQUIRED_FREE_BYTES = 2048;

export interface HostContext {
  readonly eventQueue: EventQueue;
  readonly checker: SafetyChecker;
  readonly counts: Counts;
  readonly mix: FaultMix;
  /** Returns the network, which is created after the hosts. */
  readonly network: () => Network;
  readonly note: (text: string) => void;
  readonly ticked: () => void;
}
interface Waiter {
  readonly sequence: number;
  readonly respond: (result: number) => void;
}
/** The state of one run of the manager process. */
interface Running {
  readonly process: SimProcess;
  readonly core: RaftCore;
  readonly driver: RaftDriver;
  readonly storage: Awaited<ReturnType<typeof openLogOn>>;
  readonly observer: PeerObserver;
  readonly registers: Registers;
  readonly waiters: Map<number, Waiter>;
  readonly reads: Map<number, (registers: Registers, applied: number) => void>;
  readonly receive: ((message: Message) => void)[];
  readonly closed: ((peer: PeerId) => void)[];
  readonly snapshotEnded: ((peer: PeerId, ok: boolean) => void)[];
  nextReadId: number;
  appliedTerm: number;
  snapshotIndex: number;
  snapshotDue: boolean;
  isDiskFull: boolean;
}

export class Host implements Endpoint {
  readonly number: number;
  readonly traits: HostTraits;
  readonly disk: SimDisk;
  readonly keyFile: SimKeyFile;
  peer: PeerId;
  durability: DurabilityModel = new DurabilityModel();
  /**
   * The durability models of managers that were removed and replaced. A leader may still receive
   * and count their late acknowledgments.
   */
  readonly formerDurability: Map<PeerId, DurabilityModel> = new Map();
  /** True if the log was rejected as corrupt, so this peer never restarts. */
  isPermanentlyDown = false;
  /** True if a bit in the log was flipped while the host was down. */
  isCorrupted = false;
  /** True if the host's initial log has been created. */
  hasInitialLog = false;
  /** The process that is starting or running. */
  process: SimProcess | null = null;
  running: Running | null = null;
  readonly #random: SimRandom;
  readonly #context: HostContext;
  #startCount = 0;
  #replacementCount = 0;

  constructor(number: number, traits: HostTraits, random: SimRandom, context: HostContext) {
    this.number = number;
    this.traits = traits;
    this.#random = random;
    this.#context = context;
    this.disk = new SimDisk(context.eventQueue, random.fork("disk"), traits.disk);
    this.keyFile = new SimKeyFile(this.disk);
    this.peer = `m${number}`;
  }

  get old(): boolean {
    return this.traits.isOldVersion;
  }

  get deliver(): ((callback: () => void) => void) | null {
    const { process } = this;
    return process === null || this.running === null
      ? null
      : (callback) => process.deliver(callback);
  }

  receive(message: Message): void {
    for (const receive of this.running?.receive ?? []) receive(message);
  }
  closed(peer: PeerId): void {
    for (const closed of this.running?.closed ?? []) closed(peer);
  }
  snapshotEnded(to: PeerId, ok: boolean): void {
    const { running } = this;
    for (const ended of running?.snapshotEnded ?? []) {
      ended(to, ok);
      // The leader also gives up after many election timeouts, which few runs would notice.
      const peer = running?.core.status().progress.find(({ id }) => id === to);
      if (peer?.state !== "snapshot" || !running?.process.alive) continue;
      this.#context.checker.reportViolation(
        `${this.peer} still waits for a snapshot to ${to} whose end was reported`,
      );
    }
  }

  /**
   * Returns the log's cipher, with the key read on behalf of `process`. Pass null for read-only
   * access from a checker.
   */
  async cipher(process: SimProcess | null): Promise<LogCipher | null> {
    return this.#context.mix.encrypted ? openDataKeyCipher(this.keyFile.open(process)) : null;
  }

  /** Rotates the key that encrypts new records. */
  rotateKey(): void {
    const { running } = this;
    if (running === null || !this.#context.mix.encrypted || running.process.stopped) return;
    running.snapshotDue ||= this.#random.chance(500);
    running.storage.rotateKey().then(
      () => {
        this.#context.counts["data keys rotated"] += 1;
      },
      (error: unknown) => {
        // A ShoalError is expected if the previous rotation is unfinished, or if the log has
        // failed, which the driver handles.
        if (!(error instanceof ShoalError))
          this.#context.checker.reportViolation(`key rotation failed: ${String(error)}`);
      },
    );
    this.#context.eventQueue.requestMicrotaskFlush();
  }

  /** Creates the log of an initial cluster member, without starting its process. */
  async createInitialLog(snapshot: Snapshot): Promise<void> {
    const process = new SimProcess();
    const log = await openLogOn(
      this.disk.attach(process),
      silentLog,
      await this.#logOptions(process),
    );
    await log.load();
    const change = {
      hardState: { term: snapshot.term, vote: null, commit: snapshot.index },
      entries: [],
      snapshot,
    };
    this.durability.saveStarted(change);
    await log.save(change);
    this.durability.saveCompleted(change);
    await log.close();
    process.end();
    this.hasInitialLog = true;
  }

  /** Starts the process unless it is already running. */
  start(): void {
    if (this.process !== null || this.isPermanentlyDown) return;
    const process = new SimProcess();
    this.process = process;
    this.#startCount += 1;
    this.#context.counts.restarts += 1;
    this.#boot(process).catch((error: unknown) => {
      if (process.alive) this.#handleExit(process, error, "starting");
    });
    this.#context.eventQueue.requestMicrotaskFlush();
  }

  /** Simulates kill -9. */
  kill(): void {
    if (this.process === null) return;
    this.#context.note(`${this.peer} dies`);
    this.#endProcess();
    this.disk.kill();
  }

  /** Simulates a power loss. */
  powerOff(): void {
    this.#context.note(`${this.peer} loses power`);
    this.#endProcess();
    const { tornWrites, lostDirectoryChanges } = this.disk;
    this.disk.powerOff();
    this.#context.counts["torn or lost pages"] += this.disk.tornWrites - tornWrites;
    this.#context.counts["lost directory changes"] +=
      this.disk.lostDirectoryChanges - lostDirectoryChanges;
  }

  /** Replaces this manager with a new one that has an empty disk. */
  replaceManager(): void {
    this.kill();
    this.disk.replace();
    this.keyFile.keys = null;
    this.formerDurability.set(this.peer, this.durability);
    this.durability = new DurabilityModel();
    this.isPermanentlyDown = false;
    this.isCorrupted = false;
    this.#replacementCount += 1;
    this.peer = `m${this.number}.${this.#replacementCount}`;
    this.#context.counts["managers replaced by new ones"] += 1;
    this.#context.note(`${this.peer} is a new manager`);
  }

  /**
   * Proposes `command`, and calls `respond` when this manager applies it. Returns false if the
   * manager cannot accept proposals now.
   */
  submit(command: Command, padding: number, respond: (result: number) => void): boolean {
    const { running } = this;
    if (running === null || this.process?.stopped === true) return false;
    const previousResult = running.registers.getResult(command.client, command.sequence);
    if (previousResult !== null) {
      respond(previousResult);
      return true;
    }
    if (running.isDiskFull) return false;
    const result = running.core.propose(encodeCommand(command, padding));
    running.driver.wake();
    if (!result.ok) return false;
    running.waiters.set(command.client, { sequence: command.sequence, respond });
    return true;
  }

  /** Starts a linearizable read of all registers. `respond` is called at most once. */
  read(respond: (registers: Registers, applied: number) => void): void {
    const { running } = this;
    if (running === null || this.process?.stopped === true) return;
    const readId = running.nextReadId;
    running.nextReadId += 1;
    running.reads.set(readId, respond);
    running.core.readIndex(readId);
    running.driver.wake();
  }

  /** Requests a snapshot at the next opportunity. */
  requestSnapshot(): void {
    if (this.running !== null) this.running.snapshotDue = true;
  }

  /** Checks whether the log has disk space for new work, and updates `isDiskFull`. */
  checkFreeSpace(): void {
    const { running } = this;
    if (running === null) return;
    running.storage.hasSpaceFor(REQUIRED_FREE_BYTES).then(
      (hasSpace) => {
        running.isDiskFull = !hasSpace;
      },
      (error: unknown) => running.driver.fail(error),
    );
    this.#context.eventQueue.requestMicrotaskFlush();
  }

  async #logOptions(process: SimProcess): Promise<RaftLogOptions> {
    return {
      segmentBytes: this.traits.segmentBytes,
      freeMarginBytes: 2 * this.traits.segmentBytes,
      cipher: await this.cipher(process),
    };
  }

  #leaseConfig(): Partial<RaftConfig> {
    const { lease, electionTicks } = this.#context.mix;
    if (!lease) return {};
    return {
      readMode: "lease",
      leaseMarginTicks: 2 + Math.ceil(electionTicks * LEASE_DRIFT_MAX),
      leaseClock: {
        now: () => this.#context.eventQueue.now * this.traits.clockRate,
        tickMs: TICK_MS,
      },
    };
  }

  #endProcess(): void {
    this.process?.end();
    this.process = null;
    this.running = null;
  }

  /** Handles a process that exited on its own, because of a disk failure or a bug. */
  #handleExit(process: SimProcess, error: unknown, phase: string): void {
    if (this.process !== process) return;
    const { checker, counts, note } = this.#context;
    const message = errorMessage(error);
    note(`${this.peer} stops: ${message}`);
    if (this.disk.failed || this.disk.isFull) counts["exits after disk errors"] += 1;
    else if (phase === "starting" && this.isCorrupted && / is damaged at byte /.test(message)) {
      this.isPermanentlyDown = true;
      counts["logs refused as damaged"] += 1;
    } else checker.reportViolation(`${this.peer} stopped while ${phase}: ${message}`);
    this.#endProcess();
    this.disk.kill();
  }

  async #boot(process: SimProcess): Promise<void> {
    const { checker, eventQueue } = this.#context;
    const log = await openLogOn(
      this.disk.attach(process),
      silentLog,
      await this.#logOptions(process),
    );
    const saved = await log.load();
    if (this.isCorrupted)
      checker.reportViolation(
        `${this.peer}: a log with a corrupt record was opened without an error`,
      );
    const mismatch = this.durability.checkLoaded(saved);
    if (mismatch !== null)
      checker.reportViolation(
        `${this.peer}: the loaded log differs from the saved one: ${mismatch}`,
      );
    const { peer, durability } = this;
    const observer = new PeerObserver(peer, this.#startCount, durability, saved);
    observer.mayUsePreviousMembership = this.traits.isOldVersion;
    const registers = new Registers();
    registers.load(saved.snapshot?.data ?? new Uint8Array(0));
    const core = this.#instrument(
      createRaft(
        {
          ...RAFT_DEFAULTS,
          id: peer,
          electionTicks: this.#context.mix.electionTicks,
          heartbeatTicks: this.#context.mix.heartbeatTicks,
          appendBytesMax: this.traits.appendBytesMax,
          inflightMessagesMax: this.traits.inflightMessagesMax,
          deferEntriesMax: this.traits.deferEntriesMax,
          committedBytesPerReadyMax: this.traits.committedBytesPerReadyMax,
          asyncStorageWrites: !this.traits.isOldVersion,
          ...this.#leaseConfig(),
          random: this.#random,
        },
        saved,
      ),
      observer,
    );
    checker.started(observer);
    if (saved.snapshot !== null) {
      checker.onLoad(observer, saved.snapshot, registers.hash);
      // Check this now. A later snapshot may change the membership before its state is installed.
      checker.onMembership(observer, core.status().membership);
    }
    const running: Running = {
      process,
      core,
      storage: log,
      observer,
      registers,
      waiters: new Map(),
      reads: new Map(),
      receive: [],
      closed: [],
      snapshotEnded: [],
      nextReadId: 1 + this.#random.below(2 ** 40),
      appliedTerm: saved.snapshot?.term ?? 0,
      snapshotIndex: saved.snapshot?.index ?? 0,
      snapshotDue: false,
      isDiskFull: false,
      driver: undefined as unknown as RaftDriver,
    };
    const create = (options: RaftDriverOptions): RaftDriver =>
      this.traits.isOldVersion ? new SyncDriver(options) : createRaftDriver(options);
    const driver = create({
      core,
      storage: this.#storage(log, durability),
      transport: this.#transport(running),
      clock: this.#clock(process),
      tickMs: TICK_MS,
      machine: {
        apply: (entries) => this.#apply(running, entries),
        install: (snapshot) => {
          this.#context.counts["snapshots installed"] += 1;
          registers.load(snapshot.data);
          running.appliedTerm = snapshot.term;
          running.snapshotIndex = snapshot.index;
          checker.onInstall(observer, snapshot, registers.hash);
        },
        reads: (readIds) => {
          for (const readId of readIds) {
            const respond = running.reads.get(readId);
            running.reads.delete(readId);
            respond?.(registers, observer.applied);
          }
        },
        onTurnEnd: () => this.#onTurnEnd(running),
      },
      endOfTurn: (work) => eventQueue.endOfTurn(() => process.deliver(work)),
      onFatal: (error) => this.#handleExit(process, error, "running"),
    });
    (running as { driver: RaftDriver }).driver = driver;
    this.running = running;
    this.#context.note(`${peer} starts at ${observer.lastIndex}, term ${observer.term}`);
    driver.start();
  }

  /** Instruments the core so that the checker observes each Ready. */
  #instrument(core: RaftCore, observer: PeerObserver): RaftCore {
    const { checker, ticked } = this.#context;
    const ready = core.ready.bind(core);
    const tick = core.tick.bind(core);
    const membership = () => core.status().membership;
    core.ready = () => {
      const result = ready();
      checker.onReady(observer, result, membership);
      if (result.entries.length > 0 && core.deferredThrough() !== null) {
        this.#context.counts["entries deferred"] += result.entries.length;
      }
      return result;
    };
    core.tick = () => {
      ticked();
      tick();
    };
    return core;
  }

  #storage(log: Storage, durability: DurabilityModel): Storage {
    const { checker, eventQueue } = this.#context;
    return {
      load: () => log.load(),
      save: (change) => {
        const copy = {
          hardState: change.hardState,
          entries: change.entries,
          snapshot: change.snapshot,
        };
        durability.saveStarted(copy);
        eventQueue.requestMicrotaskFlush();
        return log.save(copy).then(() => {
          if (this.disk.syncFailed)
            checker.reportViolation(`${this.peer}: a save succeeds after a sync has failed`);
          if (!durability.saveCompleted(copy))
            checker.reportViolation(`${this.peer}: saves completed out of order`);
        });
      },
      saveNow: (change) => {
        durability.saveStarted(change);
        // After a power failure or a failed sync, the save stays pending, because it may or may not
        // be on disk.
        if (!(log.saveNow?.(change) ?? false)) {
          durability.pending.pop();
          return false;
        }
        this.#context.counts["saves done in place"] += 1;
        if (this.disk.syncFailed)
          checker.reportViolation(`${this.peer}: a save succeeds after a sync has failed`);
        if (!durability.saveCompleted(change))
          checker.reportViolation(`${this.peer}: saves completed out of order`);
        return true;
      },
      compact: (snapshot, keepFrom) => {
        durability.pendingSnapshots.push(snapshot.index);
        eventQueue.requestMicrotaskFlush();
        return log.compact(snapshot, keepFrom).then(() => durability.compacted(snapshot, keepFrom));
      },
      close: () => log.close(),
    };
  }

  #transport(running: Running): Transport {
    const { network, checker } = this.#context;
    const { number } = this;
    return {
      send: (messages) => {
        if (!running.process.alive) return;
        for (const message of messages) checker.onSend(running.observer, message);
        network().send(number, messages);
      },
      onMessage: (receive) => subscribe(running.receive, receive),
      onClosed: (closed) => subscribe(running.closed, closed),
      onSnapshotSent: (ended) => subscribe(running.snapshotEnded, ended),
      setPeers: () => {},
    };
  }

  #clock(process: SimProcess): Clock {
    const { eventQueue } = this.#context;
    const { clockRate } = this.traits;
    return {
      now: () => (eventQueue.now * clockRate) as InstantMs,
      wakeAt: (at, callback) => {
        let isActive = true;
        eventQueue.after(Math.max(0, at / clockRate - eventQueue.now), () => {
          if (isActive) process.deliver(callback);
        });
        return () => {
          isActive = false;
        };
      },
    };
  }

  #apply(running: Running, entries: readonly Entry[]): void {
    const { checker } = this.#context;
    const { observer, registers } = running;
    for (const entry of entries) {
      running.appliedTerm = entry.term;
      let command: Command | null = null;
      if (entry.kind === "normal") {
        command = decodeCommand(entry.data);
        const { isNew, result } = registers.apply(command);
        if (isNew) checker.onEffect(entry.index, command.client, command.sequence, result);
      }
      checker.onApply(observer, entry, registers.hash);
      if (command !== null) respondToWaiter(running, command);
    }
  }

  #onTurnEnd(running: Running): void {
    const { observer, core, driver } = running;
    if (observer.needsMembershipCheck) {
      const status = core.status();
      if (status.applied === observer.applied)
        this.#context.checker.onMembership(observer, status.membership);
    }
    const due = observer.applied - running.snapshotIndex >= this.traits.snapshotInterval;
    if (!(due || running.snapshotDue) || driver.compacting) return;
    if (observer.applied <= running.snapshotIndex) return;
    const status = core.status();
    if (status.applied !== observer.applied) return;
    running.snapshotDue = false;
    running.snapshotIndex = observer.applied;
    const snapshot: Snapshot = {
      index: observer.applied,
      term: running.appliedTerm,
      membership: status.membership,
      data: running.registers.save(),
    };
    const keepFrom = Math.max(observer.applied - this.traits.snapshotKeep, 0) + 1;
    driver.compact(snapshot, keepFrom).then(
      (hasSpace) => {
        if (hasSpace) this.#context.counts["snapshots taken"] += 1;
      },
      (error: unknown) => driver.fail(error),
    );
  }
}

function respondToWaiter(running: Running, { client, sequence }: Command): void {
  const waiter = running.waiters.get(client);
  if (waiter === undefined || waiter.sequence > sequence) return;
  running.waiters.delete(client);
  const result = running.registers.getResult(client, waiter.sequence);
  if (result !== null) waiter.respond(result);
}

function subscribe<T>(list: T[], item: T): () => void {
  list.push(item);
  return () => {
    const at = list.indexOf(item);
    if (at >= 0) list.splice(at, 1);
  };
}
