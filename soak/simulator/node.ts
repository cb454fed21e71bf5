/** A simulated machine whose tasks behave like the soak's application, nodes/server.c. */

import type { Cluster } from "../../sim/cluster.ts";
import type { Machine, NodeParts } from "../../sim/machine.ts";
import type { Process } from "../../sim/world.ts";
import { getStack } from "../../src/features/access/model/user.ts";
import { Rebooter } from "../../src/features/maintenance/node/rebooter.ts";
import {
  findLifetimeConflict,
  findOwnerConflict,
} from "../../src/features/volumes/model/volume-owner.ts";
import { findHolder } from "../../src/features/volumes/node/agent-part.ts";
import { present } from "../../src/lib/assert.ts";
import { failure } from "../../src/lib/errors.ts";
import { silentLog } from "../../src/lib/log.ts";
import type { NetworkAssignment } from "../../src/overlay-net/node/networks.ts";
import type { AssignedTask } from "../../src/wire/session.ts";
import type { Executor } from "../../src/worker/executor.ts";
import type { Inbox } from "../inbox.ts";
import { type JournalEntry, toJournalEntry } from "../journal.ts";
import { images } from "../stack-file.ts";
import { SimAlerts } from "./alerts.ts";
import { SimHost } from "./host.ts";
import { SimProxy } from "./proxy.ts";
import type { Files, SimRepository } from "./repository.ts";
import { openStackHost } from "./stack-host.ts";
import { openVolumeHost } from "./volume-host.ts";
import { SimVolumes } from "./volumes.ts";

interface App {
  readonly task: AssignedTask;
  /** The directory that the task has mounted writable. It stays the same if it is renamed. */
  files: Files | null;
}

/** How long the application takes to listen, or to crash. */
const startMs = 50;

const readVariable = ({ spec }: AssignedTask, name: string) =>
  spec.container.env.findLast((entry) => entry.startsWith(`${name}=`))?.slice(name.length + 1);

const listens = (task: AssignedTask) => [undefined, "errors"].includes(readVariable(task, "FLAW"));

export class SimNode {
  readonly name: string;
  readonly machine: Machine;
  readonly volumes: SimVolumes;
  /** The routes and policies in the kernel, which outlast the daemon. */
  routes: NetworkAssignment | null = null;
  readonly proxy: SimProxy = new SimProxy();
  readonly alerts: SimAlerts;
  readonly host: SimHost = new SimHost();
  readonly #cluster: Cluster;
  readonly #apps = new Map<string, App>();

