/**
 * The list of the logs in a node's archive. The monitor links each file of a task's log into the
 * archive when it creates the file, so rotation and the removal of a container need no step here.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { listLogFiles } from "../../../engine/adapters/containers/logs/log-files.ts";
import { listDirectory } from "../../../io/files/own-files.ts";
import type { Clock } from "../../../lib/clock.ts";
import { errorMessage } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import { TimeSlices } from "../../../lib/time-slices.ts";
import type { Container } from "../../../model/container.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import { taskContainerId } from "../../../model/task-container-id.ts";
import type { AssignedTask } from "../../../wire/session.ts";
import { getStack } from "../../access/model/user.ts";
import { isId, type LoggedTask, readLoggedTask } from "../model/task-log.ts";
import { recordName, StoredLog } from "./stored-log.ts";

/** Directories are checked in groups, so that they share the wakeups of the file threads. */
const checksAtOnceMax = 32;

export type TaskContainer = Pick<
  Container,
  "id" | "labels" | "state" | "createdAt" | "logPath" | "logArchiveDirectory"
>;
export type ArchivedTask = Pick<
  AssignedTask,
  "id" | "serviceId" | "serviceName" | "slot" | "nodeId" | "serviceLabels"
>;

export interface ArchiveOptions {
  /** The directory `logs` in the data root. */
  readonly root: string;
  readonly containers: () => Promise<readonly TaskContainer[]>;
  readonly findTask: (taskId: string) => ArchivedTask | undefined;
  /** Returns null outside a swarm. */
  readonly membership: () => { readonly clusterId: string; readonly nodeId: string } | null;
  readonly hostname: () => string;
  readonly clock: Clock;
  readonly log: Log;
}

/** A task's log. `stored` is null if the task is not archived, and only its container has the log. */
export interface ListedLog {
  readonly task: LoggedTask;
  readonly stored: StoredLog | null;
  readonly container: TaskContainer | null;
}

export class LogArchive {
  readonly #options: ArchiveOptions;
  /** The key is the directory's path below the root. */
  readonly #logs = new Map<string, StoredLog>();
  #loading: Promise<void> | null = null;

  constructor(options: ArchiveOptions) {
    this.#options = options;
  }

