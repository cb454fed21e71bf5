/** Decides which copy of each volume counts, and where the tasks that use it must start. */
import type { MountJson } from "../../../specs/engine-types.ts";
import { type HostInventory, type Inventory, isDirectoryVolume } from "../inventory.ts";
import { importLabel, type VolumeJson } from "../types.ts";
import { findRemap } from "./daemon-settings.ts";
import type { DataPlacement, Findings, VolumePlan } from "./types.ts";
import { describeWorkload, isGlobal, type ServiceWorkload, type Workload } from "./workloads.ts";

/** A workload's use of a volume on one node. */
interface VolumeUse {
  readonly workload: Workload;
  readonly host: HostInventory;
  readonly volume: VolumeJson;
  /** The service's mount and slot. A standalone container has neither. */
  readonly mount?: MountJson;
  readonly slot?: number;
}

export interface GroupVolumes {
  readonly volumes: readonly VolumePlan[];
  readonly placements: ReadonlyMap<Workload, DataPlacement>;
}

const slotTemplate = /\{\{\s*\.Task\.Slot\s*\}\}/g;
const serviceNameTemplate = /\{\{\s*\.Service\.Name\s*\}\}/g;

export function planVolumes(
  workloads: readonly Workload[],
  inventory: Inventory,
  findings: Findings,
): GroupVolumes {
  const services = workloads.filter((workload) => workload.kind === "service");
  const active = workloads.flatMap(findActiveUses);
  const idle = services.flatMap((service) => findIdleUses(service, active, inventory, findings));
  const uses = [...active, ...idle];
  const volumes = [...new Set(uses.map(({ volume }) => volume.Name))].flatMap((name) =>
    planCopies(
      uses.filter(({ volume }) => volume.Name === name),
      inventory,
      findings,
    ),
  );
  const placements = new Map<Workload, DataPlacement>();
  for (const service of services) {
    const serviceUses = uses.filter(({ workload }) => workload === service);
    placements.set(service, planPlacement(service, serviceUses, volumes, findings));
  }
  return { volumes, placements };
}

/** Returns the mounts of volumes that outlive a task. */
export function listNamedMounts({ service }: ServiceWorkload): readonly MountJson[] {
  return (service.Spec.TaskTemplate.ContainerSpec?.Mounts ?? []).filter(
    ({ Type, Source }) => Type === "volume" && Source && !/\.Task\.(ID|Name)\b/.test(Source),
  );
}

export function isSameTarget(a: string | undefined, b: string | undefined): boolean {
  return a?.replace(/\/+$/, "") === b?.replace(/\/+$/, "");
}

function findVolume(host: HostInventory, name: string | undefined): VolumeJson | undefined {
  return host.docker?.volumes.find(({ Name }) => Name === name);
}

function findActiveUses(workload: Workload): readonly VolumeUse[] {
  if (workload.kind === "container") {
    const { host, container } = workload;
    return (container.Mounts ?? []).flatMap(({ Name }) => {
      const volume = findVolume(host, Name);
      return volume === undefined ? [] : [{ workload, host, volume }];
    });
  }
  return listNamedMounts(workload).flatMap((mount) =>
    workload.tasks.flatMap(({ host, slot, container }) => {
      const point = container.Mounts?.find(({ Destination }) =>
        isSameTarget(Destination, mount.Target),
      );
      const volume = findVolume(host, point?.Name);
      return volume === undefined ? [] : [{ workload, host, volume, mount, slot }];
    }),
  );
}

