/** The agent of a worker: takes assignments, runs their tasks and reports statuses, also while no manager answers. */
import { after, type Clock } from "../lib/clock.ts";
import { errorMessage } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import { Semaphore } from "../lib/semaphore.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import { defaultDataPathPort } from "../model/defaults.ts";
import type { NetworkSecrets } from "../model/encryption.ts";
import type { NodeDescription, NodeLoad } from "../model/node.ts";
import type { TaskStatus } from "../model/task.ts";
import { isBefore, isTerminal } from "../model/task-state.ts";
import type { HeldAttachment, Networks } from "../overlay-net/node/networks.ts";
import { markSuspects } from "../overlay-net/plan/backends.ts";
import {
  type AssignedTask,
  sessionVersion,
  type ToAgent,
  type ToManager,
} from "../wire/session.ts";
import {
  type AssignmentState,
  type AssignmentUpdate,
  applyComplete,
  applyIncremental,
  noAssignments,
  restoredState,
} from "./assignments.ts";
import type { Executor } from "./executor.ts";
import { HostShutdown } from "./host-shutdown.ts";
import { describeMs, leaveNetworksMs, removedTasksMax, startsAtOnceMax } from "./limits.ts";
import { type GoodbyeReason, Session, type SessionOptions } from "./session.ts";
import { Signal } from "./signal.ts";
import { StatusReports } from "./status-reports.ts";
import { contentOf } from "./task-content.ts";
import { TaskRunner } from "./task-runner.ts";
import { volumeOfPredecessor } from "./volume-handover.ts";
import type { WorkerDb } from "./worker-db.ts";

/** How long a stopping daemon waits for the leader to store its notice. It covers an election. */
const stopNoticeMs = 3_000;
/** How long a starting agent waits for the exit statuses of containers that ended while no daemon ran. */
const endsReportedMs = 5_000;
/** Revision of the assignment of nothing when a node leaves; managers count from 1. */
const leftRevision = 0;

export type AgentMembership = Omit<
  Extract<ToAgent, { readonly kind: "membership" }>,
  "kind" | "networkSecrets"
>;

export interface AgentOptions {
  readonly nodeId: string;
  /** `host:port` where this node listens for managers, as it is now. */
  readonly clusterAddress: () => string;
  /** `host:port` of managers, as known at the start; `membership` messages replace them. */
  readonly managers: readonly string[];
  readonly connect: SessionOptions["connect"];
  readonly executor: Executor;
  readonly networks: Networks;
  readonly db: WorkerDb;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** `peers` are the data path addresses of the other nodes that share a network with this one. */
  readonly describe: (peers: readonly string[]) => Promise<NodeDescription>;
  /** How busy this machine is, for people who look at the cluster; null while there is nothing new. Absent: not told. */
  readonly load?: () => NodeLoad | null;
  /** Where managers are and what this node is meant to be; to be kept for the next start. */
  readonly onMembership: (membership: AgentMembership) => void;
  /** The cluster has on record that this node is ready. Each session. */
  readonly onRegistered?: () => void;
  /** A manager refused this node: `removed` means that it is no member any more. */
  readonly onGoodbye?: (reason: GoodbyeReason) => void;
  /** The daemon's timeouts. Absent: this component has its own. */
  readonly timeouts?: Timeouts | undefined;
}

export interface Agent {
  /** Takes up what ran before, then looks for a manager. Rejects when the database is damaged. */
  start(): Promise<void>;
  /** Tells the leader that this daemon stops. Resolves when that is stored, or after a short time. */
  announceStop(): Promise<void>;
  /** Hands the tasks over and stops them when the host shuts down. */
  readonly hostShutdown: Pick<HostShutdown, "handOver" | "stopTasks">;
  /** This process ends: containers go on. */
  stop(): Promise<void>;
  /** This node leaves the swarm: every task is shut down and removed. Resolves when nothing is left. */
  leave(): Promise<void>;
  /** Describes the node again, at once. */
  describe(): void;
  /** A manager said welcome and the session is open. */
  readonly connected: boolean;
  /** Why no manager can be reached; null while one can. */
  readonly problem: string | null;
  /** The assignments of this node. */
  readonly assignments: AssignmentState;
  statusOf(taskId: string): TaskStatus | null;
}

