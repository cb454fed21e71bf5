/**
 * Moves a group from Docker to Shoal, and back. Neither engine starts the group until every node has
 * confirmed that the other engine has stopped it. Each phase is recorded before it begins, and can be
 * repeated.
 */
import { errorMessage, failure } from "../../lib/errors.ts";
import type { GroupRecord, Phase } from "../journal.ts";
import { settleMs } from "../limits.ts";
import { isJob } from "../plan/workloads.ts";
import type { Session } from "../session.ts";
import {
  completeStops,
  findDockerChanges,
  findInDocker,
  parkInDocker,
  requireUnchanged,
  restoreInDocker,
} from "./docker-side.ts";
import * as shoalSide from "./shoal-side.ts";
import { guardVolumes, removeGuards, shareVolumes, unshareVolumes } from "./volumes.ts";
import { waitUntilRunning, waitUntilStopped } from "./wait.ts";

export function isGoingBack({ phase }: GroupRecord): boolean {
  return ["stopping-shoal", "starting-docker", "cleaning-up"].includes(phase);
}

/** Performs or continues a switch. If it fails, the group goes back to Docker. */
export async function switchGroup(
  session: Session,
  record: GroupRecord,
  isResumed: boolean,
): Promise<void> {
  const { name } = record.plan;
  try {
    await moveToShoal(session, record, isResumed);
  } catch (error) {
    const cause = `the switch of group ${name} failed: ${errorMessage(error)}`;
    session.print(`Going back, because ${cause}`);
    await moveToDocker(session, record).catch((backError) => {
      const advice = `repair the cause, and run "shoal import docker back ${name}"`;
      const message = `${cause}\nGoing back is not complete: ${errorMessage(backError)}; ${advice}`;
      throw failure("unavailable", message);
    });
    throw failure("failed-precondition", `${cause}\nThe group is back in Docker.`);
  }
}

/** Returns a group to Docker. Unless `isForced` is set, it refuses to discard later changes. */
export async function switchBack(
  session: Session,
  record: GroupRecord,
  isForced: boolean,
): Promise<void> {
  if (record.phase === "switched") {
    // Every node must respond before anything stops.
    for (const { name } of session.journal.nodes) {
      await Promise.all([
        session.docker(name).get("/version"),
        session.shoal(name).get("/version"),
      ]);
    }
    const changes = [
      ...(await shoalSide.findShoalChanges(session, record)),
      ...(await findDockerChanges(session, await findInDocker(session, record.plan))),
    ];
    if (changes.length > 0 && !isForced) {
      const advice =
        "use --force to stop the group in Shoal and restore what Docker still has parked";
      const message = `cannot move group ${record.plan.name} back: ${changes.join(", ")}; ${advice}`;
      throw failure("conflict", message);
    }
    for (const change of changes) session.print(`Warning: ${change}`);
  }
  await moveToDocker(session, record);
}

async function enterPhase(session: Session, record: GroupRecord, phase: Phase): Promise<void> {
  record.phase = phase;
  await session.save();
}

async function moveToShoal(
  session: Session,
  record: GroupRecord,
  isResumed: boolean,
): Promise<void> {
  const { plan } = record;
  if (record.phase === "sharing-volumes") {
    session.print(`Sharing the volumes of group ${plan.name}`);
    await guardVolumes(
      session,
      plan.name,
      plan.volumes,
      plan.services.map(({ id }) => id),
    );
    await shareVolumes(session, plan);
    await shoalSide.createContainers(session, plan);
  }
  const inDocker = await findInDocker(session, plan);
  await requireUnchanged(session, inDocker);
  if (record.phase === "sharing-volumes") await enterPhase(session, record, "stopping-docker");
  session.print(`Stopping group ${plan.name} in Docker`);
  const stoppedAt = performance.now();
  await parkInDocker(session, inDocker);
  session.print("Waiting for every node to confirm that the containers have stopped");
  await waitUntilStopped(session, inDocker);
  await enterPhase(session, record, "starting-shoal");
  session.print(`Starting group ${plan.name} in Shoal`);
  const inShoal = await shoalSide.startInShoal(session, record);
  session.print("Waiting for the containers to run");
  const runningAt = await waitUntilRunning(session, inShoal, settleMs);
  await shoalSide.releaseConstraints(session, record);
  record.switchedSpecs = await shoalSide.readShoalSpecs(session, plan);
  await enterPhase(session, record, "switched");
  const seconds = ((runningAt - stoppedAt) / 1000).toFixed(1);
  const duration = isResumed ? "" : ` (stopped and started in ${seconds} s)`;
  session.print(`Group ${plan.name} is now in Shoal${duration}`);
}

async function moveToDocker(session: Session, record: GroupRecord): Promise<void> {
  const { plan } = record;
  if (["starting-shoal", "switched", "stopping-shoal"].includes(record.phase)) {
    await enterPhase(session, record, "stopping-shoal");
    session.print(`Stopping group ${plan.name} in Shoal`);
    const inShoal = await shoalSide.findInShoal(session, plan);
    await shoalSide.stopInShoal(session, inShoal);
    for (const { name, dockerSpec } of plan.services) {
      const id = inShoal.serviceIds.get(name);
      if (isJob(dockerSpec) && id !== undefined) await session.shoal().remove(`/services/${id}`);
    }
    session.print("Waiting for every node to confirm that the containers have stopped");
    await waitUntilStopped(session, inShoal);
    // A service without tasks still holds its ingress ports, which Docker is about to need.
    for (const id of inShoal.serviceIds.values()) await session.shoal().remove(`/services/${id}`);
  }
  if (record.phase === "stopping-docker") await completeStops(session, plan);
  if (record.phase === "sharing-volumes") await enterPhase(session, record, "cleaning-up");
  if (record.phase !== "cleaning-up") {
    await enterPhase(session, record, "starting-docker");
    session.print(`Starting group ${plan.name} in Docker`);
    await restoreInDocker(session, plan);
    await enterPhase(session, record, "cleaning-up");
  }
  session.print(`Removing group ${plan.name} from Shoal`);
  await shoalSide.removeContainers(session, plan);
  await unshareVolumes(session, plan);
  await removeGuards(session, plan.name);
  session.journal.groups = session.journal.groups.filter((other) => other !== record);
  await session.save();
  session.print(`Group ${plan.name} is back in Docker`);
}
