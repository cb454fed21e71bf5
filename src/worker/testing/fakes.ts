/**
 * In-memory fakes of the executor, the networks, the worker database and a manager. Tests can
 * inject failures into them.
 */

import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { defaultDataPathPort } from "../../model/defaults.ts";
import type { Network } from "../../model/network.ts";
import type { TaskStatus } from "../../model/task.ts";
import { taskContainerId } from "../../model/task-container-id.ts";
import { aTaskSpec } from "../../model/testing/rows.ts";
import {
  type NetworkAssignment,
  type Networking,
  type Networks,
  noNetworking,
} from "../../overlay-net/node/networks.ts";
import type { AttachmentClient } from "../../overlay-net/node/overlay-attachments.ts";
import type {
  AssignedTask,
  NetworkPeer,
  ServiceEndpoint,
  ToAgent,
  ToManager,
} from "../../wire/session.ts";
import type { ExecutedTask, Executor, TaskExit } from "../executor.ts";
import type { AgentChannel } from "../session.ts";
import type { WorkerDb, WorkerState } from "../worker-db.ts";

export function anAssignedTask(id: string, overrides: Partial<AssignedTask> = {}): AssignedTask {
  return {
    id,
    serviceId: "service",
    serviceName: "web",
    slot: 1,
    nodeId: "n1",
    spec: aTaskSpec(),
    desired: "running",
    attachments: [],
    serviceLabels: {},
    hostPorts: [],
    genericResources: [],
    ...overrides,
  };
}

export function anExit(exitCode: number, overrides: Partial<TaskExit> = {}): TaskExit {
  return {
    exitCode,
    known: true,
    oomKilled: false,
    finishedAt: 0 as InstantMs,
    error: "",
    ...overrides,
  };
}

export interface FakeContainer {
  state: ExecutedTask["state"];
  exit: TaskExit | null;
  readonly waiters: ((exit: TaskExit) => void)[];
}

export class FakeExecutor implements Executor {
  readonly calls: string[] = [];
  readonly containers: Map<string, FakeContainer> = new Map();
  /** The errors to throw, by step name. Each call of the step consumes one error. */
  readonly failures: Map<string, Error[]> = new Map();
  /** The promises that block steps, by step name. A step waits until its promise resolves. */
  readonly blockedSteps: Map<string, Promise<void>> = new Map();

  /** The IDs of the tasks whose health check fails. */
  readonly unhealthy: Set<string> = new Set();

  readonly #availableListeners = new Set<() => void>();

  onAvailable(listener: () => void): () => void {
    this.#availableListeners.add(listener);
    return () => this.#availableListeners.delete(listener);
  }

  /** Notifies listeners that the executor is available again. */
  notifyAvailable(): void {
    for (const listener of this.#availableListeners) listener();
  }

  async #runStep(name: string, taskId: string): Promise<void> {
    this.calls.push(`${name} ${taskId}`);
    await this.blockedSteps.get(name);
    const error = this.failures.get(name)?.shift();
    if (error !== undefined) throw error;
  }

  async fetch(): Promise<void> {}

  async prepare(task: AssignedTask, signal: AbortSignal): Promise<void> {
    await this.#runStep("prepare", task.id);
    signal.throwIfAborted();
  }

  async create(
    task: AssignedTask,
  ): Promise<{ readonly containerId: string; readonly hasEnded: boolean }> {
    await this.#runStep("create", task.id);
    if (!this.containers.has(task.id)) {
      this.containers.set(task.id, { state: "created", exit: null, waiters: [] });
    }
    return {
      containerId: taskContainerId(task.id),
      hasEnded: this.#requireContainer(task.id).state === "exited",
    };
  }

  async start(taskId: string): Promise<{ readonly containerId: string; readonly pid: number }> {
    await this.#runStep("start", taskId);
    const container = this.#requireContainer(taskId);
    if (container.state === "created") container.state = "running";
    return { containerId: taskContainerId(taskId), pid: 42 };
  }

  async waitUntilHealthy(taskId: string, signal: AbortSignal): Promise<boolean> {
    await this.blockedSteps.get("works");
    signal.throwIfAborted();
    return !this.unhealthy.has(taskId);
  }

  async wait(taskId: string, signal: AbortSignal): Promise<TaskExit> {
    await this.#runStep("wait", taskId);
    const container = this.#requireContainer(taskId);
    if (container.exit !== null) return container.exit;
    return await new Promise((resolve, reject) => {
      container.waiters.push(resolve);
      signal.addEventListener("abort", () => reject(signal.reason), { once: true });
    });
  }

  async shutdown(taskId: string): Promise<TaskExit | null> {
    await this.#runStep("shutdown", taskId);
    const container = this.containers.get(taskId);
    if (container?.state !== "running") return container?.exit ?? null;
    this.end(taskId, anExit(143));
    return anExit(143);
  }

  async remove(taskId: string): Promise<void> {
    await this.#runStep("remove", taskId);
    this.containers.delete(taskId);
  }

  list(): Promise<readonly ExecutedTask[]> {
    return Promise.resolve(
      [...this.containers].map(([taskId, { state }]) => ({
        taskId,
        containerId: taskContainerId(taskId),
        state,
        networking: noNetworking,
      })),
    );
  }

  /** Simulates the exit of the task's process. */
  end(taskId: string, exit: TaskExit): void {
    const container = this.#requireContainer(taskId);
    container.state = "exited";
    container.exit = exit;
    for (const waiter of container.waiters.splice(0)) waiter(exit);
  }

