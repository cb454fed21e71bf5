/** Makes Docker's volumes available to Shoal without moving them, and protects them from pruning. */

import type { ManagedVolumeJson } from "../../../features/volumes/model/volume-types.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import type { VolumePaths } from "../node/volume-files.ts";
import type { GroupPlan, VolumePlan } from "../plan/types.ts";
import { ensureHelperImage } from "../prepare/secret-reader.ts";
import { type Session, settleAll } from "../session.ts";
import {
  type ContainerSummary,
  helperLabel,
  importLabel,
  serviceIdLabel,
  type VolumeJson,
} from "../types.ts";

/** Creates the group's volumes in Shoal, each as a link to Docker's directory. */
export async function shareVolumes(session: Session, { volumes }: GroupPlan): Promise<void> {
  for (const volume of volumes) {
    const { node, name, options, directory, isManaged, remap } = volume;
    const labels = {
      ...(isManaged && { "shoal.volume": "pinned" }),
      ...volume.labels,
      [importLabel]: session.journal.id,
    };
    const request = { Name: name, Labels: labels, DriverOpts: options };
    const created = await session.shoal(node).post<VolumeJson>("/volumes/create", request);
    if (!isImported(session, created)) {
      throw failure("conflict", `Shoal already has a volume named ${name} on ${node}`);
    }
    if (isManaged) await waitUntilManaged(session, volume);
    if (directory === null) continue;
    await session
      .operations(node)
      .linkVolume({ docker: directory, shoal: created.Mountpoint, remap });
  }
}

/** Returns null if Shoal has no volume of this name, or the volume has no directory in Docker. */
export async function findPaths(session: Session, volume: VolumePlan): Promise<VolumePaths | null> {
  const found = await session.shoal(volume.node).find<VolumeJson>(`/volumes/${volume.name}`);
  if (found === null || volume.directory === null || !isImported(session, found)) return null;
  return { docker: volume.directory, shoal: found.Mountpoint };
}

/** Removes Shoal's links and volume definitions. A volume that has its own data is kept. */
export async function unshareVolumes(session: Session, { volumes }: GroupPlan): Promise<void> {
  for (const volume of volumes) {
    const { node, name, isManaged } = volume;
    const shoal = session.shoal(node);
    const found = await shoal.find<VolumeJson>(`/volumes/${name}`);
    if (found !== null && !isImported(session, found)) continue;
    const paths = await findPaths(session, volume);
    if (paths !== null && !(await session.operations(node).holdsNoData(paths))) {
      session.print(`Keeping Shoal's volume ${name} on ${node}, because it has its own data`);
      continue;
    }
    // The volume is in use until the node has removed the containers of the removed services.
    await session.waitUntil(() => shoal.remove(`/volumes/${name}`).then(() => null, errorMessage));
    if (!isManaged) continue;
    await session.waitUntil(async () =>
      (await findManaged(session, name)) === null ? null : `Shoal still manages volume ${name}`,
    );
  }
}

/**
 * Creates a container on each node that mounts the volumes and never starts. It keeps `docker volume
 * prune`, and the removal of task containers with their anonymous volumes, from deleting them.
 */
export async function guardVolumes(
  session: Session,
  guard: string,
  volumes: readonly VolumePlan[],
  serviceIds: readonly string[],
): Promise<void> {
  await settleAll(
    session.journal.nodes.map(async ({ name: node }) => {
      const docker = session.docker(node);
      const containers = await docker.listContainers();
      if (containers.some((container) => isGuard(session, container, guard))) return;
      const listed = await docker.get<{ Volumes: VolumeJson[] | null }>("/volumes");
      const wanted = new Set([
        ...volumes.filter((volume) => volume.node === node).map(({ name }) => name),
        ...containers
          .filter(({ Labels }) => serviceIds.includes(Labels?.[serviceIdLabel] ?? ""))
          .flatMap(({ Mounts }) => (Mounts ?? []).flatMap(({ Name }) => Name || [])),
      ]);
      const mounts = (listed.Volumes ?? [])
        .filter(({ Name, Driver }) => wanted.has(Name) && Driver === "local")
        .map(({ Name }) => ({
          Type: "volume",
          Source: Name,
          Target: `/volumes/${Name}`,
          VolumeOptions: { NoCopy: true },
        }));
      if (mounts.length === 0) return;
      await docker.post(`/containers/create?name=${guardName(guard)}`, {
        Image: await ensureHelperImage(session, node),
        Cmd: ["/never-started"],
        Labels: { [helperLabel]: session.journal.id },
        HostConfig: { Mounts: mounts, NetworkMode: "none" },
      });
    }),
  );
}

/** Removes the guard containers, and leaves their volumes. */
export async function removeGuards(session: Session, guard: string): Promise<void> {
  for (const { name: node } of session.journal.nodes) {
    const containers = await session.docker(node).listContainers();
    const container = containers.find((candidate) => isGuard(session, candidate, guard));
    if (container !== undefined) await session.docker(node).remove(`/containers/${container.Id}`);
  }
}

function guardName(guard: string): string {
  return `shoal-import-guard-${guard.replace(/[^\w.-]/g, "-")}`;
}

function isGuard(session: Session, { Names, Labels }: ContainerSummary, guard: string): boolean {
  return Names.includes(`/${guardName(guard)}`) && Labels?.[helperLabel] === session.journal.id;
}

function isImported(session: Session, { Labels }: VolumeJson): boolean {
  return Labels?.[importLabel] === session.journal.id;
}

function findManaged(session: Session, name: string): Promise<ManagedVolumeJson | null> {
  return session.shoal().find(`/shoal/v1/volumes/${name}`);
}

function waitUntilManaged(session: Session, { name, node }: VolumePlan): Promise<void> {
  return session.waitUntil(async () => {
    const managed = await findManaged(session, name);
    if (managed?.State === "ready" && managed.NodeID === session.getNode(node).shoalId) return null;
    return `Shoal's managers do not have volume ${name} ready on ${node}; see "shoal volume ls"`;
  });
}
