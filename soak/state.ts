/** What the API reports of a swarm, and what the judges conclude from it. */
import type { PlacedTask } from "./site.ts";

export interface Mount {
  readonly Type?: string;
  readonly Source: string;
  readonly Target?: string;
  readonly ReadOnly?: boolean;
  readonly VolumeOptions?: { readonly Labels?: Readonly<Record<string, string>> };
}
interface TaskSpec {
  readonly ContainerSpec: {
    readonly Image: string;
    readonly Env?: readonly string[];
    readonly Mounts?: readonly Mount[];
  };
  readonly ForceUpdate?: number;
  readonly Placement?: { readonly Constraints?: readonly string[] };
  readonly Resources?: {
    readonly Limits?: { readonly MemoryBytes?: number };
    readonly Reservations?: { readonly NanoCPUs?: number };
  };
}
export interface Service {
  readonly ID: string;
  readonly SleepStatus?: { readonly State: string };
  readonly Spec: {
    readonly Name: string;
    readonly Labels?: Readonly<Record<string, string>>;
    readonly TaskTemplate: TaskSpec;
    readonly Mode: {
      readonly Replicated?: { readonly Replicas: number };
      readonly ReplicatedJob?: object;
    };
    readonly UpdateConfig?: { readonly Order?: string };
    readonly EndpointSpec?: { readonly Ports?: readonly { readonly PublishedPort?: number }[] };
  };
  readonly Endpoint?: { readonly Ports?: readonly { readonly PublishedPort?: number }[] };
  readonly UpdateStatus?: { readonly State: string; readonly Message: string };
  readonly JobStatus?: { readonly JobIteration: { readonly Index?: number } };
}
export interface Task {
  readonly ID: string;
  readonly ServiceID: string;
  readonly NodeID?: string;
  readonly Slot?: number;
  readonly Spec: TaskSpec;
  readonly DesiredState: string;
  readonly JobIteration?: { readonly Index?: number };
  readonly OneOff?: { readonly Kind: string };
  readonly Status: {
    readonly State: string;
    readonly Err?: string;
    readonly ContainerStatus?: { readonly ContainerID?: string };
  };
  readonly NetworksAttachments?: readonly {
    readonly Network: { readonly Spec: { readonly Name: string } };
    readonly Addresses: readonly string[];
  }[];
}
export interface Node {
  readonly ID: string;
  readonly Description: { readonly Hostname: string };
  readonly Spec: { readonly Role: string; readonly Availability: string };
  readonly Status: { readonly State: string; readonly Conditions?: readonly object[] };
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability: string };
}
export interface Volume {
  readonly Name: string;
  readonly State: string;
  readonly Node: string;
  readonly Notice: string;
  readonly Labels: Readonly<Record<string, string>>;
  readonly Services: readonly string[];
  readonly KeptCopies?: readonly string[];
  readonly Transfer: object | null;
  readonly Standby: { readonly Node: string; readonly TakenAt: string } | null;
  readonly Backup: { readonly Job: object | null; readonly QueuedJobID: string | null } | null;
}

const endedStates = new Set(["complete", "shutdown", "failed", "rejected", "remove", "orphaned"]);
const openUpdateStates = new Set(["updating", "paused", "rollback_started", "rollback_paused"]);

export const stackOf = ({ Spec }: Service): string | undefined =>
  Spec.Labels?.["com.docker.stack.namespace"];
export const isJob = ({ Spec }: Service): boolean => Spec.Mode.ReplicatedJob !== undefined;
/** Returns the number of tasks that should run now. */
export const replicasOf = ({ Spec, SleepStatus }: Service): number =>
  SleepStatus?.State === "asleep" ? 0 : (Spec.Mode.Replicated?.Replicas ?? 1);
export const portOf = ({ Spec }: Service): number | undefined =>
  Spec.EndpointSpec?.Ports?.[0]?.PublishedPort;
export const hasOpenUpdate = ({ UpdateStatus }: Service): boolean =>
  openUpdateStates.has(UpdateStatus?.State ?? "");
export const isHeld = (service: Service): boolean =>
  hasOpenUpdate(service) && /held at/.test(service.UpdateStatus?.Message ?? "");
export const isHeldByUser = ({ UpdateStatus }: Service): boolean =>
  /held by/.test(UpdateStatus?.Message ?? "");
export const hasEnded = ({ Status }: Task): boolean => endedStates.has(Status.State);
export const releaseOf = (spec: TaskSpec): string => readVariable(spec, "RELEASE") ?? "";
export const nameRelease = ({ Spec }: Service): string =>
  `${Spec.Name}:${releaseOf(Spec.TaskTemplate)}`;

export function readVariable({ ContainerSpec }: TaskSpec, name: string): string | undefined {
  return ContainerSpec.Env?.find((entry) => entry.startsWith(`${name}=`))?.slice(name.length + 1);
}