/** A worker's agent; call `start`. The executor is ready to use, the networks are not started. */
export function createAgent(options: AgentOptions): Agent {
  return new WorkerAgent(options);
}

class WorkerAgent implements Agent {
  readonly hostShutdown: HostShutdown;
  readonly #options: AgentOptions;
  readonly #session: Session;
  readonly #reports: StatusReports;
  readonly #semaphore = new Semaphore(startsAtOnceMax);
  readonly #runners = new Map<string, TaskRunner>();
  /** Last statuses of tasks that were removed, oldest first. A deposed leader of an earlier release may assign one again. */
  readonly #removed = new Map<string, TaskStatus>();
  #assignments: AssignmentState = noAssignments;
  #managers: readonly string[];
  #dataPathPort = defaultDataPathPort;
  /** Never on disk. */
  #networkSecrets: NetworkSecrets | undefined;
  #description: NodeDescription | null = null;
  /** The cluster address that this node reported last. */
  #clusterAddress: string;
  /** Random id of this process, so that managers can detect a copied machine. */
  readonly #instance: string;
  /** Updates are applied one after the other, each on disk before its tasks start. */
  #last: Promise<void> = Promise.resolve();
  /** Writes under way; a failed one is told once and does not stop what runs. */
  #writes: Promise<void> = Promise.resolve();
  /** Each session counts its revisions from 1. The networks get them with this added, so that a pass for an earlier session confirms nothing in this one. */
  #revisionBase = 0;
  /** The assignments that the networks got last, with their revision for them. Newer ones wait for the disk, and must not overtake each other. */
  #ofNetworks: AssignmentState = noAssignments;
  /** The open session has sent its assignments. */
  #isAssigned = false;
  #orphansKnown = false;
  /** Other nodes whose heartbeat is late at the leader. */
  #suspects: ReadonlySet<string> = new Set();
  #stopped = false;
  #leaving: (() => void) | null = null;
  /** Tasks whose container ended while no daemon ran, until their end is reported. */
  readonly #ended = new Set<string>();
  readonly #endsReported = new Signal();
  #stopNotice: ToManager | null = null;
  readonly #stopStored = new Signal();
  #cancelDescribe: () => void = () => {};
  #forgetAvailable: () => void = () => {};

