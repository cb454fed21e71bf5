/**
 * Moves a group from Docker to Shoal, and back. Neither engine starts the group until every node has
 * confirmed that the other engine has stopped it. Without that confirmation, the engine that had the
 * group starts it again. Each phase is recorded before it begins, and can be repeated.
 */
import { errorMessage, failure } from "../../../lib/errors.ts";
import { findUnreachable } from "../deadline.ts";
import type { GroupRecord, Phase } from "../journal.ts";
import { settleMs } from "../limits.ts";
import { describePhase } from "../plan/status.ts";
import type { GroupPlan } from "../plan/types.ts";
import { isJob } from "../plan/workloads.ts";
import type { Session } from "../session.ts";
import {
  adoptReplacements,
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
    try {
      // The group stays in Shoal if it is already clear that Docker could not start it.
      if (record.phase === "starting-shoal") {
        await session.requireEngines("shoal");
        await session.docker().get("/version");
      }
      session.print(`Going back, because ${cause}`);
      await moveToDocker(session, record, false);
    } catch (backError) {
      throw failure(
        "unavailable",
        `${cause}\n${describeIncompleteBack(record, backError)}`,
        backError,
      );
    }
    throw failure("failed-precondition", `${cause}\nThe group is back in Docker.`);
  }
}

/** Stops a group that has switched and was started in Docker again. Shoal keeps running it. */
export async function stopAgainInDocker(session: Session, record: GroupRecord): Promise<void> {
  record.plan = await adoptReplacements(session, record.plan);
  await session.save();
  const { name } = record.plan;
  session.print(`Stopping group ${name} in Docker again`);
  const inDocker = await findInDocker(session, record.plan);
  await parkInDocker(session, inDocker);
  await waitUntilStopped(session, inDocker);
  session.print(
    `Group ${name} now runs only in Shoal, which does not have the changes that were deployed in Docker`,
  );
}

/**
 * Returns a group to Docker. Unless `isForced` is set, it refuses to discard later changes, and it
 * is complete only when the group runs.
 */
export async function switchBack(
  session: Session,
  record: GroupRecord,
  isForced: boolean,
): Promise<void> {
  const { name } = record.plan;
  if (record.phase === "switched") {
    // Every node must respond before anything stops.
    await session.requireEngines("docker", "shoal");
    const changes = [
      ...(await shoalSide.findShoalChanges(session, record)),
      ...(await findDockerChanges(session, await findInDocker(session, record.plan))),
    ];
    if (changes.length > 0 && !isForced) {
      const advice = `run "shoal import docker back --force ${name}" to stop the group in Shoal and start what Docker still has`;
      throw failure("conflict", `cannot move group ${name} back: ${changes.join(", ")}; ${advice}`);
    }
    for (const change of changes) session.print(`Warning: ${change}`);
    record.plan = await adoptReplacements(session, record.plan);
  }
  const problem = await moveToDocker(session, record, isForced).catch((error) => {
    throw failure("unavailable", describeIncompleteBack(record, error), error);
  });
  if (problem === null) return;
  throw failure(
    "failed-precondition",
    `group ${name} is back in Docker, but does not run: ${problem}`,
  );
}

function describeIncompleteBack(record: GroupRecord, error: unknown): string {
  const command = (options: string) => `"shoal import docker back ${options}${record.plan.name}"`;
  const canForce = record.phase === "starting-docker" && findUnreachable(error) === null;
  const alternative = canForce
    ? `, or leave it to Docker as it is with ${command("--force ")}`
    : "";
  return [
    `group ${record.plan.name} has not gone back: ${errorMessage(error)}`,
    `For now, ${describePhase(record)}. Repair the cause and run ${command("")}${alternative}.`,
  ].join("\n");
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
    await session.requireEngines("docker", "shoal");
  }
  const inDocker = await findInDocker(session, plan);
  await requireUnchanged(session, inDocker);
  if (record.phase === "sharing-volumes") await enterPhase(session, record, "stopping-docker");
  session.print(`Stopping group ${plan.name} in Docker`);
  const stoppedAt = performance.now();
  await parkInDocker(session, inDocker);
  session.print("Waiting for every node to confirm that the containers have stopped");
  await waitUntilStopped(session, inDocker);
  // From the next phase on, going back needs shoald on every node.
  if (record.phase === "stopping-docker") await session.requireEngines("shoal");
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

/** With `isForced`, it returns the reason why the group does not run in Docker, or null. */
async function moveToDocker(
  session: Session,
  record: GroupRecord,
  isForced: boolean,
): Promise<string | null> {
  const { plan } = record;
  let problem: string | null = null;
  if (["starting-shoal", "switched", "stopping-shoal"].includes(record.phase)) {
    await leaveShoal(session, record);
  }
  if (record.phase === "stopping-docker") await completeStops(session, plan);
  if (record.phase === "sharing-volumes") await enterPhase(session, record, "cleaning-up");
  if (record.phase !== "cleaning-up") {
    await enterPhase(session, record, "starting-docker");
    session.print(`Starting group ${plan.name} in Docker`);
    problem = await restoreInDocker(session, plan, isForced);
    await enterPhase(session, record, "cleaning-up");
  }
  session.print(`Removing group ${plan.name} from Shoal`);
  await shoalSide.removeContainers(session, plan);
  await unshareVolumes(session, plan);
  await removeGuards(session, plan.name);
  session.journal.groups = session.journal.groups.filter((other) => other !== record);
  await session.save();
  if (problem === null) session.print(`Group ${plan.name} is back in Docker`);
  return problem;
}

async function leaveShoal(session: Session, record: GroupRecord): Promise<void> {
  const { plan } = record;
  if (record.phase !== "stopping-shoal") {
    record.stoppedForBack = await shoalSide.captureState(session, plan);
  }
  await enterPhase(session, record, "stopping-shoal");
  session.print(`Stopping group ${plan.name} in Shoal`);
  const serviceIds = await stopAndConfirm(session, plan).catch(async (error) => {
    await undoStop(session, record);
    throw error;
  });
  record.stoppedForBack = undefined;
  await session.save();
  // A service without tasks still holds its ingress ports, which Docker is about to need.
  for (const id of serviceIds) await session.shoal().remove(`/services/${id}`);
  // A delayed request of a broken connection could start a container. The last phase repeats this.
  await Promise.allSettled([shoalSide.removeContainers(session, plan)]);
}

/** Returns the IDs of the group's services in Shoal. */
async function stopAndConfirm(session: Session, plan: GroupPlan): Promise<readonly string[]> {
  const inShoal = await shoalSide.findInShoal(session, plan);
  await shoalSide.stopInShoal(session, inShoal);
  for (const { name, dockerSpec } of plan.services) {
    const id = inShoal.serviceIds.get(name);
    if (isJob(dockerSpec) && id !== undefined) await session.shoal().remove(`/services/${id}`);
  }
  session.print("Waiting for every node to confirm that the containers have stopped");
  await waitUntilStopped(session, inShoal);
  return [...inShoal.serviceIds.values()];
}

/** If a part of the group cannot start, the phase remains, and going back continues from there. */
async function undoStop(session: Session, record: GroupRecord): Promise<void> {
  if (record.stoppedForBack === undefined) return;
  session.print(
    `Starting group ${record.plan.name} in Shoal again, because its stop is not confirmed`,
  );
  try {
    await shoalSide.restartInShoal(session, record.stoppedForBack);
  } catch (error) {
    return session.print(`Warning: a part of the group has not started: ${errorMessage(error)}`);
  }
  record.stoppedForBack = undefined;
  await enterPhase(session, record, record.switchedSpecs ? "switched" : "starting-shoal");
}
