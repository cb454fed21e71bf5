/**
 * The container engine of one node. It creates containers from images, runs them through the native
 * core, and recovers them after a crash.
 */

import type { ContainerControl, ExecBackend } from "../backend/containers.ts";
import type { Clock } from "../lib/clock.ts";
import { errorMessage, failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import { type Container, type ContainerHealth, isFinishedTask } from "../model/container.ts";
import type { TaskSpec } from "../model/task.ts";
import { imageActor } from "../specs/image/image-event.ts";
import type { ImageStore } from "../specs/image/image-store.ts";
import type { NativeExit } from "../wire/native.ts";
import { isNativeError, type NativeCore } from "../wire/native-core.ts";
import { ContainerOperations } from "./container-operations.ts";
import { ContainerCreator } from "./containers/creator.ts";
import { ContainerDeadlines } from "./containers/deadlines.ts";
import type { ContainerDefaults } from "./containers/defaults.ts";
import { ContainerEndpoints } from "./containers/endpoints.ts";
import { Execs } from "./containers/execs.ts";
import { findImageUse } from "./containers/image-mounts.ts";
import { LogReceivers } from "./containers/log-receivers.ts";
import type { ContainerLogLine, ContainerLogs } from "./containers/logs.ts";
import { findByReference } from "./containers/lookup.ts";
import type { ContainerNetworks } from "./containers/networks.ts";
import { PendingAttachments } from "./containers/pending-attachments.ts";
import type { ContainerRecords, HostFacts } from "./containers/records.ts";
import type { ContainerRequest } from "./containers/request.ts";
import { ContainerRuns } from "./containers/runs.ts";
import { refuseSandbox } from "./containers/runtimes.ts";
import { Stopper } from "./containers/stopper.ts";
import { type ContainerExit, ContainerTable } from "./containers/table.ts";
import { TaskContainers } from "./containers/task-containers.ts";
import { listProcesses, type ProcessTable } from "./containers/top.ts";
import { UserContainers } from "./containers/user-containers.ts";
import { createEventLog, type EventLog } from "./event-log.ts";
import { KeyedQueue } from "./keyed-queue.ts";
import { type ReadContainerFile, resolveExecUser } from "./oci/exec-user.ts";
import { retryingCore } from "./retrying-core.ts";
import { type UserNamespaceHost, UserNamespaces } from "./user-namespaces/user-namespaces.ts";
import { VolumeFreezer } from "./volumes/freeze.ts";
import { withCurrentPaths } from "./volumes/mount-points.ts";
import { ProjectFiles } from "./volumes/project-files.ts";
import type { VolumeStore } from "./volumes/volume-store.ts";
import { Volumes, type VolumesOptions } from "./volumes/volumes.ts";

export interface EngineOptions {
  readonly native: NativeCore;
  readonly images: ImageStore;
  readonly records: ContainerRecords;
  readonly volumes: VolumeStore;
  readonly volumePlugins?: VolumesOptions["plugins"];
  /** Returns true if a container in the core belongs to a managed plugin or is the HTTP proxy. */
  readonly isUnlisted?: (containerId: string) => boolean;
  readonly logs: ContainerLogs;
  readonly host: HostFacts;
  readonly userNamespaceHost: UserNamespaceHost;
  readonly readFile: ReadContainerFile;
  /** Connects standalone containers to networks. */
  readonly networks: ContainerNetworks;
  readonly clock: Clock;
  readonly log: Log;
  /**
   * The path of the init program for containers that request one. It is the core's binary, invoked
   * under the name `init`.
   */
  readonly initPath: string;
  /** The parent cgroup of containers, as a path `/NAME` in each cgroup hierarchy. */
  readonly cgroupParent: string;
  /** The host's architecture as Go names it, such as `amd64`. */
  readonly architecture: string;
  /**
   * The default log driver for containers that do not specify one. If null or absent, it is
   * json-file.
   */
  readonly logDriver?: TaskSpec["logDriver"];
  /** The node's defaults for settings that a container does not specify. */
  readonly defaults?: ContainerDefaults;
}
export interface ContainerLogsQuery {
  readonly follow: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
  readonly tail: number;
  readonly sinceNs: bigint | null;
  readonly untilNs: bigint | null;
  readonly signal: AbortSignal;
}
/** A line of a container's log, with the task, service and node IDs from the container's labels. */
export interface EngineLogLine {
  readonly taskId: string;
  readonly serviceId: string;
  readonly nodeId: string;
  readonly stream: "stdout" | "stderr";
  readonly time: string;
  readonly line: Uint8Array;
  readonly attributes?: ContainerLogLine["attributes"];
}

/**
 * The methods reject with ShoalErrors. The code "unavailable" means that the core is down and that
 * the call can be retried.
 */
export interface Engine {
  readonly events: EventLog;
  readonly volumes: Volumes;
  readonly projectFiles: ProjectFiles;
  readonly userNamespaces: UserNamespaces;
  readonly freezer: Pick<VolumeFreezer, "freeze">;
  readonly execs: ExecBackend;
  /** Returns true if an exec runs in the container. */
  hasActiveExec(id: string): boolean;
  readonly control: ContainerControl;
  readonly deadlines: ContainerDeadlines;
  /**
   * Loads the container records and reconciles them with the core. Waits until the core responds.
   */
  open(): Promise<void>;
  /**
   * Calls `listener` each time the core has connected and its containers have been reconciled.
   * Returns a function that unsubscribes.
   */
  onReady(listener: () => void): () => void;
  close(): void;
  /** Returns the warnings for `docker info`. */
  warnings(): readonly string[];
  /**
   * Validates the image, platform, user, mounts and log driver of a request without creating
   * anything.
   */
  check(request: ContainerRequest): Promise<void>;
  create(request: ContainerRequest): Promise<Container>;
  /** Starts a task's container. Does nothing if it is running or has already run. */
  start(id: string): Promise<Container>;
  /**
   * Sends `signal`, kills the container after `graceMs`, and waits for it to exit. A null argument
   * selects the container's own setting.
   */
  stop(id: string, graceMs: number | null, signal?: string | null): Promise<void>;
  /**
   * Prevents standalone containers from starting until the daemon restarts. Resolves when no start
   * is in progress.
   */
  blockStarts(): Promise<void>;
  /** Stops a running task's container, so that the task fails with `error`. */
  stopWithError(id: string, error: string): Promise<void>;
  /** Kills a running container, which then has `error`. Its restart policy does not start it again. */
  killWithError(id: string, error: string): Promise<void>;
  /** Kills the container immediately and waits for it to exit. */
  kill(id: string): Promise<void>;
  /**
   * Resolves when the container exits. Rejects with "not-found" if it does not exist or is removed
   * first.
   */
  wait(id: string, signal: AbortSignal): Promise<ContainerExit>;
  /**
   * Resolves when a started container is healthy, is unhealthy or has exited, or immediately if it
   * has no health check. Rejects like `wait`.
   */
  waitUntilHealthKnown(id: string, signal: AbortSignal): Promise<Container>;
  /** Resolves when a client has attached to the container, or it has been started. Rejects like `wait`. */
  waitUntilAttached(id: string, signal: AbortSignal): Promise<void>;
  /** Resolves when the container is unhealthy or has exited. Rejects like `wait`. */
  waitUntilUnhealthy(id: string, signal: AbortSignal): Promise<Container>;
  /**
   * Removes the container, or does nothing if it does not exist. A running container requires
   * `force`. Anonymous volumes are also removed unless `keepsVolumes` is set.
   */
  remove(id: string, force: boolean, keepsVolumes?: boolean): Promise<void>;
  list(): Promise<readonly Container[]>;
  get(reference: string): Promise<Container>;
  logs(reference: string, query: ContainerLogsQuery): AsyncIterable<EngineLogLine>;
  top(reference: string, psArguments: string): Promise<ProcessTable>;
}

/** Creates the engine. Call `open` before using it. */
export function createEngine(options: EngineOptions): Engine {
  return new NativeEngine(options);
}

class NativeEngine implements Engine {
  readonly events: EventLog;
  readonly volumes: Volumes;
  readonly projectFiles: ProjectFiles;
  readonly userNamespaces: UserNamespaces;
  readonly freezer: VolumeFreezer;
  readonly execs: Execs;
  readonly hasActiveExec = (id: string): boolean => this.execs.hasRunning(id);
  readonly deadlines: ContainerDeadlines;
  readonly control: ContainerControl;
  readonly #options: EngineOptions;
  readonly #table: ContainerTable;
  readonly #stopper: Stopper;
  readonly #tasks: TaskContainers;
  readonly #standalone: UserContainers;
  readonly #unsubscribers: (() => void)[] = [];
  /**
   * Pending while the engine reconciles with a newly connected core. Container creation waits for
   * it.
   */
  #reconciling: Promise<void> = Promise.resolve();
  #hasReconciled = false;
  /** The PIDs of running containers that have no record in the data root, keyed by container ID. */
  readonly #unrecordedPids = new Map<string, number>();
  readonly #readyListeners = new Set<() => void>();

  constructor(options: EngineOptions) {
    this.#options = options;
    this.events = createEventLog(options.clock);
    this.#table = new ContainerTable(this.events);
    this.volumes = new Volumes({
      store: options.volumes,
      plugins: options.volumePlugins,
      containers: () => this.#table.containers(),
      events: this.events,
      clock: options.clock,
      log: options.log,
    });
    const { images, host } = options;
    this.projectFiles = new ProjectFiles({
      ...options,
      store: options.volumes,
      volumes: this.volumes,
      containers: () => this.#table.containers(),
    });
    this.userNamespaces = new UserNamespaces({
      host: options.userNamespaceHost,
      remap: options.defaults?.remap,
      containers: () => this.#table.containers(),
    });
    const native = retryingCore(options.native, options.clock);
    this.deadlines = new ContainerDeadlines(options.native, this.#table);
    this.#stopper = new Stopper({ ...options, native, table: this.#table });
    this.freezer = new VolumeFreezer({
      ...options,
      deadlines: this.deadlines,
      native,
      table: this.#table,
      events: this.events,
    });
    const sharedOptions = {
      ...options,
      native,
      table: this.#table,
      volumes: this.volumes,
      context: {
        ...options,
        volumes: this.volumes,
        projectFiles: this.projectFiles,
        userNamespaces: this.userNamespaces,
        logReceivers: new LogReceivers(),
      },
      attachments: new PendingAttachments(),
      containerLocks: new KeyedQueue(),
      onExit: (id: string) => this.execs.markAllKilled(id),
    };
    this.#tasks = new TaskContainers({
      ...sharedOptions,
      // Tasks use the core without retries, because the task runner retries failed calls itself.
      native: options.native,
      requestContext: options,
      logDriver: options.logDriver ?? null,
    });
    const runs = new ContainerRuns(sharedOptions);
    this.#standalone = new UserContainers({ ...sharedOptions, runs });
    this.control = new ContainerOperations({
      ...sharedOptions,
      host,
      engine: this,
      standalone: this.#standalone,
      endpoints: new ContainerEndpoints(sharedOptions),
      creator: new ContainerCreator({
        ...sharedOptions,
        context: options,
        userNamespaces: this.userNamespaces,
        logDriver: options.logDriver ?? null,
      }),
    });
    this.execs = new Execs({
      native,
      host,
      records: options.records,
      table: this.#table,
      resolveUser: (container, user) => resolveExecUser(images, options.readFile, container, user),
    });
  }

  async open(): Promise<void> {
    const { records, volumes } = this.#options;
    for (const stored of await records.load()) {
      const directory = records.containerDirectory(stored.id);
      this.#table.add(withCurrentPaths(stored, directory, volumes.getMountpoint));
    }
    await this.volumes.open();
    this.#options.images.setUsageLookup((imageId) =>
      this.#table.containers().flatMap((container) => {
        const reference = findImageUse(container, imageId);
        if (reference === null) return [];
        const use = { containerId: container.id, running: container.state === "running" };
        return { ...use, isFinishedTask: isFinishedTask(container), reference };
      }),
    );
    this.#options.images.setListener((event) =>
      this.events.publish({
        type: "image",
        action: event.action,
        ...imageActor(event, this.#options.images.find(event.imageId)?.config.labels ?? {}),
        scope: "local",
      }),
    );
    const { native } = this.#options;
    this.#unsubscribers.push(
      native.onEvent((event) => {
        if (event.event === "held") return;
        const { containerId } = event;
        switch (event.event) {
          case "oom":
            return this.#table.publish(containerId, "oom", {});
          case "pause-expired":
            return this.deadlines.handlePauseExpired(containerId);
          case "exit":
            return this.#runInBackground(this.#handleExit(containerId, event));
          case "exec-exit":
            return this.execs.recordExit(event.execId, event.exitCode);
          case "health":
            return this.#handleHealthChange(containerId, event.status);
          default:
            return event satisfies never;
        }
      }),
    );
    await new Promise<void>((resolve) => {
      this.#unsubscribers.push(
        native.onConnected(() => {
          const reconciled = this.#reconcileWithCore();
          this.#reconciling = reconciled.catch(() => {});
          this.#runInBackground(
            reconciled.then(() => {
              resolve();
              for (const listener of [...this.#readyListeners]) listener();
            }),
          );
        }),
      );
    });
  }

  onReady(listener: () => void): () => void {
    this.#readyListeners.add(listener);
    return () => this.#readyListeners.delete(listener);
  }

  close(): void {
    for (const unsubscribe of this.#unsubscribers) unsubscribe();
  }

  warnings(): readonly string[] {
    return [...this.#unrecordedPids]
      .filter(([id]) => this.#table.find(id) === undefined)
      .map(
        ([id, pid]) =>
          `WARNING: container ${id} is running (process ${pid}), but the data root has no record of it.\n         Check that --data-root is correct and mounted, or stop the process.`,
      )
      .concat(this.userNamespaces.warnings());
  }

  async check(request: ContainerRequest): Promise<void> {
    await this.#tasks.check(request);
  }

  async create(request: ContainerRequest): Promise<Container> {
    await this.#reconciling;
    return await this.#tasks.create(request);
  }

  async start(id: string): Promise<Container> {
    return await this.#tasks.start(this.#table.require(id));
  }

  async stop(id: string, graceMs: number | null, signal: string | null = null): Promise<void> {
    this.#tasks.cancelCreation(id);
    await this.#stopper.stop(id, graceMs, signal);
  }

  async stopWithError(id: string, error: string): Promise<void> {
    const entry = this.#table.find(id);
    if (entry?.container.state !== "running" || entry.container.error !== "") return;
    this.#table.change(entry, { error });
    await this.stop(id, null);
  }

  async killWithError(id: string, error: string): Promise<void> {
    const entry = this.#table.find(id);
    if (entry?.container.state !== "running") return;
    this.#table.change(entry, { error });
    await this.control.kill(id, "SIGKILL");
  }

  blockStarts(): Promise<void> {
    return this.#standalone.blockStarts();
  }

  async kill(id: string): Promise<void> {
    await this.#stopper.kill(id);
  }

  async wait(id: string, signal: AbortSignal): Promise<ContainerExit> {
    return await this.#table.waitUntil(id, signal, (entry) => entry.exit);
  }

  async waitUntilHealthKnown(id: string, signal: AbortSignal): Promise<Container> {
    return await this.#table.waitUntil(id, signal, ({ container, exit }) =>
      exit === null && container.health?.status === "starting" ? null : container,
    );
  }

  async waitUntilAttached(id: string, signal: AbortSignal): Promise<void> {
    await this.#table.waitUntil(id, signal, ({ container, hasHadClient }) =>
      hasHadClient || container.state !== "created" ? container : null,
    );
  }

  async waitUntilUnhealthy(id: string, signal: AbortSignal): Promise<Container> {
    return await this.#table.waitUntil(id, signal, ({ container, exit }) =>
      exit === null && container.health?.status !== "unhealthy" ? null : container,
    );
  }

  async remove(id: string, force: boolean, keepsVolumes = false): Promise<void> {
    if (this.#tasks.cancelCreation(id)) return;
    const entry = this.#table.find(id);
    if (entry === undefined) return;
    if (entry.container.state === "running" && !force) {
      throw failure(
        "conflict",
        `cannot remove container "/${entry.container.name}": container is running: stop the container before removing or force remove`,
      );
    }
    if (entry.container.host !== undefined) return await this.#standalone.remove(id, keepsVolumes);
    await this.#tasks.remove(entry, keepsVolumes);
  }

  list(): Promise<readonly Container[]> {
    return Promise.resolve(this.#table.containers());
  }

  async get(reference: string): Promise<Container> {
    const container = findByReference(this.#table.containers(), reference);
    if (container.state !== "running" || container.health === null) return container;
    // Fetch the check results from the core, because health events carry only the status.
    const { health } = await this.#options.native
      .call("state", { containerId: container.id })
      .catch(() => container);
    return { ...container, health };
  }

  async *logs(reference: string, query: ContainerLogsQuery): AsyncIterable<EngineLogLine> {
    const container = await this.get(reference);
    if (container.logPath === "") {
      throw failure("not-implemented", "configured logging driver does not support reading");
    }
    const followAbort = new AbortController();
    const stop = () => followAbort.abort();
    query.signal.addEventListener("abort", stop, { once: true });
    if (query.signal.aborted) stop();
    const label = (key: string) => container.labels[`com.docker.swarm.${key}`] ?? "";
    const [taskId, serviceId, nodeId] = [label("task.id"), label("service.id"), label("node.id")];
    // Do not follow a standalone container that was only created. Unlike a task's container, it may
    // never start.
    const isNeverStarted = container.host !== undefined && container.state === "created";
    try {
      const follow =
        query.follow && !isNeverStarted
          ? this.wait(container.id, followAbort.signal).then(
              () => {},
              // The container was removed or the client disconnected. In either case the log stream
              // ends.
              () => {},
            )
          : null;
      const lines = this.#options.logs.read(container.logPath, { ...query, follow });
      for await (const { stream, time, line, attributes } of lines) {
        yield { taskId, serviceId, nodeId, stream, time, line, attributes };
      }
    } finally {
      query.signal.removeEventListener("abort", stop);
      stop();
    }
  }

  async top(reference: string, psArguments: string): Promise<ProcessTable> {
    const container = await this.get(reference);
    if (container.state !== "running") {
      throw failure("conflict", `container ${container.id} is not running`);
    }
    refuseSandbox(container, "list the processes");
    const { pids } = await this.#options.native.call("pids", { containerId: container.id });
    return await listProcesses(psArguments, pids, this.#options.host);
  }

  /** Reconciles the container table with the containers in the core. */
  async #reconcileWithCore(): Promise<void> {
    const { native, log } = this.#options;
    // Read the table before querying the core, because containers created during the query are
    // missing from its list.
    const entries = this.#table.entries();
    const standalone = entries.filter(({ container }) => container.host !== undefined);
    const idleTasks = entries.filter(
      (entry) => entry.operationsInFlight === 0 && !standalone.includes(entry),
    );
    const { containers } = await native.call("list", {});
    const coreContainers = new Map(
      containers.map((coreContainer) => [coreContainer.containerId, coreContainer]),
    );
    this.#unrecordedPids.clear();
    for (const coreContainer of containers) {
      if (this.#options.isUnlisted?.(coreContainer.containerId)) continue;
      const entry = this.#table.find(coreContainer.containerId);
      if (entry !== undefined) {
        if (entry.container.host === undefined)
          await this.#tasks.applyCoreState(entry, coreContainer);
        continue;
      }
      // The record may be in another data root, or on a disk that is not mounted yet. Delete the
      // container only if it never ran, because then it has no data.
      const { containerId, status, pid } = coreContainer;
      log.warn({ containerId, status }, "the core has a container without a record");
      if (status === "running" || status === "paused") this.#unrecordedPids.set(containerId, pid);
      if (coreContainer.startedAtMs !== null || this.#unrecordedPids.has(containerId)) continue;
      await native.call("delete", { containerId, force: true }).catch((error: unknown) => {
        if (!isNativeError(error, "not-found")) throw error;
      });
    }
    for (const entry of idleTasks) {
      const { id } = entry.container;
      if (coreContainers.has(id) || entry.operationsInFlight > 0 || this.#table.find(id) !== entry)
        continue;
      await this.#tasks.handleMissing(entry);
    }
    const isFirstReconcile = !this.#hasReconciled;
    await Promise.all(
      standalone.map((entry) => this.#standalone.reconcile(entry, isFirstReconcile)),
    );
    this.#hasReconciled = true;
  }

  async #handleExit(id: string, exit: NativeExit): Promise<void> {
    this.#unrecordedPids.delete(id);
    const entry = this.#table.find(id);
    if (entry === undefined) return;
    const { host: hostConfig, health, startedAt } = entry.container;
    if (health !== null) {
      // Fetch the health check results now, because the core discards them when it deletes the
      // container. They explain why an unhealthy container was stopped.
      const coreState = await this.#options.native
        .call("state", { containerId: id })
        .catch(() => null);
      if (this.#table.find(id) !== entry || entry.container.startedAt !== startedAt) return;
      if (coreState?.health) this.#table.change(entry, { health: coreState.health });
    }
    await (hostConfig === undefined ? this.#tasks : this.#standalone).handleExitEvent(entry, exit);
  }

  #handleHealthChange(id: string, status: ContainerHealth["status"]): void {
    const entry = this.#table.find(id);
    if (entry === undefined || entry.container.health?.status === status) return;
    const previous = entry.container.health ?? { failingStreak: 0, results: [] };
    this.#table.change(entry, { health: { ...previous, status } });
    this.#table.publish(id, `health_status: ${status}`, {});
  }

  #runInBackground(work: Promise<unknown>): void {
    work.catch((error: unknown) => {
      // The core disconnected during the operation. Reconciliation starts again on the next
      // connection.
      this.#options.log.warn(
        { error: errorMessage(error) },
        "failed to reconcile containers with the native core",
      );
    });
  }
}
