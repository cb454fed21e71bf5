/**
 * A node's agent receives assignments, runs their tasks and reports their statuses. Tasks keep
 * running while no manager is reachable.
 */

import { after } from "../lib/clock.ts";
import { errorMessage } from "../lib/errors.ts";
import { Semaphore } from "../lib/semaphore.ts";
import { defaultDataPathPort } from "../model/defaults.ts";
import type { NetworkSecrets } from "../model/encryption.ts";
import type { NodeDescription } from "../model/node.ts";
import type { TaskStatus } from "../model/task.ts";
import { isBefore, isTerminal } from "../model/task-state.ts";
import type { NetworkAssignment } from "../overlay-net/node/networks.ts";
import { markSuspects } from "../overlay-net/plan/backends.ts";
import {
  type AssignedTask,
  sessionVersion,
  type ToAgent,
  type ToManager,
} from "../wire/session.ts";
import type { AgentOptions } from "./agent-options.ts";
import type { AgentContext, AgentPart } from "./agent-part.ts";
import {
  type AssignmentState,
  type AssignmentUpdate,
  applyComplete,
  applyIncremental,
  noAssignments,
  restoredState,
} from "./assignments.ts";
import { findProxyAttachment, heldAttachments } from "./attachments.ts";
import { blockedReason, findNodeFault } from "./condition-source.ts";
import { HostShutdown } from "./host-shutdown.ts";
import { TaskLeases } from "./leases.ts";
import { concurrentStartsMax, describeMs, leaveNetworksMs, removedTasksMax } from "./limits.ts";
import { stopSoleTasks, withoutPublishedPorts } from "./removal.ts";
import { Session } from "./session.ts";
import { Signal } from "./signal.ts";
import { StatusReports } from "./status-reports.ts";
import { resolveTaskContent } from "./task-content.ts";
import { TaskRunner } from "./task-runner.ts";
import { findHandoverReason } from "./volume-handover.ts";

/**
 * How long a stopping daemon waits for the leader to store its notice. It is long enough for an
 * election.
 */
const stopNoticeMs = 3_000;
/**
 * How long a starting agent waits for the exit statuses of containers that exited while the daemon
 * was down.
 */
const exitReportWaitMs = 5_000;
/**
 * The revision of the empty assignment that a leaving node applies. Managers count revisions from 1.
 */
const leaveRevision = 0;

export type { AgentMembership, AgentOptions } from "./agent-options.ts";

export interface Agent {
  /**
   * Restores the previous tasks and then connects to a manager. Rejects if the database is corrupt.
   */
  start(): Promise<void>;
  /**
   * Notifies the leader that this daemon is stopping. Resolves when the notice is stored, or after
   * a short timeout.
   */
  announceStop(): Promise<void>;
  /** Hands over and stops the tasks when the host shuts down. */
  readonly hostShutdown: Pick<HostShutdown, "handOver" | "stopTasks">;
  /** Stops the agent. Its containers keep running. */
  stop(): Promise<void>;
  /** Leaves the swarm, which stops and removes every task. Resolves when nothing is left. */
  leave(): Promise<void>;
  /**
   * Records that the node was removed from the swarm, or is a member again. A removed node closes
   * its published ports, and stops the tasks that must not run twice. It may be called before `start`.
   */
  setRemoved(isRemoved: boolean): void;
  /** Refreshes the node's description immediately. */
  describe(): void;
  /** True while a session is open and a manager has sent its welcome. */
  readonly connected: boolean;
  /** The reason why no manager is reachable, or null. */
  readonly problem: string | null;
  /** The assignments of this node. */
  readonly assignments: AssignmentState;
  readonly parts: readonly AgentPart[];
  statusOf(taskId: string): TaskStatus | null;
}

/**
 * Creates an agent, which does nothing until `start` is called. The executor must be ready, and the
 * networks must not be started yet.
 */
export function createAgent(options: AgentOptions): Agent {
  return new WorkerAgent(options);
}