  /** Returns the directory for the links of a new task, or null. It never keeps a task from starting. */
  async register(task: ArchivedTask, createdAtMs?: number): Promise<string | null> {
    if (!readLabel(shoalLabels.logs, task.serviceLabels)) return null;
    try {
      const logged = this.#describe(task, createdAtMs ?? this.#options.clock.now());
      return (await this.#open(`tasks/${task.id}`, logged)).directory;
    } catch (error) {
      const fields = { taskId: task.id, error: errorMessage(error) };
      // Each listing tries again for a container that exists, which would repeat the warning.
      if (createdAtMs === undefined)
        this.#options.log.warn(fields, "preparing a log archive failed");
      return null;
    }
  }

  /** Adds the files that the monitor has not linked, because it is from an earlier release. */
  async beforeRemoval(taskId: string): Promise<void> {
    try {
      await this.#load();
      const stored = this.#logs.get(`tasks/${taskId}`);
      const container = (await this.#listContainers()).get(taskId);
      if (stored === undefined || container === undefined) return;
      await stored.refresh();
      if (container.logArchiveDirectory !== undefined && stored.segments.length > 0) return;
      for (const [index, path] of (await listContainerFiles(container)).entries()) {
        await stored.adopt(path, index + 1);
      }
    } catch (error) {
      this.#options.log.warn({ taskId, error: errorMessage(error) }, "archiving a log failed");
    }
  }

  async findCopy({ nodeId, id }: LoggedTask): Promise<StoredLog | undefined> {
    await this.#load();
    return this.#logs.get(`copies/${nodeId}.${id}`);
  }

  openCopy(task: LoggedTask): Promise<StoredLog> {
    return this.#open(`copies/${task.nodeId}.${task.id}`, task);
  }

  /**
   * Returns the selected logs with their current files. With "archived", only the archived files are
   * certain to be current, which is much cheaper.
   */
  async list(
    isSelected: (task: LoggedTask) => boolean,
    current: "all" | "archived" = "all",
  ): Promise<readonly ListedLog[]> {
    await this.#load();
    const containers = await this.#listContainers();
    const listed = await this.#listUnarchived(containers);
    for (const stored of this.#logs.values()) {
      const container = stored.isCopy ? null : (containers.get(stored.task.id) ?? null);
      listed.push({ task: stored.task, stored, container });
    }
    const selected = listed.filter(({ task }) => isSelected(task));
    const slices = new TimeSlices();
    const writing: StoredLog[] = [];
    for (const { stored, container } of selected) {
      const state = container?.state ?? "removed";
      if (state !== "running" && state !== "created") await stored?.refreshOnce(state);
      else if (current === "all") await stored?.refresh();
      else if (stored !== null) writing.push(stored);
      if (slices.isExpired()) await slices.next();
    }
    while (writing.length > 0) {
      await Promise.all(writing.splice(0, checksAtOnceMax).map((log) => log.refreshArchived()));
    }
    return selected;
  }

  /** Removes a log that has no files and will get none. */
  async discard(stored: StoredLog): Promise<void> {
    this.#logs.delete(stored.directory.slice(this.#options.root.length + 1));
    await stored.discard();
  }

  /** Also registers the tasks that an earlier release has started. */
  async #listUnarchived(containers: ReadonlyMap<string, TaskContainer>): Promise<ListedLog[]> {
    const listed: ListedLog[] = [];
    for (const [taskId, container] of containers) {
      if (this.#logs.get(`tasks/${taskId}`)?.task.serviceId) continue;
      const task = this.#options.findTask(taskId);
      if (task === undefined || (await this.register(task, container.createdAt)) !== null) continue;
      listed.push({ task: this.#describe(task, container.createdAt), stored: null, container });
    }
    return listed;
  }

  async #listContainers(): Promise<ReadonlyMap<string, TaskContainer>> {
    const entries = (await this.#options.containers()).flatMap((container) => {
      const taskId = container.labels["com.docker.swarm.task.id"] ?? "";
      const hasLog = container.id === taskContainerId(taskId) && container.logPath !== "";
      return hasLog ? [[taskId, container] as const] : [];
    });
    return new Map(entries);
  }

  #describe(task: ArchivedTask, createdAtMs: number): LoggedTask {
    const { id, serviceId, serviceName, slot, nodeId } = task;
    const clusterId = this.#options.membership()?.clusterId ?? "";
    const [stack, nodeName] = [getStack(task.serviceLabels) ?? "", this.#options.hostname()];
    return { id, clusterId, serviceId, serviceName, stack, slot, nodeId, nodeName, createdAtMs };
  }

  async #open(key: string, task: LoggedTask): Promise<StoredLog> {
    const directory = join(this.#options.root, key);
    const known = this.#logs.get(key);
    if (known?.task.serviceId) return known;
    // A task is created again after a restart of the daemon, and keeps its first record.
    const saved = await readRecord(directory);
    const stored = new StoredLog(saved ?? task, directory, key.startsWith("copies/"));
    if (saved === null) await stored.create();
    if (this.#logs.get(key)?.task.serviceId) return await this.#open(key, task);
    this.#logs.set(key, stored);
    return stored;
  }

  #load(): Promise<void> {
    this.#loading ??= this.#readDirectories().catch((error: unknown) => {
      this.#loading = null;
      throw error;
    });
    return this.#loading;
  }

  async #readDirectories(): Promise<void> {
    for (const kind of ["tasks", "copies"]) {
      for (const name of await listDirectory(join(this.#options.root, kind))) {
        if (!name.split(".").every(isId)) continue;
        const [key, directory] = [`${kind}/${name}`, join(this.#options.root, kind, name)];
        const task = (await readRecord(directory)) ?? { ...unknownTask, id: name };
        if (this.#logs.has(key)) continue;
        this.#logs.set(key, new StoredLog(task, directory, kind === "copies"));
      }
    }
  }
}

/** A log whose record was lost in a power cut belongs to no swarm, and only waits for its expiry. */
const unknownTask: Omit<LoggedTask, "id"> = {
  clusterId: "",
  serviceId: "",
  serviceName: "",
  stack: "",
  slot: 0,
  nodeId: "",
  nodeName: "",
  createdAtMs: 0,
};

function readRecord(directory: string): Promise<LoggedTask | null> {
  return readFile(join(directory, recordName), "utf8")
    .then((text) => readLoggedTask(JSON.parse(text)))
    .catch(() => null);
}

/** Returns the paths of a container's log files, oldest first. */
export async function listContainerFiles({ logPath }: TaskContainer): Promise<readonly string[]> {
  const paths = (await listLogFiles(logPath)).map(({ path }) => path);
  const age = (path: string) => Number.parseInt(path.slice(logPath.length + 1), 10) || 0;
  return paths.filter((path) => !paths.includes(`${path}.gz`)).sort((a, b) => age(b) - age(a));
}
