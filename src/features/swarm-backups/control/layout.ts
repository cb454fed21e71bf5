/** Decides which new server gets the labels of each lost node, and which one gets each volume. */
import { meetsConstraints } from "../../../manager/common/constraints.ts";
import {
  servicesUsing,
  serviceVolumes,
  templateTask,
} from "../../../manager/common/task-volumes.ts";
import type { Node, NodeDescription } from "../../../model/node.ts";
import type { Service } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import { mountedVolumes } from "../../../model/volume-declarations.ts";
import type { View } from "../../../store/types.ts";
import { imageSpaceFactor, reserveBytes } from "../model/limits.ts";
import type { PlannedVolume, RestorePlan, TargetServer } from "../model/plan.ts";

type UnplacedVolume = Omit<PlannedVolume, "hostname">;

export interface Layout extends Pick<RestorePlan, "volumes" | "nodeLabels"> {
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
}

interface Candidate {
  readonly server: TargetServer;
  /** The node that the server will be, as far as constraints can tell. */
  readonly node: Node;
  roomBytes: number;
}

export function planLayout(
  view: View,
  servers: readonly TargetServer[],
  volumes: readonly UnplacedVolume[],
  imageBytes: number,
): Layout {
  const nodeLabels = inheritLabels(view, servers);
  const candidates = listCandidates(view, servers, imageBytes);
  const problems: string[] = [];
  const [first] = candidates;
  if (first !== undefined && first.roomBytes < 0) {
    const { hostname, freeBytes } = first.server;
    problems.push(
      `${hostname} has ${formatBytes(freeBytes)} free, and needs ${formatBytes(freeBytes - first.roomBytes)} for the swarm and its images. Name a server with a larger disk first.`,
    );
  }
  const placed = groupVolumes(volumes, view).flatMap((group) => {
    const { hostname, problem } = placeGroup(group, candidates, view);
    if (problem !== null) problems.push(problem);
    return group.map((volume) => ({ ...volume, hostname }));
  });
  const warnings = listUnplaceable(view, candidates).map(
    ({ spec }) =>
      `No server meets the constraints of service ${spec.name} (${spec.task.placement?.constraints.join(", ")}), so it will wait until you change them, label a node or add one.`,
  );
  return { nodeLabels, volumes: placed, problems, warnings };
}

/**
 * Returns the servers with only one manager, if more services can run then, such as those of
 * deployers. Two managers would tolerate no more failures than one.
 */
export function findRolesWithWorkers(
  view: View,
  servers: readonly TargetServer[],
): readonly TargetServer[] | null {
  if (servers.some(({ role }) => role === "worker")) return null;
  const changed = servers.map(
    (one, index): TargetServer => (index === 0 ? one : { ...one, role: "worker" }),
  );
  const count = (some: readonly TargetServer[]) =>
    listUnplaceable(view, listCandidates(view, some, 0)).length;
  return count(changed) < count(servers) ? changed : null;
}

function listCandidates(
  view: View,
  servers: readonly TargetServer[],
  imageBytes: number,
): readonly Candidate[] {
  const nodeLabels = inheritLabels(view, servers);
  const [model] = [...view.table("nodes").all()].filter(({ description }) => description !== null);
  return servers.map((server, index) => {
    const labels = nodeLabels.find(({ hostname }) => hostname === server.hostname)?.labels ?? {};
    const imagesBytes = index === 0 ? imageBytes * imageSpaceFactor : 0;
    const roomBytes = server.freeBytes - reserveBytes - imagesBytes;
    return { server, node: predictNode(model as Node, server, labels), roomBytes };
  });
}

function listUnplaceable(view: View, candidates: readonly Candidate[]): readonly Service[] {
  return [...view.table("services").all()].filter(
    (service) => !candidates.some(({ node }) => allows(service, node)),
  );
}

/**
 * A server with the name of a lost node takes its place. The labels of each other node go to the
 * server that has inherited least, unless they contradict its own.
 */
