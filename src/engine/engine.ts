/** Containers of one machine: made from images, run by the native core, found again after any crash. */
import type { ContainerControl, ExecBackend } from "../backend/containers.ts";
import { imageActor } from "../image/format/image-event.ts";
import type { ImageStore } from "../image/format/image-store.ts";
import type { Clock } from "../lib/clock.ts";
import { errorMessage, failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Container, ContainerHealth } from "../model/container.ts";
import type { TaskSpec } from "../model/task.ts";
import type { NativeExit } from "../wire/native.ts";
import { ContainerOperations } from "./container-operations.ts";
import { ContainerCreator } from "./containers/creator.ts";
import type { ContainerDefaults } from "./containers/defaults.ts";
import { ContainerEndpoints } from "./containers/endpoints.ts";
import { Execs } from "./containers/execs.ts";
import type { ContainerLogLine, ContainerLogs } from "./containers/logs.ts";
import { findByReference } from "./containers/lookup.ts";
import type { ContainerNetworks } from "./containers/networks.ts";
import { PendingAttachments } from "./containers/pending-attachments.ts";
import type { ContainerRecords, HostFacts } from "./containers/records.ts";
import type { ContainerRequest } from "./containers/request.ts";
import { ContainerRuns } from "./containers/runs.ts";
import { Stopper } from "./containers/stopper.ts";
import { type ContainerExit, ContainerTable } from "./containers/table.ts";
import { TaskContainers } from "./containers/task-containers.ts";
import { type Top, topOf } from "./containers/top.ts";
import { UserContainers } from "./containers/user-containers.ts";
import { createEventLog, type EventLog } from "./event-log.ts";
import { KeyedQueue } from "./keyed-queue.ts";
import { isNative, type NativeCore } from "./native-core.ts";
import { execUser, type ReadContainerFile } from "./oci/exec-user.ts";
import { patientCore } from "./retrying-core.ts";
import { withCurrentPaths } from "./volumes/mount-points.ts";
import type { VolumeStore } from "./volumes/volume-store.ts";
import { Volumes } from "./volumes/volumes.ts";