/** Returns the mistake in a service's spec that keeps it from running as specified, or null. */
export function findFlaw(service: Service): string | null {
  const task = service.Spec.TaskTemplate;
  const isDatabase = task.ContainerSpec.Mounts?.some(({ ReadOnly }) => ReadOnly !== true) === true;
  if (isDatabase && replicasOf(service) > 1) return "second-writer";
  const isUnmigrated = readVariable(task, "MIGRATION") === "broken";
  return readVariable(task, "FLAW") ?? (isUnmigrated ? "migration" : null);
}

export class SwarmState {
  readonly services: readonly Service[];
  readonly tasks: readonly Task[];
  readonly nodes: readonly Node[];
  readonly volumes: readonly Volume[];
  /** The IDs of the jobs that a rollback has restored, which therefore owe no run. */
  readonly restoredJobs: Set<string> = new Set();

  constructor(rows: Pick<SwarmState, "services" | "tasks" | "nodes" | "volumes">) {
    this.services = rows.services.toSorted((a, b) => (a.Spec.Name < b.Spec.Name ? -1 : 1));
    this.tasks = rows.tasks;
    this.nodes = rows.nodes;
    this.volumes = rows.volumes;
  }

  service(name: string): Service | undefined {
    return this.services.find(({ Spec }) => Spec.Name === name);
  }
  servicesOf(stack: string): readonly Service[] {
    return this.services.filter((service) => stackOf(service) === stack);
  }
  volume(name: string): Volume | undefined {
    return this.volumes.find(({ Name }) => Name === name);
  }
  node(hostname: string): Node | undefined {
    return this.nodes.find(({ Description }) => Description.Hostname === hostname);
  }
  hostnameOf({ NodeID }: Task): string {
    return this.nodes.find(({ ID }) => ID === NodeID)?.Description.Hostname ?? "";
  }
  leader(): string | undefined {
    return this.nodes.find(({ ManagerStatus }) => ManagerStatus?.Leader)?.Description.Hostname;
  }

  /** Returns the tasks that have not ended, including those that are starting or stopping, but no one-off task. */
  liveTasks({ ID }: Service): readonly Task[] {
    return this.tasks.filter(
      (task) => task.ServiceID === ID && task.OneOff === undefined && !hasEnded(task),
    );
  }
  runningTasks(service: Service): readonly Task[] {
    return this.liveTasks(service).filter(
      ({ Status, DesiredState }) => Status.State === "running" && !endedStates.has(DesiredState),
    );
  }

  place(task: Task): PlacedTask {
    const shared = task.NetworksAttachments?.find(({ Network }) => Network.Spec.Name === "proxy");
    return {
      id: task.ID,
      node: this.hostnameOf(task),
      containerId: task.Status.ContainerStatus?.ContainerID ?? "",
      address: shared?.Addresses[0]?.split("/")[0] ?? "",
    };
  }

  /** Describes how a service differs from its spec, or returns null. It ignores Shoal's verdict. */
  findDeviation(service: Service): string | null {
    if (isJob(service)) return this.#findJobDeviation(service);
    if (hasOpenUpdate(service)) return `its update is open: ${service.UpdateStatus?.Message}`;
    const release = releaseOf(service.Spec.TaskTemplate);
    const running = this.runningTasks(service);
    if (running.some(({ Spec }) => releaseOf(Spec) !== release)) {
      return `a task runs another release than ${release}`;
    }
    // A service has no update status between the change of its spec and the start of its update.
    const { ForceUpdate: forced = 0 } = service.Spec.TaskTemplate;
    if (running.some(({ Spec }) => (Spec.ForceUpdate ?? 0) !== forced)) {
      return "a forced update has not replaced a task";
    }
    const wanted = replicasOf(service);
    return running.length === wanted ? null : `${running.length} of ${wanted} tasks are running`;
  }

  #findJobDeviation({ ID, JobStatus, Spec }: Service): string | null {
    const run = this.tasks.filter(
      (task) => task.ServiceID === ID && task.JobIteration?.Index === JobStatus?.JobIteration.Index,
    );
    if (run.some(({ Status }) => Status.State === "complete")) return null;
    if (this.restoredJobs.has(ID) && run.every(hasEnded)) return null;
    if (run.length === 0 && Spec.Labels?.["shoal.schedule"] !== undefined) return null;
    return "its run has not completed";
  }

  /** Lists the tasks of a service, for the report of a broken promise. */
  describe(service: Service): string {
    const lines = this.tasks
      .filter(({ ServiceID }) => ServiceID === service.ID)
      .map(
        (task) =>
          `  ${task.ID.slice(0, 8)} ${task.OneOff?.Kind ?? `slot ${task.Slot ?? "-"}`} release ${releaseOf(task.Spec)} on ${this.hostnameOf(task) || "-"}: ${task.Status.State}, desired ${task.DesiredState} ${task.Status.Err ?? ""}`,
      );
    const { Spec, UpdateStatus: update } = service;
    const status = update === undefined ? "" : `, update ${update.State}: ${update.Message}`;
    return [`${Spec.Name}: release ${releaseOf(Spec.TaskTemplate)}${status}`, ...lines].join("\n");
  }
}