/** Finds the volumes of the slots and nodes that have no running task. */
function findIdleUses(
  workload: ServiceWorkload,
  active: readonly VolumeUse[],
  { hosts }: Inventory,
  { obstacles }: Findings,
): readonly VolumeUse[] {
  const spec = workload.service.Spec;
  const replicas = Math.max(1, spec.Mode.Replicated?.Replicas ?? 1);
  const subject = describeWorkload(workload);
  return listNamedMounts(workload).flatMap((mount) => {
    const source = mount.Source ?? "";
    if (/\.(Node|Service)\.ID\b/.test(source)) {
      obstacles.push(`${subject}: the volume name ${source} contains an ID that changes in Shoal`);
      return [];
    }
    const running = active.filter((use) => use.workload === workload && use.mount === mount);
    const slots = Array.from({ length: isPerSlot(mount) ? replicas : 1 }, (_, index) => index + 1);
    return slots.flatMap((slot) => {
      const name = source
        .replace(slotTemplate, String(slot))
        .replace(serviceNameTemplate, workload.name);
      const copies = hosts.flatMap((host) => {
        const volume = findVolume(host, name);
        return volume === undefined ? [] : [{ workload, host, volume, mount, slot }];
      });
      if (isGlobal(spec)) return copies;
      if (isPerSlot(mount) ? running.length >= replicas : running.length > 0) return [];
      if (name.includes("{{")) {
        obstacles.push(`${subject}: the volume ${source} has no running task; start the service`);
        return [];
      }
      const used = copies.filter((copy) => active.some(({ volume }) => volume === copy.volume));
      const candidates = used.length > 0 ? used : copies;
      if (candidates.filter(({ volume }) => isDirectoryVolume(volume)).length > 1) {
        const nodes = candidates.map(({ host }) => host.name).join(" and ");
        obstacles.push(
          `${subject}: volume ${name} exists on ${nodes}, and no running task shows which copy is current; start the service on the right node`,
        );
      }
      return candidates;
    });
  });
}

function isPerSlot(mount: MountJson | undefined): boolean {
  return /\.Task\.Slot\b/.test(mount?.Source ?? "");
}

/** Plans all copies of one volume name. */
function planCopies(
  uses: readonly VolumeUse[],
  { hosts }: Inventory,
  { obstacles, notes }: Findings,
): readonly VolumePlan[] {
  const name = uses[0]?.volume.Name ?? "";
  const serviceUses = uses.flatMap(({ workload, mount }) =>
    workload.kind === "service" ? [{ spec: workload.service.Spec, mount }] : [],
  );
  const usedHosts = new Set(uses.map(({ host }) => host));
  const canBeManaged =
    usedHosts.size === 1 &&
    serviceUses.length > 0 &&
    serviceUses.every(
      ({ spec, mount }) => !isGlobal(spec) && !/\.Node\b/.test(mount?.Source ?? ""),
    );
  return hosts.flatMap((host) => {
    const subject = `volume ${name} on ${host.name}`;
    const isNeeded = usedHosts.has(host) || serviceUses.length > 0;
    const existing = host.shoal?.volumes.find(({ Name }) => Name === name);
    if (isNeeded && existing !== undefined) {
      const problem =
        existing.Labels?.[importLabel] === undefined
          ? "Shoal already has a volume of this name; remove it there"
          : "it has switched with another group; take that group back, and switch them together";
      obstacles.push(`${subject}: ${problem}`);
    }
    const volume = findVolume(host, name);
    if (volume === undefined) return [];
    const isDirectory = isDirectoryVolume(volume);
    if (!usedHosts.has(host) && (isDirectory || serviceUses.length === 0)) return [];
    if (volume.Driver !== "local") {
      obstacles.push(`${subject}: volumes of the plugin ${volume.Driver} cannot be imported`);
    } else if (isDirectory && Object.keys(volume.Options ?? {}).length > 0) {
      obstacles.push(`${subject}: volumes with a size limit cannot be imported`);
    } else if (host.docker?.directories.get(name) === "missing") {
      obstacles.push(`${subject}: ${volume.Mountpoint} does not exist`);
    }
    const isManaged = canBeManaged && isDirectory;
    if (isManaged)
      notes.push(`${subject}: it becomes a managed volume that is pinned to this node`);
    return {
      node: host.name,
      name,
      labels: volume.Labels ?? {},
      options: volume.Options ?? {},
      directory: isDirectory ? volume.Mountpoint : null,
      isManaged,
      ...planOwners(host, volume, uses, (text) => notes.push(`${subject}: ${text}`)),
    };
  });
}