export interface EngineOptions {
  readonly native: NativeCore;
  readonly images: ImageStore;
  readonly records: ContainerRecords;
  readonly volumes: VolumeStore;
  readonly logs: ContainerLogs;
  readonly host: HostFacts;
  readonly readFile: ReadContainerFile;
  /** Of containers that users make. */
  readonly networks: ContainerNetworks;
  readonly clock: Clock;
  readonly log: Log;
  /** The program that is a container's init where one is wanted: the core itself, called `init`. */
  readonly initPath: string;
  /** `/NAME` under each cgroup hierarchy. */
  readonly cgroupParent: string;
  /** Go's name: amd64. */
  readonly architecture: string;
  /** Of containers that name none; null or absent: json-file. */
  readonly logDriver?: TaskSpec["logDriver"];
  /** For containers that say nothing of them; absent: none. */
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
/** A line of a container's log, with the labels' ids of its task. */
export interface EngineLogLine {
  readonly taskId: string;
  readonly serviceId: string;
  readonly nodeId: string;
  readonly stream: "stdout" | "stderr";
  readonly time: string;
  readonly line: Uint8Array;
  readonly attributes?: ContainerLogLine["attributes"];
}

/** Errors are ShoalErrors; "unavailable" while the core is away: the same call again is right. */
export interface Engine {
  readonly events: EventLog;
  readonly volumes: Volumes;
  readonly execs: ExecBackend;
  readonly control: ContainerControl;
  /** Reads the records and meets the core's; then every container is known. Waits until the core answers. */
  open(): Promise<void>;
  /** Told each time the core is there and what it has is known. The returned function ends it. */
  onReady(listener: () => void): () => void;
  close(): void;
  /** Warnings for `docker info`. */
  warnings(): readonly string[];
  /** All that can be refused without making anything: image, platform, user, mounts, log driver. */
  check(request: ContainerRequest): Promise<void>;
  create(request: ContainerRequest): Promise<Container>;
  /** Runs it; one that runs, or ran, stays as it is. */
  start(id: string): Promise<Container>;
  /** Asks with `signal`, kills after `graceMs`, and waits for the end. Null: the container's own signal and grace. */
  stop(id: string, graceMs: number | null, signal?: string | null): Promise<void>;
  /** Keeps standalone containers from starting until the next daemon runs. Resolves when no start is in progress. */
  blockStarts(): Promise<void>;
  /** Ends it at once, and waits for that. */
  kill(id: string): Promise<void>;
  /** Resolves when it ended. Rejects not-found when there is no such container, or it is removed before. */
  wait(id: string, signal: AbortSignal): Promise<ContainerExit>;
  /** Of one that was started; resolves once it is known whether it works: when it is healthy or unhealthy, has no health check, or has ended. Rejects as `wait`. */
  settled(id: string, signal: AbortSignal): Promise<Container>;
  /** Resolves when it is unhealthy or has ended. Rejects as `wait`. */
  sick(id: string, signal: AbortSignal): Promise<Container>;
  /** Nothing there is fine. Running ones are refused without `force`. Anonymous volumes go with it unless they are kept. */
  remove(id: string, force: boolean, keepsVolumes?: boolean): Promise<void>;
  list(): Promise<readonly Container[]>;
  get(reference: string): Promise<Container>;
  logs(reference: string, query: ContainerLogsQuery): AsyncIterable<EngineLogLine>;
  top(reference: string, psArguments: string): Promise<Top>;
}

/** The engine; call `open` first. */
export function createEngine(options: EngineOptions): Engine {
  return new NativeEngine(options);
}

class NativeEngine implements Engine {
  readonly events: EventLog;
  readonly volumes: Volumes;
  readonly execs: Execs;
  readonly control: ContainerControl;
  readonly #options: EngineOptions;
  readonly #table: ContainerTable;
  readonly #stopper: Stopper;
  readonly #tasks: TaskContainers;
  readonly #users: UserContainers;
  readonly #forget: (() => void)[] = [];
  /** While we learn what a core that just connected has: nothing new is made before that is known. */
  #meeting: Promise<void> = Promise.resolve();
  #hasMet = false;
  /** The process ids of running containers that the data root has no record of, by container id. */
  readonly #unrecorded = new Map<string, number>();
  readonly #readyListeners = new Set<() => void>();

