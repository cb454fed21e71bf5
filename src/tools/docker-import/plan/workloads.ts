/** Finds the services and containers to import, and divides them into connected groups. */
import type { ServiceJson, ServiceSpecJson } from "../../../specs/engine-types.ts";
import { isRunningTask } from "../engine.ts";
import type { HostInventory, Inventory } from "../inventory.ts";
import {
  type ContainerDetails,
  type ContainerSummary,
  type NetworkDetails,
  projectLabel,
  stackLabel,
  taskIdLabel,
} from "../types.ts";

export interface RunningTask {
  readonly host: HostInventory;
  readonly slot: number;
  readonly container: ContainerSummary;
}
export interface ServiceWorkload {
  readonly kind: "service";
  readonly name: string;
  readonly service: ServiceJson;
  readonly tasks: readonly RunningTask[];
}
export interface ContainerWorkload {
  readonly kind: "container";
  readonly name: string;
  readonly host: HostInventory;
  readonly container: ContainerDetails;
}
export type Workload = ServiceWorkload | ContainerWorkload;

export function listWorkloads({ docker, hosts }: Inventory): readonly Workload[] {
  const taskContainers = new Map(
    hosts.flatMap((host) =>
      (host.docker?.containers ?? []).map((container) => [
        container.Labels?.[taskIdLabel],
        { host, container },
      ]),
    ),
  );
  const services = docker.services.map((service): Workload => {
    const tasks = docker.tasks
      .filter((task) => task.ServiceID === service.ID && isRunningTask(task))
      .flatMap(({ ID, Slot = 0 }) => {
        const found = taskContainers.get(ID);
        return found === undefined ? [] : [{ ...found, slot: Slot }];
      });
    return { kind: "service", name: service.Spec.Name ?? service.ID, service, tasks };
  });
  const containers = hosts.flatMap((host) =>
    (host.docker?.standalone ?? []).map(
      (container): Workload => ({
        kind: "container",
        name: container.Name.slice(1),
        host,
        container,
      }),
    ),
  );
  return [...services, ...containers].sort((a, b) => a.name.localeCompare(b.name));
}

export function describeWorkload(workload: Workload): string {
  if (workload.kind === "service") return `service ${workload.name}`;
  return `container ${workload.name} on ${workload.host.name}`;
}

export function getWorkloadId(workload: Workload): string {
  return workload.kind === "service" ? workload.service.ID : workload.container.Id;
}

/** Returns the name of the workload's stack or Compose project. */
export function findProject(workload: Workload): string | undefined {
  return workload.kind === "service"
    ? workload.service.Spec.Labels?.[stackLabel]
    : workload.container.Config.Labels?.[projectLabel];
}

export function isJob({ Mode }: ServiceSpecJson): boolean {
  return Mode.ReplicatedJob !== undefined || Mode.GlobalJob !== undefined;
}

/** No node has this ID. */
export const parkingConstraint = "node.id==parked-by-shoal-import";

export function isParked({ TaskTemplate }: ServiceSpecJson): boolean {
  return TaskTemplate.Placement?.Constraints?.includes(parkingConstraint) === true;
}

export function isGlobal({ Mode }: ServiceSpecJson): boolean {
  return Mode.Global !== undefined || Mode.GlobalJob !== undefined;
}

export function isPredefinedNetwork(name: string): boolean {
  return ["bridge", "host", "none", "default"].includes(name);
}

/** Returns the user-defined networks that the workload is attached to. */
export function findNetworks(workload: Workload, inventory: Inventory): readonly NetworkDetails[] {
  const swarmNetworks = inventory.docker.networks;
  if (workload.kind === "service") {
    const { TaskTemplate, Networks } = workload.service.Spec;
    const targets = (TaskTemplate.Networks ?? Networks ?? []).map(({ Target }) => Target);
    return swarmNetworks.filter(({ Id }) => targets.includes(Id));
  }
  const candidates = [...(workload.host.docker?.networks ?? []), ...swarmNetworks];
  return Object.keys(workload.container.NetworkSettings.Networks ?? {})
    .filter((name) => !isPredefinedNetwork(name))
    .flatMap((name) => candidates.find(({ Name, Id }) => Name === name || Id === name) ?? []);
}

/** Finds a standalone container on a host by its name or the prefix of its ID. */
export function findContainer(host: HostInventory, name: string): ContainerDetails | undefined {
  const containers = host.docker?.standalone ?? [];
  return (
    containers.find(({ Name }) => Name === `/${name.replace(/^\//, "")}`) ??
    containers.find(({ Id }) => Id.startsWith(name))
  );
}

/** Returns the containers whose namespaces, volumes or addresses this container uses. */
export function listReferences({ HostConfig }: ContainerDetails): readonly string[] {
  const { NetworkMode, PidMode, IpcMode, VolumesFrom, Links } = HostConfig;
  return [
    ...[NetworkMode, PidMode, IpcMode].flatMap(
      (mode) => /^container:(.+)/.exec(mode ?? "")?.[1] ?? [],
    ),
    ...[...(VolumesFrom ?? []), ...(Links ?? [])].map((entry) => entry.split(":")[0] ?? ""),
  ];
}

/** Returns the names of the workload's volumes, including templates and their expansions. */
export function listVolumeNames(workload: Workload): readonly string[] {
  const containers =
    workload.kind === "service"
      ? workload.tasks.map(({ container }) => container)
      : [workload.container];
  const mounted = containers.flatMap(({ Mounts }) =>
    (Mounts ?? []).flatMap(({ Name }) => Name || []),
  );
  if (workload.kind === "container") return mounted;
  const mounts = workload.service.Spec.TaskTemplate.ContainerSpec?.Mounts ?? [];
  const declared = mounts.flatMap(({ Type, Source }) => (Type === "volume" && Source) || []);
  return [...mounted, ...declared];
}

/** Returns a key for each thing that ties the workload to others. */
export function listLinks(workload: Workload, inventory: Inventory): readonly string[] {
  const project = findProject(workload);
  const references =
    workload.kind === "container"
      ? listReferences(workload.container).flatMap(
          (name) => findContainer(workload.host, name)?.Id ?? [],
        )
      : [];
  return [
    ...[getWorkloadId(workload), ...references].map((id) => `container ${id}`),
    ...(project === undefined ? [] : [`project ${project}`]),
    ...findNetworks(workload, inventory).map(({ Id }) => `network ${Id}`),
    ...listVolumeNames(workload).map((name) => `volume ${name}`),
  ];
}

/** Returns the connected components of the workloads. */
export function groupWorkloads(
  workloads: readonly Workload[],
  inventory: Inventory,
): readonly (readonly Workload[])[] {
  const links = new Map(workloads.map((workload) => [workload, listLinks(workload, inventory)]));
  const users = new Map<string, Workload[]>();
  for (const [workload, keys] of links) {
    for (const key of keys) users.set(key, [...(users.get(key) ?? []), workload]);
  }
  const remaining = new Set(workloads);
  const groups: Workload[][] = [];
  for (const first of remaining) {
    // A set's iterator also visits the members that are added during the loop.
    const members = new Set([first]);
    for (const member of members) {
      remaining.delete(member);
      for (const key of links.get(member) ?? []) {
        for (const user of users.get(key) ?? []) members.add(user);
        users.delete(key);
      }
    }
    groups.push(workloads.filter((workload) => members.has(workload)));
  }
  return groups;
}