  constructor(
    cluster: Cluster,
    machine: Machine,
    repository: SimRepository,
    findNode: (id: string) => SimNode | undefined,
    inbox: Inbox,
  ) {
    this.name = machine.host;
    this.machine = machine;
    this.#cluster = cluster;
    this.volumes = new SimVolumes(
      () => cluster.world.now(),
      (name) => this.listUsers(name).length > 0,
    );
    this.alerts = new SimAlerts(cluster, machine, inbox, (id) => {
      const other = findNode(id);
      return other?.machine.isUp === true && this.reaches(other) && other.reaches(this)
        ? other.alerts
        : null;
    });
    const random = cluster.random.fork(`volumes of ${machine.host}`);
    const rebooter = new Rebooter(this.host, silentLog, () => machine.agent?.describe());
    machine.describeBoot = () => rebooter.describe();
    machine.adaptParts = ({ executor, networks }, process): NodeParts => ({
      executor: this.#wrapExecutor(executor, process),
      httpProxy: this.proxy,
      stackHost: openStackHost(this.volumes, (stack) =>
        machine.executor
          .running()
          .some((id) => getStack(this.#apps.get(id)?.task.serviceLabels ?? {}) === stack),
      ),
      onReboot: (order) => void rebooter.obey(order),
      networks: {
        ...networks,
        assign: (assignment) => {
          this.routes = assignment;
          networks.assign(assignment);
        },
      },
      volumeHost: openVolumeHost({
        volumes: this.volumes,
        repository,
        random,
        clock: cluster.world.clock(process),
        listWriters: (name) => this.listUsers(name),
        readSource: (nodeId, name, jobId, mustBeSealed) => {
          const source = findNode(nodeId);
          const holder =
            source && this.reaches(source)
              ? findHolder(source.machine.agent?.parts ?? [], name)
              : undefined;
          if (
            source === undefined ||
            holder?.readers.some((reader) => reader.jobId === jobId) !== true
          ) {
            throw failure("unavailable", "the source does not respond");
          }
          // The real node also refuses the last pass while a container runs. Here only the managers prevent it.
          return source.volumes.open(name, holder.copyId, mustBeSealed || undefined);
        },
      }),
    });
  }

  get isResponsive(): boolean {
    const { powered, process } = this.machine;
    return powered && (process?.pausedUntil ?? 0) <= this.#cluster.world.now();
  }

  reaches(other: SimNode): boolean {
    const isLinked = other === this || this.#cluster.network.isReachable(this.name, other.name);
    return this.isResponsive && other.isResponsive && isLinked;
  }

  /** Returns the running tasks that mount a volume. */
  listUsers(name: string): readonly string[] {
    const mounts = (id: string) => this.#apps.get(id)?.task.spec.container.mounts ?? [];
    return this.machine.executor
      .running()
      .filter((id) => mounts(id).some(({ source }) => source === name));
  }

  /** Answers a request to one of this node's tasks. */
  serve(taskId: string, path: string): string {
    const app = this.#apps.get(taskId);
    if (app === undefined || !this.machine.executor.isRunning(taskId) || !listens(app.task)) {
      throw new Error(`task ${taskId} refuses the connection`);
    }
    if (app.files === null || path === "/") return readVariable(app.task, "RELEASE") ?? "";
    if (path === "/rows" || path === "/writers")
      return app.files[path === "/rows" ? "rows" : "writers"].join("\n");
    app.files.rows.push(path.slice("/add/".length));
    return `added ${taskId}`;
  }

  /** Returns the status and the body of a task's response to a path that ends with `/name`. */
  serveName(taskId: string): readonly [number, string] {
    const release = this.serve(taskId, "/");
    const { task } = present(this.#apps.get(taskId), `the application of task ${taskId}`);
    return [
      Number(readVariable(task, "STATUS") ?? 200),
      `${readVariable(task, "NAME")} ${release}`,
    ];
  }

  #wrapExecutor(executor: Executor, process: Process): Executor {
    const { world } = this.#cluster;
    const later = (work: () => void, owner: Process | null) =>
      world.schedule(world.after(startMs), `${this.name}:app`, work, owner);
    return {
      ...executor,
      prepare: async (task, signal) => {
        if (task.spec.container.image === images.missing)
          throw failure("not-found", `No such image: ${images.missing}`);
        await executor.prepare(task, signal);
      },
      create: async (task, networking, files) => {
        for (const mount of task.spec.container.mounts) {
          const record = this.volumes.volumes.get(mount.source ?? "")?.record;
          const lifetimeId = mount.readOnly ? undefined : task.lifetimeId;
          const conflict =
            record &&
            (findOwnerConflict(mount.volume?.labels ?? {}, record) ??
              findLifetimeConflict(lifetimeId, record));
          if (conflict) throw failure("forbidden", conflict);
        }
        if (!this.#apps.has(task.id)) this.#apps.set(task.id, { task, files: null });
        return await executor.create(task, networking, files);
      },
      watchReadiness: async (taskId, _probe, onChange, signal) => {
        const { task } = this.#apps.get(taskId) ?? {};
        if (task === undefined || listens(task))
          later(() => signal.aborted || onChange(null), process);
      },
    };
  }

  /** Ends the work of a job or a release step, and returns its exit code. */
  complete(taskId: string, journal: JournalEntry[]): number {
    const { task } = this.#apps.get(taskId) ?? {};
    if (task === undefined || !task.spec.container.args.includes("once")) return 0;
    if (readVariable(task, "MIGRATION") === "broken") return 1;
    journal.push(toJournalEntry("end", taskId, task.spec.container.env));
    return 0;
  }

  /** Starts the application of a task whose process is starting. */
  start(taskId: string, journal: JournalEntry[]): void {
    const { world } = this.#cluster;
    const app = this.#apps.get(taskId);
    if (app === undefined) return;
    if (readVariable(app.task, "FLAW") === "crash") {
      world.schedule(world.after(startMs), `${this.name}:app`, () =>
        this.machine.executor.exit(taskId, 1),
      );
      return;
    }
    const { args, env, mounts } = app.task.spec.container;
    if (args.includes("once")) journal.push(toJournalEntry("begin", taskId, env));
    else if (readVariable(app.task, "SCHEMA") ?? readVariable(app.task, "STEPS"))
      journal.push(toJournalEntry("serve", taskId, env));
    if (!args.includes("database") && !(args.includes("once") && mounts.length > 0)) return;
    const volume = this.volumes.volumes.get(mounts[0]?.source ?? "");
    if (volume === undefined)
      world.fail(`task ${taskId} starts on ${this.name} without its volume`);
    app.files = volume?.files ?? { rows: [], writers: [] };
    // Each database that is still running takes another turn after the new one.
    const others = this.machine.executor
      .running()
      .filter((id) => this.#apps.get(id)?.files === app.files);
    app.files.writers.push(taskId, ...others);
  }
}