  constructor(options: EngineOptions) {
    this.#options = options;
    this.events = createEventLog(options.clock);
    this.#table = new ContainerTable(this.events);
    this.volumes = new Volumes({
      store: options.volumes,
      containers: () => this.#table.containers(),
      events: this.events,
      clock: options.clock,
      log: options.log,
    });
    const { images, host } = options;
    const native = patientCore(options.native, options.clock);
    this.#stopper = new Stopper({ ...options, native, table: this.#table });
    const parts = {
      ...options,
      native,
      table: this.#table,
      volumes: this.volumes,
      context: { ...options, volumes: this.volumes },
      attachments: new PendingAttachments(),
      turns: new KeyedQueue(),
      onEnd: (id: string) => this.execs.markAllKilled(id),
    };
    this.#tasks = new TaskContainers({
      ...parts,
      // A task's runner asks again by itself.
      native: options.native,
      requests: options,
      logDriver: options.logDriver ?? null,
    });
    const runs = new ContainerRuns(parts);
    this.#users = new UserContainers({ ...parts, runs });
    this.control = new ContainerOperations({
      ...parts,
      host,
      engine: this,
      standalone: this.#users,
      endpoints: new ContainerEndpoints(parts),
      creator: new ContainerCreator({
        ...parts,
        context: options,
        logDriver: options.logDriver ?? null,
      }),
    });
    this.execs = new Execs({
      native,
      host,
      table: this.#table,
      resolveUser: (container, wanted) => execUser(images, options.readFile, container, wanted),
    });
  }

  async open(): Promise<void> {
    const { records, volumes } = this.#options;
    for (const stored of await records.load()) {
      const directory = records.directoryOf(stored.id);
      this.#table.add(withCurrentPaths(stored, directory, volumes.mountpointOf));
    }
    await this.volumes.open();
    this.#options.images.setUses((imageId) =>
      this.#table
        .containers()
        .filter((container) => container.imageId === imageId)
        .map(({ id, state, imageRef }) => ({
          containerId: id,
          running: state === "running",
          reference: imageRef,
        })),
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
    this.#forget.push(
      native.onEvent((event) => {
        const { containerId } = event;
        switch (event.event) {
          case "oom":
            return this.#table.publish(containerId, "oom", {});
          case "exit":
            return this.#background(this.#exited(containerId, event));
          case "exec-exit":
            return this.execs.recordExit(event.execId, event.exitCode);
          case "health":
            return this.#healthChanged(containerId, event.status);
          default:
            return event satisfies never;
        }
      }),
    );
    await new Promise<void>((resolve) => {
      this.#forget.push(
        native.onConnected(() => {
          const met = this.#meetCore();
          this.#meeting = met.catch(() => {});
          this.#background(
            met.then(() => {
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
    for (const forget of this.#forget) forget();
  }

  warnings(): readonly string[] {
    return [...this.#unrecorded]
      .filter(([id]) => this.#table.find(id) === undefined)
      .map(
        ([id, pid]) =>
          `WARNING: container ${id} is running (process ${pid}), but the data root has no record of it.\n         Check that --data-root is correct and mounted, or end the process.`,
      );
  }

  async check(request: ContainerRequest): Promise<void> {
    await this.#tasks.check(request);
  }

  async create(request: ContainerRequest): Promise<Container> {
    await this.#meeting;
    return await this.#tasks.create(request);
  }

  async start(id: string): Promise<Container> {
    return await this.#tasks.start(this.#table.require(id));
  }

  async stop(id: string, graceMs: number | null, signal: string | null = null): Promise<void> {
    await this.#stopper.stop(id, graceMs, signal);
  }

  blockStarts(): Promise<void> {
    return this.#users.blockStarts();
  }

  async kill(id: string): Promise<void> {
    await this.#stopper.kill(id);
  }

  async wait(id: string, signal: AbortSignal): Promise<ContainerExit> {
    return await this.#table.until(id, signal, (entry) => entry.exit);
  }

  async settled(id: string, signal: AbortSignal): Promise<Container> {
    return await this.#table.until(id, signal, ({ container, exit }) =>
      exit === null && container.health?.status === "starting" ? null : container,
    );
  }

  async sick(id: string, signal: AbortSignal): Promise<Container> {
    return await this.#table.until(id, signal, ({ container, exit }) =>
      exit === null && container.health?.status !== "unhealthy" ? null : container,
    );
  }

  async remove(id: string, force: boolean, keepsVolumes = false): Promise<void> {
    const entry = this.#table.find(id);
    if (entry === undefined) return;
    if (entry.container.state === "running" && !force) {
      throw failure(
        "conflict",
        `cannot remove container "/${entry.container.name}": container is running: stop the container before removing or force remove`,
      );
    }
    if (entry.container.host !== undefined) return await this.#users.remove(id, keepsVolumes);
    await this.#tasks.remove(entry, keepsVolumes);
  }

  list(): Promise<readonly Container[]> {
    return Promise.resolve(this.#table.containers());
  }

  async get(reference: string): Promise<Container> {
    const container = findByReference(this.#table.containers(), reference);
    if (container.state !== "running" || container.health === null) return container;
    // Results of checks are the core's to tell; an event says only that the status has changed.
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
    const ended = new AbortController();
    const stop = () => ended.abort();
    query.signal.addEventListener("abort", stop, { once: true });
    if (query.signal.aborted) stop();
    const label = (key: string) => container.labels[`com.docker.swarm.${key}`] ?? "";
    const [taskId, serviceId, nodeId] = [label("task.id"), label("service.id"), label("node.id")];
    // A task is about to start, but a user's container may never be started.
    const isIdle = container.host !== undefined && container.state === "created";
    try {
      const follow =
        query.follow && !isIdle
          ? this.wait(container.id, ended.signal).then(
              () => {},
              // Gone, or nobody listens any more: either way the log ends.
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

  async top(reference: string, psArguments: string): Promise<Top> {
    const container = await this.get(reference);
    if (container.state !== "running") {
      throw failure("conflict", `container ${container.id} is not running`);
    }
    const { pids } = await this.#options.native.call("pids", { containerId: container.id });
    return await topOf(psArguments, pids, this.#options.host);
  }

  /** Makes what we know and what the core has the same. */
  async #meetCore(): Promise<void> {
    const { native, log } = this.#options;
    // Before asking: what is made while the core answers is not in its list.
    const entries = this.#table.entries();
    const users = entries.filter(({ container }) => container.host !== undefined);
    const idle = entries.filter(
      (entry) => entry.operationsInFlight === 0 && !users.includes(entry),
    );
    const { containers } = await native.call("list", {});
    const there = new Map(containers.map((item) => [item.containerId, item]));
    this.#unrecorded.clear();
    for (const item of containers) {
      const entry = this.#table.find(item.containerId);
      if (entry !== undefined) {
        if (entry.container.host === undefined) await this.#tasks.take(entry, item);
        continue;
      }
      // Its record may be in another data root, or on a disk that is not mounted yet. Only one that never ran has no data.
      const { containerId, status, pid } = item;
      log.warn({ containerId, status }, "the core has a container without a record");
      if (status === "running" || status === "paused") this.#unrecorded.set(containerId, pid);
      if (item.startedAtMs !== null || this.#unrecorded.has(containerId)) continue;
      await native.call("delete", { containerId, force: true }).catch((error: unknown) => {
        if (!isNative(error, "not-found")) throw error;
      });
    }
    for (const entry of idle) {
      const { id } = entry.container;
      if (there.has(id) || entry.operationsInFlight > 0 || this.#table.find(id) !== entry) continue;
      await this.#tasks.missing(entry);
    }
    const isFirst = !this.#hasMet;
    await Promise.all(users.map((entry) => this.#users.meet(entry, isFirst)));
    this.#hasMet = true;
  }

  async #exited(id: string, exit: NativeExit): Promise<void> {
    this.#unrecorded.delete(id);
    const entry = this.#table.find(id);
    if (entry === undefined) return;
    const { host, health, startedAt } = entry.container;
    if (health !== null) {
      // The core forgets the results of the checks with the container, but they explain why it was stopped.
      const last = await this.#options.native.call("state", { containerId: id }).catch(() => null);
      if (this.#table.find(id) !== entry || entry.container.startedAt !== startedAt) return;
      if (last?.health) this.#table.change(entry, { health: last.health });
    }
    await (host === undefined ? this.#tasks : this.#users).exited(entry, exit);
  }

  #healthChanged(id: string, status: ContainerHealth["status"]): void {
    const entry = this.#table.find(id);
    if (entry === undefined || entry.container.health?.status === status) return;
    const known = entry.container.health ?? { failingStreak: 0, results: [] };
    this.#table.change(entry, { health: { ...known, status } });
    this.#table.publish(id, `health_status: ${status}`, {});
  }

  #background(work: Promise<unknown>): void {
    work.catch((error: unknown) => {
      // The core went away in the middle; the next connection begins anew.
      this.#options.log.warn({ error: errorMessage(error) }, "meeting the native core failed");
    });
  }
}
