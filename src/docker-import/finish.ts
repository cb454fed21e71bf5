/** Completes an import: the volumes change hands, and the nodes leave Docker's swarm. */
import { errorMessage, failure } from "../lib/errors.ts";
import { isRunningTask } from "./engine.ts";
import type { GroupRecord } from "./journal.ts";
import { slowRequestTimeoutMs } from "./limits.ts";
import type { VolumePaths } from "./node/volume-files.ts";
import type { GroupPlan, VolumePlan } from "./plan/types.ts";
import { isJob } from "./plan/workloads.ts";
import type { Session } from "./session.ts";
import { startContainers } from "./switch/containers.ts";
import { findInDocker, isParked } from "./switch/docker-side.ts";
import { findInShoal, inspectContainer, readShoalSpecs, stopInShoal } from "./switch/shoal-side.ts";
import { findPaths, guardVolumes, removeGuards } from "./switch/volumes.ts";
import { findActivity, waitUntilRunning, waitUntilStopped } from "./switch/wait.ts";
import type { EngineInfo } from "./types.ts";

/** The guard of the volumes of services that were not imported. No group can have this name. */
const leftBehindGuard = "-left-behind";

/** Returns the reason why a group prevents `finish`, or null. */
export async function findFinishObstacle(
  session: Session,
  { phase, plan }: GroupRecord,
): Promise<string | null> {
  if (phase !== "switched") {
    return `group ${plan.name}: its switch is not complete; run "switch" or "back" for it`;
  }
  for (const { name, dockerSpec } of plan.services) {
    const spec = (await session.docker().findService(name))?.Spec;
    if (spec === undefined || isJob(dockerSpec) || isParked(spec)) continue;
    return `group ${plan.name}: service ${name} was deployed again in Docker; remove it there`;
  }
  const activity = await findActivity(session, await findInDocker(session, plan));
  return activity === null ? null : `group ${plan.name}: ${activity}; stop it`;
}

/** Keeps the anonymous volumes of these services, which leaving the swarm would delete. */
export function guardLeftBehind(session: Session, serviceIds: readonly string[]): Promise<void> {
  return guardVolumes(session, leftBehindGuard, [], serviceIds);
}

/** Renames the group's volumes while it runs. Only a copy to another file system stops it. */
export async function handOverVolumes(session: Session, record: GroupRecord): Promise<void> {
  if (record.linkedVolumes !== undefined) return;
  const linked: string[] = [];
  const copies: { volume: VolumePlan; paths: VolumePaths }[] = [];
  try {
    for (const volume of record.plan.volumes) {
      const paths = await findPaths(session, volume);
      if (paths === null) continue;
      const subject = `volume ${volume.name} on ${volume.node}`;
      const operations = session.operations(volume.node);
      session.print(`Moving ${subject}`);
      const result = await operations.moveVolume(paths);
      if (result === "external") linked.push(`${paths.docker} on ${volume.node}`);
      if (result !== "needs-copy") continue;
      await operations.prepareCopy(paths);
      copies.push({ volume, paths });
    }
    if (copies.length > 0) await stopForCopy(session, record);
    for (const { volume, paths } of copies) {
      session.print(`Copying volume ${volume.name} on ${volume.node} to another file system`);
      await session.operations(volume.node).copyVolume(paths);
    }
  } catch (error) {
    if (await areCopiesOver(session, record)) await restartAfterCopy(session, record);
    const state = record.stoppedForCopy === undefined ? "" : "; the group stays stopped until then";
    const advice = `repair the cause, and run "finish" again${state}`;
    const subject = `the volumes of group ${record.plan.name}`;
    throw failure("unavailable", `cannot move ${subject}: ${errorMessage(error)}; ${advice}`);
  }
  await restartAfterCopy(session, record);
  record.linkedVolumes = linked;
  await session.save();
}

/**
 * Returns true if no copy can be in flight, which would miss new writes, and every volume has its
 * data in place. `moveVolume` waits for the node's other operations on the volume.
 */
async function areCopiesOver(session: Session, record: GroupRecord): Promise<boolean> {
  if (record.stoppedForCopy === undefined) return true;
  const results = await Promise.allSettled(
    record.plan.volumes.map(async (volume) => {
      const paths = await findPaths(session, volume);
      if (paths !== null) await session.operations(volume.node).moveVolume(paths);
    }),
  );
  return results.every(({ status }) => status === "fulfilled");
}

async function stopForCopy(session: Session, record: GroupRecord): Promise<void> {
  record.stoppedForCopy ??= await captureState(session, record.plan);
  await session.save();
  session.print(`Stopping group ${record.plan.name} for the copy`);
  const group = await findInShoal(session, record.plan);
  await stopInShoal(session, group);
  await waitUntilStopped(session, group);
}

/** Returns the plan with what runs in Shoal now, which may differ from what ran in Docker. */
async function captureState(session: Session, plan: GroupPlan) {
  const specs = await readShoalSpecs(session, plan);
  const { serviceIds } = await findInShoal(session, plan);
  const tasks = (await session.shoal().listTasks([...serviceIds.values()])).filter(isRunningTask);
  const services = plan.services.flatMap((service) => {
    const shoalSpec = specs[service.name];
    const running = tasks.filter(({ ServiceID }) => ServiceID === serviceIds.get(service.name));
    if (shoalSpec === undefined || isJob(shoalSpec)) return [];
    return { ...service, shoalSpec, tasks: service.tasks.slice(0, running.length) };
  });
  const containers = [];
  for (const container of plan.containers) {
    const found = await inspectContainer(session, container);
    if (found === null) continue;
    const restartPolicy = found.HostConfig.RestartPolicy ?? container.restartPolicy;
    containers.push({ ...container, isRunning: found.State.Running, restartPolicy });
  }
  return { ...plan, services, containers };
}

async function restartAfterCopy(session: Session, record: GroupRecord): Promise<void> {
  const plan = record.stoppedForCopy;
  if (plan === undefined) return;
  session.print(`Starting group ${plan.name} again`);
  for (const { name, shoalSpec } of plan.services) {
    await session.shoal().updateService(name, () => shoalSpec);
    // The second update replaces the previous spec, so that a rollback does not stop the service.
    await session.shoal().updateService(name, () => shoalSpec);
  }
  const group = await findInShoal(session, plan);
  await startContainers(session, group);
  record.stoppedForCopy = undefined;
  await session.save();
  await waitUntilRunning(session, group, 0);
}

/** Makes every dockerd leave its swarm, the one on this node last, and removes the guards. */
export async function leaveDockerSwarm(session: Session): Promise<void> {
  const { nodes, groups } = session.journal;
  for (const { name, dockerId } of nodes.toSorted(
    (a, b) => Number(a.isLocal) - Number(b.isLocal),
  )) {
    const docker = session.docker(name);
    const { Swarm: swarm } = await docker.get<EngineInfo>("/info");
    if (dockerId === "" || swarm?.NodeID !== dockerId) continue;
    session.print(`Removing ${name} from Docker's swarm`);
    await docker.post("/swarm/leave?force=1", undefined, slowRequestTimeoutMs);
  }
  const unguarded = groups.filter(({ linkedVolumes }) => linkedVolumes?.length === 0);
  for (const guard of [leftBehindGuard, ...unguarded.map(({ plan }) => plan.name)]) {
    await removeGuards(session, guard);
  }
}