/** With `userns-remap`, dockerd stores files under the host's IDs, and Shoal under the container's. */
function planOwners(
  host: HostInventory,
  volume: VolumeJson,
  uses: readonly VolumeUse[],
  note: (text: string) => void,
): Pick<VolumePlan, "remap" | "keepsOwners"> {
  const remap = findRemap(host);
  const users = uses.filter((use) => use.host === host).map(({ workload }) => workload);
  const hasHostIds = (user: Workload) =>
    user.kind === "container" && user.container.HostConfig.UsernsMode === "host";
  if (remap === undefined || users.every(hasHostIds)) return {};
  if (!isDirectoryVolume(volume)) {
    if (volume.Options?.["device"]?.startsWith("/dev/"))
      note(
        "its files keep their shifted owners, so an ID of userns-remap must own its top directory",
      );
    return {};
  }
  if (users.some(hasHostIds)) {
    note("its files keep their shifted owners, because a container with --userns=host shares it");
    return { remap, keepsOwners: true };
  }
  note('"finish" stops the group and copies the volume, to convert the owners of userns-remap');
  return { remap };
}

function planPlacement(
  workload: ServiceWorkload,
  uses: readonly VolumeUse[],
  volumes: readonly VolumePlan[],
  findings: Findings,
): DataPlacement {
  const spec = workload.service.Spec;
  if (isGlobal(spec)) return { nodes: null, isPermanent: false, slotNodes: null };
  // Any node can create a volume whose options are part of the mount.
  const local = uses.filter(
    ({ volume, mount }) =>
      isDirectoryVolume(volume) || mount?.VolumeOptions?.DriverConfig?.Options === undefined,
  );
  const writesHostPath = (spec.TaskTemplate.ContainerSpec?.Mounts ?? []).some(
    ({ Type = "bind", ReadOnly }) => Type === "bind" && ReadOnly !== true,
  );
  const bindsHostPath = uses.some(({ volume }) => /\br?bind\b/.test(volume.Options?.["o"] ?? ""));
  const sources = local.length > 0 ? local : writesHostPath || bindsHostPath ? workload.tasks : [];
  const nodes = [...new Set(sources.map(({ host }) => host.name))].sort();
  const isPermanent = local.some(({ volume }) =>
    volumes.some(({ name, isManaged }) => name === volume.Name && !isManaged),
  );
  const subject = describeWorkload(workload);
  if (isPermanent) {
    const list = nodes.join(", ");
    findings.notes.push(`${subject}: constraints keep it on ${list}, where its volumes are`);
  }
  const perSlot = local.filter(
    ({ mount, volume }) => isPerSlot(mount) && isDirectoryVolume(volume),
  );
  const slotNodes = Array.from(
    { length: perSlot.length === 0 ? 0 : (spec.Mode.Replicated?.Replicas ?? 1) },
    (_, index) => perSlot.find(({ slot }) => slot === index + 1)?.host.name ?? "",
  );
  const distinct = new Set(slotNodes).size;
  if (slotNodes.includes("")) {
    findings.obstacles.push(
      `${subject}: each slot has its own volume, but the slots with a volume are not 1 to ${slotNodes.length}`,
    );
  } else if (distinct > 1 && (distinct < slotNodes.length || isPermanent)) {
    findings.obstacles.push(
      `${subject}: its slots have volumes on ${slotNodes.join(", ")}, and Docker could not return each slot to its node; this needs one node for all slots, or a node for each`,
    );
  }
  return {
    nodes: nodes.length === 0 ? null : nodes,
    isPermanent,
    slotNodes: distinct > 1 ? slotNodes : null,
  };
}