class WorkerAgent implements Agent {
  readonly hostShutdown: HostShutdown;
  readonly parts: readonly AgentPart[];
  readonly #options: AgentOptions;
  readonly #session: Session;
  readonly #reports: StatusReports;
  readonly #leases: TaskLeases;
  readonly #semaphore = new Semaphore(concurrentStartsMax);
  readonly #runners = new Map<string, TaskRunner>();
  /**
   * The last statuses of removed tasks, oldest first. They are kept because a deposed leader that
   * runs an earlier release may assign such a task again.
   */
  readonly #removedTaskStatuses = new Map<string, TaskStatus>();
  #assignments: AssignmentState = noAssignments;
  #managers: readonly string[];
  #dataPathPort = defaultDataPathPort;
  /** The network secrets are never written to disk. */
  #networkSecrets: NetworkSecrets | undefined;
  #description: NodeDescription | null = null;
  /** The cluster address that this node reported last. */
  #clusterAddress: string;
  /** A random ID for this process, so that managers can detect a cloned host. */
  readonly #instance: string;
  /**
   * The chain of assignment updates. They are applied in order, and each is saved before its tasks
   * start.
   */
  #updates: Promise<void> = Promise.resolve();
  /** The chain of pending database writes. A failed write is logged and does not stop any task. */
  #writes: Promise<void> = Promise.resolve();
  /**
   * Each session counts revisions from 1. This offset is added to the revisions that are passed to
   * the networks, so that a network update from an earlier session is not mistaken for one from
   * this session.
   */
  #revisionBase = 0;
  /**
   * The assignments that were last passed to the networks. Newer ones may still be waiting for the
   * disk and must not be passed early.
   */
  #networkAssignments: AssignmentState = noAssignments;
  /** True once the current session has sent its assignments. */
  #isAssigned = false;
  #orphansChecked = false;
  /** The other nodes whose heartbeat is late at the leader. */
  #suspects: ReadonlySet<string> = new Set();
  #stopped = false;
  #isRemoved = false;
  #onAllTasksRemoved: (() => void) | null = null;
  /** The tasks whose container exited while the daemon was down, until their exit is reported. */
  readonly #unreportedExits = new Set<string>();
  readonly #exitsReported = new Signal();
  #stopNotice: ToManager | null = null;
  readonly #stopNoticeStored = new Signal();
  #cancelDescribe: () => void = () => {};
  #unsubscribeAvailable: () => void = () => {};
  #unsubscribeConditions: () => void = () => {};
  /** The tasks whose container was started before this agent. No condition holds them up. */
  readonly #adoptedTasks = new Set<string>();