  #requireContainer(taskId: string): FakeContainer {
    const container = this.containers.get(taskId);
    if (container === undefined) throw failure("not-found", `No such container: ${taskId}`);
    return container;
  }
}

export class FakeNetworks implements Networks {
  readonly calls: string[] = [];
  assignment: NetworkAssignment | null = null;
  /** The network configuration that `connect` returns for every task. */
  networking: Networking = noNetworking;
  /** If true, an assignment is applied only when the test calls `finish`. */
  isSlow = false;
  #listener: (revision: number) => void = () => {};

  adopt(task: AssignedTask): void {
    this.calls.push(`adopt ${task.id}`);
  }
  start(): void {
    this.calls.push("start");
  }
  stop(): void {
    this.calls.push("stop");
  }
  assign(assignment: NetworkAssignment): void {
    this.assignment = assignment;
    if (!this.isSlow) this.finish(assignment);
  }
  finish({ revision }: NetworkAssignment): void {
    this.#listener(revision);
  }
  prepare(task: AssignedTask): Promise<void> {
    this.calls.push(`prepare ${task.id}`);
    return Promise.resolve();
  }
  connect(task: AssignedTask): Promise<Networking> {
    this.calls.push(`connect ${task.id}`);
    return Promise.resolve(this.networking);
  }
  attach(task: AssignedTask): Promise<void> {
    this.calls.push(`attach ${task.id}`);
    return Promise.resolve();
  }
  release(taskId: string): void {
    this.calls.push(`release ${taskId}`);
  }
  onApplied(listener: (revision: number) => void): void {
    this.#listener = listener;
  }
}

export class MemoryWorkerDb implements WorkerDb {
  revision = 0;
  port: number = defaultDataPathPort;
  readonly tasks: Map<string, AssignedTask> = new Map();
  readonly statuses: Map<string, TaskStatus> = new Map();
  readonly networks: Map<string, Network> = new Map();
  readonly peers: Map<string, NetworkPeer> = new Map();
  readonly endpoints: Map<string, ServiceEndpoint> = new Map();

  load(): Promise<WorkerState> {
    return Promise.resolve({
      revision: this.revision,
      dataPathPort: this.port,
      tasks: [...this.tasks.values()],
      statuses: [...this.statuses].map(([taskId, status]) => ({ taskId, status })),
      networks: [...this.networks.values()],
      peers: [...this.peers.values()],
      endpoints: [...this.endpoints.values()],
    });
  }
  saveAssignment(change: Parameters<WorkerDb["saveAssignment"]>[0]): Promise<void> {
    this.revision = change.revision;
    for (const item of change.putTasks) this.tasks.set(item.id, item);
    for (const item of change.putNetworks) this.networks.set(item.id, item);
    for (const id of change.removeNetworks) this.networks.delete(id);
    for (const item of change.putPeers) this.peers.set(item.key, item);
    for (const key of change.removePeers) this.peers.delete(key);
    for (const item of change.putEndpoints) this.endpoints.set(item.key, item);
    for (const key of change.removeEndpoints) this.endpoints.delete(key);
    return Promise.resolve();
  }
  saveDataPathPort(port: number): Promise<void> {
    this.port = port;
    return Promise.resolve();
  }
  saveStatus(taskId: string, status: TaskStatus): Promise<void> {
    this.statuses.set(taskId, status);
    return Promise.resolve();
  }
  forgetTask(taskId: string): Promise<void> {
    this.tasks.delete(taskId);
    this.statuses.delete(taskId);
    return Promise.resolve();
  }
  close(): Promise<void> {
    return Promise.resolve();
  }
}

/** The manager side of one session. */
export class FakeManager {
  readonly received: ToManager[] = [];
  closeReason: string | null = null;
  answersHeartbeats = true;
  #receive: (message: ToAgent) => void = () => {};
  #onClosed: (reason: string) => void = () => {};

  readonly channel: AgentChannel = {
    send: (message) => {
      this.received.push(message);
      if (message.kind === "heartbeat" && this.answersHeartbeats) {
        this.sendToAgent({ kind: "heartbeat-reply", sequence: message.sequence });
      }
    },
    onMessage: (receive) => {
      this.#receive = receive;
    },
    onClose: (closed) => {
      this.#onClosed = closed;
      if (this.closeReason !== null) closed(this.closeReason);
    },
    close: (reason) => this.close(reason),
  };

  sendToAgent(message: ToAgent): void {
    if (this.closeReason === null) this.#receive(message);
  }

  welcome(): void {
    this.sendToAgent({ kind: "welcome", session: "s", heartbeatMs: 1_000 });
  }

  close(reason: string): void {
    if (this.closeReason !== null) return;
    this.closeReason = reason;
    this.#onClosed(reason);
  }

  /** All received statuses, including those in hello messages, formatted as `<task ID> <state>`. */
  get statuses(): readonly string[] {
    return this.received.flatMap((message) =>
      message.kind === "hello"
        ? message.statuses.map((item) => `${item.taskId} ${item.status.state}`)
        : message.kind === "status"
          ? message.updates.map((item) => `${item.taskId} ${item.status.state}`)
          : [],
    );
  }
}

/** An attachment client for a node that is not part of a swarm. */
export const noManagers: AttachmentClient = {
  find: (reference) => Promise.reject(failure("not-found", `network ${reference} not found`)),
  attach: (_, name) => Promise.reject(failure("not-found", `network ${name} not found`)),
  detach: () => Promise.resolve(),
};