function inheritLabels(view: View, servers: readonly TargetServer[]): RestorePlan["nodeLabels"] {
  const heirs = servers.map(({ hostname, role }) => ({
    hostname,
    role,
    labels: {} as Labels,
    count: 0,
  }));
  const isNamesake = (node: Node) =>
    heirs.some(({ hostname }) => hostname === node.description?.hostname);
  const nodes = [...view.table("nodes").all()];
  for (const node of [...nodes.filter(isNamesake), ...nodes.filter((one) => !isNamesake(one))]) {
    const namesake = heirs.find(({ hostname }) => hostname === node.description?.hostname);
    // Labels such as the zone describe where the old host was.
    const entries = Object.entries(node.spec.labels).filter(
      ([key]) => namesake !== undefined || !key.startsWith("shoal."),
    );
    const [heir] = namesake
      ? [namesake]
      : heirs
          .filter(({ labels }) => areCompatible(labels, Object.fromEntries(entries)))
          .sort(
            (a, b) =>
              Number(a.role !== node.role) - Number(b.role !== node.role) || a.count - b.count,
          );
    if (heir === undefined || entries.length === 0) continue;
    heir.labels = { ...heir.labels, ...Object.fromEntries(entries) };
    heir.count += 1;
  }
  return heirs
    .filter(({ count }) => count > 0)
    .map(({ hostname, labels }) => ({ hostname, labels }));
}

export function areCompatible(own: Labels, added: Labels): boolean {
  return Object.entries(added).every(([key, value]) => (own[key] ?? value) === value);
}

function predictNode(model: Node, { hostname, address, role }: TargetServer, labels: Labels): Node {
  const description = { ...(model.description as NodeDescription), hostname, engineLabels: {} };
  return { ...model, id: "", address, role, description, spec: { ...model.spec, role, labels } };
}

/** Returns the volumes that one task mounts together as one group, with the largest group first. */
function groupVolumes(
  volumes: readonly UnplacedVolume[],
  view: View,
): readonly (readonly UnplacedVolume[])[] {
  const groups = new Map(volumes.map((volume) => [volume.name, [volume]]));
  for (const service of view.table("services").by("mounts-volumes", "yes")) {
    for (const names of listSlotVolumes(service, view)) {
      const merged = [...new Set(names.flatMap((name) => groups.get(name) ?? []))];
      for (const { name } of merged) groups.set(name, merged);
    }
  }
  return [...new Set(groups.values())].sort((a, b) => sumBytes(b) - sumBytes(a));
}

function listSlotVolumes(service: Service, view: View): readonly (readonly string[])[] {
  const { mode, task } = service.spec;
  const slots = mode.kind === "replicated" ? Math.max(mode.replicas, 1) : 1;
  const count = Math.min(slots, serviceVolumes(service, view).length);
  return Array.from({ length: count }, (_, index) =>
    mountedVolumes(task.container, templateTask(service, index + 1)).map(({ name }) => name),
  );
}

function placeGroup(
  group: readonly UnplacedVolume[],
  candidates: readonly Candidate[],
  view: View,
): { readonly hostname: string | null; readonly problem: string | null } {
  const services = group.flatMap(({ name }) => servicesUsing(name, view));
  const allowed = candidates.filter(({ node }) =>
    services.every((service) => allows(service, node)),
  );
  if (allowed.length === 0) return { hostname: null, problem: null };
  const names = group.map(({ name }) => name);
  const subject = `${names.length === 1 ? "Volume" : "Volumes"} ${names.join(", ")}`;
  const leaveOut = `leave it out with ${names.map((name) => `--without ${name}`).join(" ")}`;
  const [best] = allowed
    .filter(({ server }) => server.reachesRepository)
    .sort((a, b) => b.roomBytes - a.roomBytes);
  if (best === undefined) {
    const hostnames = allowed.map(({ server }) => server.hostname).join(" or ");
    const problem = `${subject} must be on ${hostnames}, which lacks the repository's directory. Mount it there, or ${leaveOut}.`;
    return { hostname: null, problem };
  }
  const { hostname } = best.server;
  const [neededBytes, roomBytes] = [sumBytes(group), Math.max(best.roomBytes, 0)];
  if (neededBytes > roomBytes) {
    const problem = `${subject}: the data needs ${formatBytes(neededBytes)}, but ${hostname}, the suitable server with the most room, has ${formatBytes(roomBytes)} left for it. Use a larger disk, or ${leaveOut}.`;
    return { hostname: null, problem };
  }
  best.roomBytes -= neededBytes;
  return { hostname, problem: null };
}

function allows({ spec }: Service, node: Node): boolean {
  return meetsConstraints(spec.task.placement, node);
}

function sumBytes(volumes: readonly UnplacedVolume[]): number {
  return volumes.reduce(
    (sum, { snapshot }) => sum + (snapshot.diskBytes ?? snapshot.sizeBytes ?? 0),
    0,
  );
}

function formatBytes(bytes: number): string {
  return `${Math.ceil(bytes / 1024 ** 2)} MiB`;
}