  constructor(options: AgentOptions) {
    this.#options = options;
    this.#instance = options.random.id();
    this.#managers = options.managers;
    this.#clusterAddress = options.clusterAddress();
    this.#reports = new StatusReports(options.clock, (updates) =>
      this.#session.send({ kind: "status", updates }),
    );
    this.#leases = new TaskLeases(options, this.#runners, (message) => this.#session.send(message));
    const context: AgentContext = {
      clock: options.clock,
      log: options.log,
      send: (message) => this.#session.send(message),
      assignments: () => this.#assignments,
      isAssigned: () => this.#isAssigned,
      isRunning: (taskId) => this.#reports.get(taskId)?.state === "running",
      retryTasks: (isAffected) => {
        for (const runner of this.#runners.values()) if (isAffected(runner.task)) runner.retryNow();
      },
      refreshNetworks: () => this.#assignNetworks(),
    };
    this.parts = options.createParts?.(context) ?? [];
    this.#session = new Session({
      timeouts: options.timeouts,
      ownAddress: () => this.#clusterAddress,
      connect: async (address, timeoutFactor) => {
        // If the hello reported a dead container as running, the leader would stop its replacement.
        if (this.#unreportedExits.size > 0)
          await this.#exitsReported.wait(options.clock, exitReportWaitMs);
        this.#unreportedExits.clear();
        // Refresh the description for each session, because the last one may have ended due to an
        // address change.
        await this.#describe().catch((error: unknown) => this.#logDescribeError(error));
        return await options.connect(address, timeoutFactor);
      },
      managers: () => this.#managers,
      hello: () => ({
        kind: "hello",
        version: sessionVersion,
        nodeId: options.nodeId,
        description: this.#requireDescription(),
        clusterAddress: this.#clusterAddress,
        instance: this.#instance,
        ...(this.hostShutdown.hasBegun && { isShuttingDown: true }),
        statuses: this.#reports.snapshotForHello(),
      }),
      receive: (message) => this.#receive(message),
      onState: (connected) => {
        options.log.info({ connected }, "session state changed");
        this.#isAssigned = false;
        this.#setSuspects([]);
        if (connected) this.#reports.onSessionStarted();
        if (connected && this.#stopNotice !== null) this.#session.send(this.#stopNotice);
        if (connected) this.hostShutdown.repeatNotice();
        if (connected) this.#leases.request();
        if (connected) for (const part of this.parts) part.sessionOpened?.();
      },
      onGoodbye: (reason) => {
        // Managers that were restored from an older backup replace the tasks of an unknown node too.
        if (reason === "unknown-node") this.#stopSoleTasks();
        options.onGoodbye?.(reason);
      },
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
      noticeStored: this.#stopNoticeStored,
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
    this.#description = this.#withConditions(await describe(this.#peerAddresses()));
    this.#refreshClusterAddress();
    this.#dataPathPort = state.dataPathPort;
    for (const { taskId, status } of state.statuses) {
      if (!this.#assignments.tasks.has(taskId)) continue;
      this.#reports.restore(taskId, status);
      if (status.state === "running") this.#unreportedExits.add(taskId);
    }
    // Adopt all existing containers before the networks start to reconcile the kernel's state.
    for (const item of await executor.list()) {
      const task = this.#assignments.tasks.get(item.taskId);
      if (task === undefined) continue;
      if (item.state !== "created") {
        for (const part of this.parts) part.taskAdopted?.(task.id);
        this.#adoptedTasks.add(task.id);
      }
      if (item.state === "exited") {
        // A power failure can lose the saved status of a task that the managers know to be running.
        const { state = "assigned" } = this.#reports.get(task.id) ?? {};
        if (!isTerminal(state)) this.#unreportedExits.add(task.id);
        continue;
      }
      this.#unreportedExits.delete(task.id);
      networks.adopt(task, { ...item.networking, running: item.state === "running" });
    }
    this.#unsubscribeAvailable = executor.onAvailable(() => {
      for (const runner of this.#runners.values()) runner.retryNow();
    });
    this.#unsubscribeConditions =
      this.#options.conditions?.onChange(() => {
        // The leader withdraws the unstarted tasks of a blocked node, so it must know which they are.
        if (this.#session.connected) this.#reports.sendAll();
        this.#setDescription(this.#requireDescription());
        for (const runner of this.#runners.values()) runner.retryNow();
      }) ?? (() => {});
    networks.onApplied((applied) => {
      const revision = applied - this.#revisionBase;
      if (this.#isAssigned && revision > 0) this.#session.send({ kind: "applied", revision });
      for (const part of this.parts) part.networksApplied?.(applied);
    });
    for (const part of this.parts) await part.start?.(this.#dataPathPort);
    this.#assignNetworks(this.#assignments);
    networks.start();
    for (const task of this.#assignments.tasks.values()) this.#runTask(task);
    if (this.#isRemoved) this.#stopSoleTasks();
    this.#session.start();
    this.#scheduleDescribe();
  }

  describe(): void {
    this.#describe().catch((error: unknown) => this.#logDescribeError(error));
  }

  setRemoved(isRemoved: boolean): void {
    if (isRemoved === this.#isRemoved) return;
    this.#isRemoved = isRemoved;
    if (this.#description === null || this.#stopped) return;
    this.#assignNetworks();
    if (isRemoved) this.#stopSoleTasks();
  }

  announceStop(): Promise<void> {
    if (this.hostShutdown.hasBegun) return Promise.resolve();
    this.#stopNotice = { kind: "stopping", leavesSwarm: false };
    this.#session.send(this.#stopNotice);
    return this.#stopNoticeStored.wait(this.#options.clock, stopNoticeMs);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#unsubscribeAvailable();
    this.#unsubscribeConditions();
    this.#options.conditions?.setClockOffset(0);
    this.#leases.stop();
    this.#cancelDescribe();
    this.#session.stop();
    this.#reports.stop();
    for (const runner of this.#runners.values()) runner.stop();
    this.#options.networks.stop();
    await Promise.all(this.parts.map((part) => part.stop?.()));
    await this.#updates;
    await this.#writes;
  }

  async leave(): Promise<void> {
    this.#session.send({ kind: "stopping", leavesSwarm: true });
    this.#session.stop();
    this.#cancelDescribe();
    await this.#updates;
    if (this.#runners.size > 0) {
      const allRemoved = new Promise<void>((resolve) => {
        this.#onAllTasksRemoved = resolve;
      });
      for (const runner of this.#runners.values()) runner.unassign();
      await allRemoved;
    }
    this.#reports.stop();
    for (const part of this.parts) await part.leave?.();
    await this.#leaveNetworks();
    await this.#writes;
  }

  #receive(message: ToAgent): void {
    switch (message.kind) {
      case "membership": {
        const { kind: _, networkSecrets, ...membership } = message;
        this.#managers = membership.managers;
        this.#options.onMembership(membership);
        const secretsChanged = !isSameSecrets(networkSecrets, this.#networkSecrets);
        this.#networkSecrets = networkSecrets;
        const portChanged = membership.dataPathPort !== this.#dataPathPort;
        if (portChanged) {
          this.#dataPathPort = membership.dataPathPort;
          for (const part of this.parts) part.dataPathPortChanged?.(this.#dataPathPort);
          this.#trackWrite(
            "the data path port",
            this.#options.db.saveDataPathPort(this.#dataPathPort),
          );
        }
        if (portChanged || secretsChanged) this.#assignNetworks();
        return;
      }
      case "registered":
        this.#options.onRegistered?.();
        return;
      case "stopping-stored":
        this.#stopNoticeStored.fire();
        return;
      case "suspects":
        this.#setSuspects(message.nodeIds);
        return;
      case "clock-offset":
        this.#options.conditions?.setClockOffset(message.offsetMs, message.confirmedTimeMs);
        return;
      case "lease-grant":
        this.#leases.onGranted(message);
        return;
      case "status-stored":
        this.#reports.stored(message.taskIds);
        return;
      case "assign-all":
        for (const part of this.parts) part.firstAssignments?.(message);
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
            `assignments have a gap: the diff is based on revision ${message.from}, but this node has revision ${this.#assignments.revision}`,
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
        for (const part of this.parts) part.receive?.(message);
    }
  }

  /**
   * Applies an update in memory immediately, because the next message builds on it. The update is
   * saved to disk before its tasks start.
   */
  #apply(update: AssignmentUpdate, isFullAssignment: boolean): void {
    this.#assignments = update.state;
    for (const part of this.parts) part.observe?.();
    const base = this.#revisionBase;
    const saved = this.#options.db.saveAssignment(update.change);
    this.#updates = this.#updates
      .then(() => saved)
      .catch((error: unknown) => {
        // A full disk must not keep the node from running its tasks. The assignments are sent again
        // after a restart.
        this.#options.log.error({ error: errorMessage(error) }, "saving the assignments failed");
      })
      .then(async () => {
        if (this.#stopped) return;
        this.#assignNetworks({ ...update.state, revision: base + update.state.revision });
        for (const id of update.removedTasks) {
          const runner = this.#runners.get(id);
          if (runner !== undefined) runner.unassign();
          else this.#forgetTask(id);
        }
        for (const task of update.change.putTasks) this.#runTask(task);
        if (!isFullAssignment) return;
        // A full assignment includes the secrets that tasks may be waiting for.
        for (const runner of this.#runners.values()) runner.retryNow();
        await this.#removeOrphans();
      });
  }

  #runTask(task: AssignedTask): void {
    // An attachment task only reserves the address of a standalone container, so there is nothing
    // to run.
    if (task.attached !== undefined) return;
    const existing = this.#runners.get(task.id);
    if (existing !== undefined) {
      existing.update(task);
      return;
    }
    // A leader that is unaware of the shutdown still assigns tasks. They start after the next boot.
    if (this.hostShutdown.hasBegun && !isTerminal(task.desired)) return;
    const { clock, conditions, db, executor, log, networks } = this.#options;
    const report = (taskId: string, status: TaskStatus): void => {
      const shouldRun = this.#assignments.tasks.get(taskId)?.desired === "running";
      const isTransient = shouldRun && status.error === null && isBefore(status.state, "running");
      this.#reports.put(taskId, status, isTransient);
      if (
        isTerminal(status.state) &&
        this.#unreportedExits.delete(taskId) &&
        this.#unreportedExits.size === 0
      ) {
        this.#exitsReported.fire();
      }
      this.#trackWrite(`the status of task ${taskId}`, db.saveStatus(taskId, status));
      if (isTerminal(status.state)) for (const part of this.parts) part.taskEnded?.(task);
    };
    const lastStatus = this.#removedTaskStatuses.get(task.id);
    if (lastStatus !== undefined) report(task.id, lastStatus);
    const runner = new TaskRunner(
      {
        executor,
        networks,
        clock,
        log,
        semaphore: this.#semaphore,
        leases: this.#leases,
        hooks: this.parts,
        resolveContent: (assignedTask) =>
          resolveTaskContent(assignedTask, () => this.#assignments, this.#requireDescription()),
        getWaitReason: (assignedTask, step) =>
          (this.#adoptedTasks.has(task.id) ? null : blockedReason(conditions)) ??
          findHandoverReason(assignedTask, step, this.#runners.values()),
        listPublishedPorts: () =>
          this.#assignments.endpoints.get(task.serviceId)?.ingressPorts.map((p) => p.target) ?? [],
        findNodeFault: (error) => findNodeFault(conditions, task, error),
        report,
        save: (taskId, status) => db.saveStatus(taskId, status),
        onRemoved: (taskId) => this.#onRemoved(taskId),
      },
      task,
      this.#reports.get(task.id),
    );
    this.#runners.set(task.id, runner);
    this.#leases.track(task);
    runner.start();
  }

  #stopSoleTasks(): void {
    // The last assignments may not have their runners yet.
    void this.#updates.then(() =>
      stopSoleTasks(this.#runners.values(), this.parts, this.#options.log),
    );
  }

  #onRemoved(taskId: string): void {
    const lastStatus = this.#reports.get(taskId);
    if (lastStatus !== null) this.#removedTaskStatuses.set(taskId, lastStatus);
    const [oldest = ""] = this.#removedTaskStatuses.keys();
    if (this.#removedTaskStatuses.size > removedTasksMax) this.#removedTaskStatuses.delete(oldest);
    this.#runners.delete(taskId);
    this.#adoptedTasks.delete(taskId);
    this.#reports.forget(taskId);
    this.#forgetTask(taskId);
    if (this.#runners.size === 0) this.#onAllTasksRemoved?.();
  }

  #forgetTask(taskId: string): void {
    this.#trackWrite(`the removal of task ${taskId}`, this.#options.db.forgetTask(taskId));
  }

  /** Removes the containers of unknown tasks. It runs once, after the first full assignment. */
  async #removeOrphans(): Promise<void> {
    if (this.#orphansChecked) return;
    this.#orphansChecked = true;
    const { executor, log } = this.#options;
    try {
      for (const { taskId } of await executor.list()) {
        if (this.#assignments.tasks.has(taskId) || this.#runners.has(taskId)) continue;
        log.warn({ task: taskId }, "removing a container whose task is not known");
        await executor.remove(taskId);
      }
    } catch (error) {
      this.#orphansChecked = false;
      log.warn({ error: errorMessage(error) }, "failed to remove orphaned containers; will retry");
    }
  }

  #setSuspects(nodeIds: readonly string[]): void {
    const others = nodeIds.filter((id) => id !== this.#options.nodeId);
    if (others.length === 0 && this.#suspects.size === 0) return;
    this.#suspects = new Set(others);
    this.#assignNetworks();
  }

  #assignNetworks(state: AssignmentState = this.#networkAssignments): void {
    this.#networkAssignments = state;
    const [mesh = null] = this.parts.flatMap((part) => part.tunnels?.() ?? []);
    const suspects = new Set([...this.#suspects, ...(mesh?.unreachable ?? [])]);
    const full: NetworkAssignment = {
      revision: state.revision,
      nodeId: this.#options.nodeId,
      localAddress: this.#requireDescription().dataPathAddress,
      ...(this.#requireDescription().externalDataPath && { isExternal: true }),
      dataPathPort: this.#dataPathPort,
      networks: [...state.networks.values()],
      peers: markSuspects([...state.peers.values()], suspects),
      ...(mesh !== null && { mesh }),
      endpoints: [...state.endpoints.values()],
      tasks: [...state.tasks.values()],
      ...(this.#networkSecrets !== undefined && { secrets: this.#networkSecrets }),
      ...(state.isSynced && { places: heldAttachments(state.tasks.values()) }),
      ...findProxyAttachment(state.tasks.values()),
    };
    const assignment = this.#isRemoved ? withoutPublishedPorts(full) : full;
    for (const part of this.parts) part.networksAssigned?.(assignment, state.tasks.values());
    this.#options.networks.assign(assignment);
  }

  #peerAddresses(): readonly string[] {
    const addresses = new Set<string>();
    for (const { nodeId, nodeAddress } of this.#assignments.peers.values()) {
      if (nodeId !== this.#options.nodeId) addresses.add(nodeAddress);
    }
    return [...addresses];
  }

  #requireDescription(): NodeDescription {
    const description = this.#description;
    if (description === null)
      throw new Error("the agent must be started before its description is used");
    return description;
  }

  /** Resolves when all of the swarm's networks are removed from the kernel, or after a timeout. */
  async #leaveNetworks(): Promise<void> {
    const { clock, networks } = this.#options;
    await new Promise<void>((resolve) => {
      const cancel = clock.wakeAt(after(clock.now(), leaveNetworksMs), resolve);
      networks.onApplied((revision) => {
        // Ignore a network update that was already in progress, which reports an earlier revision.
        if (revision !== leaveRevision) return;
        cancel();
        resolve();
      });
      this.#assignNetworks({ ...noAssignments, revision: leaveRevision });
    });
  }

  #scheduleDescribe(): void {
    const { clock } = this.#options;
    this.#cancelDescribe = clock.wakeAt(after(clock.now(), describeMs), () => {
      this.#describe()
        .catch((error: unknown) => this.#logDescribeError(error))
        .finally(() => {
          if (!this.#stopped) this.#scheduleDescribe();
        });
    });
  }

  /** Refreshes the node's description, and sends it if it has changed. */
  async #describe(): Promise<void> {
    const description = await this.#options.describe(this.#peerAddresses());
    if (this.#stopped) return;
    const addressChanged = this.#refreshClusterAddress();
    this.#setDescription(description);
    if (addressChanged) this.#session.restart("this node's address has changed");
  }

  #setDescription(base: NodeDescription): void {
    const description = this.#withConditions(base);
    if (JSON.stringify(description) === JSON.stringify(this.#description)) return;
    this.#description = description;
    this.#session.send({ kind: "describe", description });
    this.#assignNetworks();
  }

  /** The conditions are added here, because `describe` starts programs and a sick node may not. */
  #withConditions({ conditions: _, ...description }: NodeDescription): NodeDescription {
    const conditions = this.#options.conditions?.current() ?? [];
    return conditions.length === 0 ? description : { ...description, conditions };
  }

  /**
   * Returns true if this node's address has changed. It also updates the node's own entry in the
   * manager list, because it may be the only manager.
   */
  #refreshClusterAddress(): boolean {
    const before = this.#clusterAddress;
    const current = this.#options.clusterAddress();
    this.#clusterAddress = current;
    this.#managers = this.#managers.map((address) => (address === before ? current : address));
    return current !== before;
  }

  #logDescribeError(error: unknown): void {
    this.#options.log.warn({ error: errorMessage(error) }, "describing this node failed");
  }

  #trackWrite(description: string, write: Promise<void>): void {
    const done = write.catch((error: unknown) => {
      this.#options.log.error({ error: errorMessage(error) }, `saving ${description} failed`);
    });
    this.#writes = this.#writes.then(() => done);
  }
}

function isSameSecrets(a: NetworkSecrets | undefined, b: NetworkSecrets | undefined): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}