  constructor(options: AgentOptions) {
    this.#options = options;
    this.#instance = options.random.id();
    this.#managers = options.managers;
    this.#clusterAddress = options.clusterAddress();
    this.#reports = new StatusReports(options.clock, (updates) =>
      this.#session.send({ kind: "status", updates }),
    );
    this.#session = new Session({
      timeouts: options.timeouts,
      ownAddress: () => this.#clusterAddress,
      connect: async (address, timeoutFactor) => {
        // If the hello called a dead container running, the leader would stop its replacement.
        if (this.#ended.size > 0) await this.#endsReported.wait(options.clock, endsReportedMs);
        this.#ended.clear();
        // Describe the node anew for each session: the last one may have ended because its address changed.
        await this.#describe().catch((error: unknown) => this.#describeFailed(error));
        return await options.connect(address, timeoutFactor);
      },
      managers: () => this.#managers,
      hello: () => ({
        kind: "hello",
        version: sessionVersion,
        nodeId: options.nodeId,
        description: this.#described(),
        clusterAddress: this.#clusterAddress,
        instance: this.#instance,
        ...(this.hostShutdown.hasBegun && { isShuttingDown: true }),
        statuses: this.#reports.all(),
      }),
      receive: (message) => this.#receive(message),
      onState: (connected) => {
        options.log.info({ connected }, "session");
        this.#isAssigned = false;
        this.#setSuspects([]);
        if (connected) this.#reports.restarted();
        if (connected && this.#stopNotice !== null) this.#session.send(this.#stopNotice);
        if (connected) this.hostShutdown.repeatNotice();
      },
      onGoodbye: (reason) => options.onGoodbye?.(reason),
      load: options.load ?? (() => null),
      clock: options.clock,
      random: options.random,
      log: options.log,
    });
    this.hostShutdown = new HostShutdown({
      clock: options.clock,
      log: options.log,
      session: this.#session,
      reports: this.#reports,
      runners: this.#runners,
      noticeStored: this.#stopStored,
    });
  }

  get connected(): boolean {
    return this.#session.connected;
  }

  get problem(): string | null {
    return this.#session.problem;
  }

  get assignments(): AssignmentState {
    return this.#assignments;
  }

  statusOf(taskId: string): TaskStatus | null {
    return this.#reports.get(taskId);
  }

  async start(): Promise<void> {
    const { db, describe, executor, networks } = this.#options;
    const state = await db.load();
    this.#assignments = restoredState(state);
    this.#description = await describe(this.#peerAddresses());
    this.#followAddress();
    this.#dataPathPort = state.dataPathPort;
    for (const { taskId, status } of state.statuses) {
      if (!this.#assignments.tasks.has(taskId)) continue;
      this.#reports.restore(taskId, status);
      if (status.state === "running") this.#ended.add(taskId);
    }
    // The kernel's networks are compared with what is wanted only when all that runs is known.
    for (const item of await executor.list()) {
      const task = this.#assignments.tasks.get(item.taskId);
      if (task === undefined) continue;
      if (item.state === "exited") {
        // A power cut can lose the stored status of a task that the managers know to be running.
        const { state = "assigned" } = this.#reports.get(task.id) ?? {};
        if (!isTerminal(state)) this.#ended.add(task.id);
        continue;
      }
      this.#ended.delete(task.id);
      networks.adopt(task, { ...item.networking, running: item.state === "running" });
    }
    this.#forgetAvailable = executor.onAvailable(() => {
      for (const runner of this.#runners.values()) runner.retryNow();
    });
    networks.onApplied((applied) => {
      const revision = applied - this.#revisionBase;
      if (this.#isAssigned && revision > 0) this.#session.send({ kind: "applied", revision });
    });
    this.#assignNetworks(this.#assignments);
    networks.start();
    for (const task of this.#assignments.tasks.values()) this.#run(task);
    this.#session.start();
    this.#describeLater();
  }

  describe(): void {
    this.#describe().catch((error: unknown) => this.#describeFailed(error));
  }

  announceStop(): Promise<void> {
    if (this.hostShutdown.hasBegun) return Promise.resolve();
    this.#stopNotice = { kind: "stopping", leavesSwarm: false };
    this.#session.send(this.#stopNotice);
    return this.#stopStored.wait(this.#options.clock, stopNoticeMs);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#forgetAvailable();
    this.#cancelDescribe();
    this.#session.stop();
    this.#reports.stop();
    for (const runner of this.#runners.values()) runner.stop();
    this.#options.networks.stop();
    await this.#last;
    await this.#writes;
  }

  async leave(): Promise<void> {
    this.#session.send({ kind: "stopping", leavesSwarm: true });
    this.#session.stop();
    this.#cancelDescribe();
    await this.#last;
    if (this.#runners.size > 0) {
      const left = new Promise<void>((resolve) => {
        this.#leaving = resolve;
      });
      for (const runner of this.#runners.values()) runner.unassign();
      await left;
    }
    this.#reports.stop();
    await this.#leaveNetworks();
    await this.#writes;
  }

  #receive(message: ToAgent): void {
    switch (message.kind) {
      case "membership": {
        const { kind: _, networkSecrets, ...membership } = message;
        this.#managers = membership.managers;
        this.#options.onMembership(membership);
        const hasOtherSecrets = !isSameSecrets(networkSecrets, this.#networkSecrets);
        this.#networkSecrets = networkSecrets;
        const hasOtherPort = membership.dataPathPort !== this.#dataPathPort;
        if (hasOtherPort) {
          this.#dataPathPort = membership.dataPathPort;
          this.#write("the data path port", this.#options.db.saveDataPathPort(this.#dataPathPort));
        }
        if (hasOtherPort || hasOtherSecrets) this.#assignNetworks();
        return;
      }
      case "registered":
        this.#options.onRegistered?.();
        return;
      case "stopping-stored":
        this.#stopStored.fire();
        return;
      case "suspects":
        this.#setSuspects(message.nodeIds);
        return;
      case "status-stored":
        this.#reports.stored(message.taskIds);
        return;
      case "assign-all":
        this.#revisionBase += this.#assignments.revision;
        this.#isAssigned = true;
        this.#apply(applyComplete(this.#assignments, message), true);
        return;
      case "assign-diff": {
        const update = applyIncremental(this.#assignments, message);
        if (update !== null) {
          this.#apply(update, false);
        } else {
          this.#session.restart(
            `assignments have a gap: ${message.from} follows ${this.#assignments.revision}`,
          );
        }
        return;
      }
      case "welcome":
      case "accepted":
      case "reopen":
      case "pace":
      case "heartbeat-reply":
      case "goodbye":
      case "image-found":
        return;
      default:
        message satisfies never;
    }
  }

  /** Applies an update: in memory at once, as the next message builds on it; on disk before tasks start. */
  #apply(update: AssignmentUpdate, all: boolean): void {
    this.#assignments = update.state;
    const base = this.#revisionBase;
    const saved = this.#options.db.saveAssignment(update.change);
    this.#last = this.#last
      .then(() => saved)
      .catch((error: unknown) => {
        // A full disk must not keep the node from doing what it is told; it is told again after a restart.
        this.#options.log.error({ error: errorMessage(error) }, "keeping the assignments failed");
      })
      .then(async () => {
        if (this.#stopped) return;
        this.#assignNetworks({ ...update.state, revision: base + update.state.revision });
        for (const id of update.removedTasks) {
          const runner = this.#runners.get(id);
          if (runner !== undefined) runner.unassign();
          else this.#forget(id);
        }
        for (const task of update.change.putTasks) this.#run(task);
        if (!all) return;
        // Secrets that a task waited for came with it.
        for (const runner of this.#runners.values()) runner.retryNow();
        await this.#removeOrphans();
      });
  }

  #run(task: AssignedTask): void {
    // Nothing runs for it: it holds the place of a container that a user made.
    if (task.attached !== undefined) return;
    const known = this.#runners.get(task.id);
    if (known !== undefined) {
      known.update(task);
      return;
    }
    // A leader that does not know of the shutdown still assigns tasks. They start after the boot.
    if (this.hostShutdown.hasBegun && !isTerminal(task.desired)) return;
    const { clock, db, executor, log, networks } = this.#options;
    const report = (taskId: string, status: TaskStatus): void => {
      const isWanted = this.#assignments.tasks.get(taskId)?.desired === "running";
      const isPassing = isWanted && status.error === null && isBefore(status.state, "running");
      this.#reports.put(taskId, status, isPassing);
      if (isTerminal(status.state) && this.#ended.delete(taskId) && this.#ended.size === 0) {
        this.#endsReported.fire();
      }
      this.#write(`the status of task ${taskId}`, db.saveStatus(taskId, status));
    };
    const last = this.#removed.get(task.id);
    if (last !== undefined) report(task.id, last);
    const runner = new TaskRunner(
      {
        executor,
        networks,
        clock,
        log,
        semaphore: this.#semaphore,
        contentOf: (one) => contentOf(one, () => this.#assignments, this.#described()),
        whyWait: (one) => {
          const volume = volumeOfPredecessor(one, this.#runners.values());
          return (
            volume &&
            `waiting for a task of the removed service ${one.serviceName} to release volume ${volume}`
          );
        },
        report,
        onRemoved: (taskId) => this.#onRemoved(taskId),
      },
      task,
      this.#reports.get(task.id),
    );
    this.#runners.set(task.id, runner);
    runner.start();
  }

  #onRemoved(taskId: string): void {
    const last = this.#reports.get(taskId);
    if (last !== null) this.#removed.set(taskId, last);
    const [oldest = ""] = this.#removed.keys();
    if (this.#removed.size > removedTasksMax) this.#removed.delete(oldest);
    this.#runners.delete(taskId);
    this.#reports.forget(taskId);
    this.#forget(taskId);
    if (this.#runners.size === 0) this.#leaving?.();
  }

  #forget(taskId: string): void {
    this.#write(`that task ${taskId} is gone`, this.#options.db.forgetTask(taskId));
  }

  /** Once, when a manager has told all: containers of tasks that nobody knows any more go. */
  async #removeOrphans(): Promise<void> {
    if (this.#orphansKnown) return;
    this.#orphansKnown = true;
    const { executor, log } = this.#options;
    try {
      for (const { taskId } of await executor.list()) {
        if (this.#assignments.tasks.has(taskId) || this.#runners.has(taskId)) continue;
        log.warn({ task: taskId }, "removing a container whose task is not known");
        await executor.remove(taskId);
      }
    } catch (error) {
      this.#orphansKnown = false;
      log.warn({ error: errorMessage(error) }, "removing orphans was put off");
    }
  }

  #setSuspects(nodeIds: readonly string[]): void {
    const others = nodeIds.filter((id) => id !== this.#options.nodeId);
    if (others.length === 0 && this.#suspects.size === 0) return;
    this.#suspects = new Set(others);
    this.#assignNetworks();
  }

  #assignNetworks(state: AssignmentState = this.#ofNetworks): void {
    this.#ofNetworks = state;
    this.#options.networks.assign({
      revision: state.revision,
      nodeId: this.#options.nodeId,
      localAddress: this.#described().dataPathAddress,
      ...(this.#described().externalDataPath && { isExternal: true }),
      dataPathPort: this.#dataPathPort,
      networks: [...state.networks.values()],
      peers: markSuspects([...state.peers.values()], this.#suspects),
      endpoints: [...state.endpoints.values()],
      ...(this.#networkSecrets !== undefined && { secrets: this.#networkSecrets }),
      ...(state.isTold && { places: placesOf(state.tasks.values()) }),
    });
  }

  #peerAddresses(): readonly string[] {
    const addresses = new Set<string>();
    for (const { nodeId, nodeAddress } of this.#assignments.peers.values()) {
      if (nodeId !== this.#options.nodeId) addresses.add(nodeAddress);
    }
    return [...addresses];
  }

  #described(): NodeDescription {
    const description = this.#description;
    if (description === null) throw new Error("the agent is started before it describes its node");
    return description;
  }

  /** Resolves when the kernel has none of our networks left, or after a bounded wait. */
  async #leaveNetworks(): Promise<void> {
    const { clock, networks } = this.#options;
    await new Promise<void>((resolve) => {
      const cancel = clock.wakeAt(after(clock.now(), leaveNetworksMs), resolve);
      networks.onApplied((revision) => {
        // A pass that was under way tells of what was assigned before.
        if (revision !== leftRevision) return;
        cancel();
        resolve();
      });
      this.#assignNetworks({ ...noAssignments, revision: leftRevision });
    });
  }

  #describeLater(): void {
    const { clock } = this.#options;
    this.#cancelDescribe = clock.wakeAt(after(clock.now(), describeMs), () => {
      this.#describe()
        .catch((error: unknown) => this.#describeFailed(error))
        .finally(() => {
          if (!this.#stopped) this.#describeLater();
        });
    });
  }

  /** Describes this node again, and sends the description if it changed. */
  async #describe(): Promise<void> {
    const description = await this.#options.describe(this.#peerAddresses());
    if (this.#stopped) return;
    const moved = this.#followAddress();
    if (JSON.stringify(description) !== JSON.stringify(this.#description)) {
      this.#description = description;
      this.#session.send({ kind: "describe", description });
      this.#assignNetworks();
    }
    if (moved) this.#session.restart("this node has another address");
  }

  /** True when this node has another address than before. A manager finds itself under it, for there may be no other. */
  #followAddress(): boolean {
    const before = this.#clusterAddress;
    const now = this.#options.clusterAddress();
    this.#clusterAddress = now;
    this.#managers = this.#managers.map((address) => (address === before ? now : address));
    return now !== before;
  }

  #describeFailed(error: unknown): void {
    this.#options.log.warn({ error: errorMessage(error) }, "describing this node failed");
  }

  #write(what: string, write: Promise<void>): void {
    const done = write.catch((error: unknown) => {
      this.#options.log.error({ error: errorMessage(error) }, `keeping ${what} failed`);
    });
    this.#writes = this.#writes.then(() => done);
  }
}

function placesOf(tasks: Iterable<AssignedTask>): readonly HeldAttachment[] {
  return [...tasks].flatMap(({ id: taskId, attached, attachments }) =>
    attached === undefined
      ? []
      : attachments.map(({ networkId }) => ({ taskId, containerId: attached.id, networkId })),
  );
}

function isSameSecrets(a: NetworkSecrets | undefined, b: NetworkSecrets | undefined): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}
