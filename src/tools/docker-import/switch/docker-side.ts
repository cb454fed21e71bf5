/** Parks a group in Docker and restores it. A parked service keeps its spec but has no tasks. */
import { isDeepStrictEqual } from "node:util";
import { failure } from "../../../lib/errors.ts";
import type { ServiceJson, ServiceSpecJson } from "../../../specs/engine-types.ts";
import { describeRefusal, UnreachableError } from "../deadline.ts";
import { isRunningTask } from "../engine.ts";
import { backSettleMs } from "../limits.ts";
import type { ContainerPlan, GroupPlan, ServicePlan } from "../plan/types.ts";
import { isJob, isParked, parkingConstraint } from "../plan/workloads.ts";
import { addConstraints, restrictToNodes } from "../prepare/specs.ts";
import { type Session, settleAll } from "../session.ts";
import { type ContainerDetails, parkedLabel } from "../types.ts";
import { startContainers, stopContainers } from "./containers.ts";
import { type GroupInEngine, waitForStoppingTasks, waitUntilRunning } from "./wait.ts";

/** Replaces all tasks at once, and never rolls back. */
const immediateUpdate = {
  Parallelism: 0,
  FailureAction: "continue",
  Order: "stop-first",
  MaxFailureRatio: 0,
};

/** Finds the group's services and containers that still exist in Docker. */
export async function findInDocker(session: Session, plan: GroupPlan): Promise<GroupInEngine> {
  const serviceIds = new Map<string, string>();
  for (const { name } of plan.services) {
    // The lookup is by name, so that it also finds a service that was deployed again.
    const service = await session.docker().findService(name);
    if (service !== null) serviceIds.set(name, service.ID);
  }
  const containerIds = new Map<ContainerPlan, string>();
  for (const container of plan.containers) {
    const path = `/containers/${container.name}/json`;
    const found = await session.docker(container.node).find<{ Id: string; Name: string }>(path);
    if (found?.Name === `/${container.name}`) containerIds.set(container, found.Id);
  }
  return { plan, engine: (node) => session.docker(node), serviceIds, containerIds };
}

/** Returns the plan with the services and containers that a deployment in Docker has replaced. */
export async function adoptReplacements(session: Session, plan: GroupPlan): Promise<GroupPlan> {
  const services: ServicePlan[] = [];
  for (const service of plan.services) {
    const found = await session.docker().findService(service.name);
    const isReplaced =
      found !== null && found.Spec.Labels?.[parkedLabel] === undefined && !isParked(found.Spec);
    services.push(isReplaced ? { ...service, id: found.ID, dockerSpec: found.Spec } : service);
  }
  const containers: ContainerPlan[] = [];
  for (const container of plan.containers) {
    const path = `/containers/${container.name}/json`;
    const found = await session.docker(container.node).find<ContainerDetails>(path);
    const isReplaced = found?.Name === `/${container.name}` && found.Id !== container.id;
    const restartPolicy = found?.HostConfig.RestartPolicy ?? container.restartPolicy;
    containers.push(isReplaced ? { ...container, id: found.Id, restartPolicy } : container);
  }
  return { ...plan, services, containers };
}

/** Throws if a part of the group that is not parked yet no longer matches the plan. */
export async function requireUnchanged(session: Session, group: GroupInEngine): Promise<void> {
  const docker = session.docker();
  const services = group.plan.services.filter(({ dockerSpec }) => !isJob(dockerSpec));
  const tasks = (await docker.listTasks(services.map(({ id }) => id))).filter(isRunningTask);
  for (const { id, name, dockerSpec, placement } of services) {
    const current = await docker.find<ServiceJson>(`/services/${id}`);
    if (current !== null && isParked(current.Spec)) continue;
    const dataNodeIds = placement.nodes?.map((node) => session.getNode(node).dockerId);
    const hasMoved = tasks.some(
      ({ ServiceID, NodeID = "" }) => ServiceID === id && dataNodeIds?.includes(NodeID) === false,
    );
    if (!hasMoved && isDeepStrictEqual(current?.Spec, dockerSpec)) continue;
    throw failure("conflict", `service ${name} has changed in Docker since the switch began`);
  }
  for (const container of group.plan.containers) {
    if (group.containerIds.get(container) === container.id) continue;
    throw failure("conflict", `container ${container.name} was replaced since the switch began`);
  }
}

export async function parkInDocker(session: Session, group: GroupInEngine): Promise<void> {
  const docker = session.docker();
  const services = group.plan.services.filter(({ dockerSpec }) => !isJob(dockerSpec));
  await settleAll([
    ...services.map(({ id }) =>
      docker.updateService(id, (spec) => (isParked(spec) ? null : toParkedSpec(spec))),
    ),
    stopContainers(group),
  ]);
}

/** Describes each service or container that was changed or removed in Docker while it was parked. */
export async function findDockerChanges(session: Session, group: GroupInEngine): Promise<string[]> {
  const changes: string[] = [];
  for (const { name, dockerSpec } of group.plan.services) {
    if (isJob(dockerSpec)) continue;
    const spec = (await session.docker().findService(name))?.Spec;
    if (spec === undefined) changes.push(`service ${name} was removed from Docker`);
    else if (
      !isParked(spec) ||
      !isDeepStrictEqual(spec.TaskTemplate, toParkedSpec(dockerSpec).TaskTemplate)
    ) {
      changes.push(`service ${name} was changed in Docker`);
    }
  }
  for (const container of group.plan.containers) {
    if (group.containerIds.get(container) === container.id) continue;
    changes.push(`container ${container.name} was removed or replaced in Docker`);
  }
  return changes;
}

/**
 * Starts the group on the nodes that have its data, and then restores the original specs. The
 * second update only removes constraints, so Docker does not replace the tasks. If the group does
 * not run, it throws, or with `isForced` returns the reason.
 */
export async function restoreInDocker(
  session: Session,
  plan: GroupPlan,
  isForced: boolean,
): Promise<string | null> {
  const docker = session.docker();
  const serviceIds = new Map<string, string>();
  for (const { name, id } of plan.services) {
    const current = await docker.find<ServiceJson>(`/services/${id}`);
    if (current?.Spec.Labels?.[parkedLabel] !== undefined) serviceIds.set(name, id);
  }
  const services = plan.services.filter(({ name }) => serviceIds.has(name));
  const engine = (node: string | null) => session.docker(node);
  const findId = async ({ node, id }: ContainerPlan) =>
    (await engine(node).find(`/containers/${id}/json`)) === null ? null : id;
  let problem: string | null = null;
  try {
    const starting = startContainers(session, { plan, engine, findId, isRecovery: true });
    await settleAll<unknown>([
      starting,
      ...services.map((service) => unparkService(session, plan, service)),
    ]);
    const group = { plan, engine, serviceIds, containerIds: await starting };
    await waitUntilRunning(session, group, backSettleMs);
  } catch (error) {
    if (!isForced) throw error;
    problem = describeRefusal(error);
  }
  for (const { id, dockerSpec } of services) {
    await docker
      .updateService(id, () => dockerSpec)
      .catch((error) => {
        if (!isForced) throw error;
        problem ??= describeRefusal(error);
      });
  }
  return problem;
}

/**
 * Completes the stops that a killed command began, which would otherwise take effect after the
 * containers were started again. A node that does not respond is reported by that start.
 */
export async function completeStops(session: Session, plan: GroupPlan): Promise<void> {
  const containerIds = new Map(plan.containers.map((container) => [container, container.id]));
  const engine = (node: string | null) => session.docker(node);
  await Promise.allSettled([stopContainers({ plan, engine, serviceIds: new Map(), containerIds })]);
}

function toTemporarySpec(spec: ServiceSpecJson): ServiceSpecJson {
  const labels = { ...spec.Labels, [parkedLabel]: "true" };
  return { ...spec, Labels: labels, UpdateConfig: immediateUpdate };
}

/** A service without tasks would still hold its published ports, so they are removed. */
function toParkedSpec(spec: ServiceSpecJson): ServiceSpecJson {
  const parked = addConstraints(toTemporarySpec(spec), [parkingConstraint]);
  return { ...parked, EndpointSpec: { ...spec.EndpointSpec, Ports: [] } };
}

/** Docker would not wait for the tasks that the parking has begun to stop, so this function does. */
async function unparkService(
  session: Session,
  plan: GroupPlan,
  service: ServicePlan,
): Promise<void> {
  const { id, name, dockerSpec, shoalSpec, placement } = service;
  const docker = session.docker();
  const current = (await docker.get<ServiceJson>(`/services/${id}`)).Spec;
  const engine = (node: string | null) => session.docker(node);
  const unconfirmed = await waitForStoppingTasks(session, { plan, engine }, id, isParked(current));
  // Shoal's spec has the ports that Docker had chosen, and Docker keeps them in the last update.
  const spec = { ...toTemporarySpec(dockerSpec), EndpointSpec: shoalSpec.EndpointSpec ?? {} };
  const restrict = (nodes: readonly string[] | null) =>
    restrictToNodes(spec, nodes, session.journal.nodes, "dockerId");
  const { slotNodes } = placement;
  const [silent] = unconfirmed;
  if (silent !== undefined) {
    const avoided = unconfirmed.map(({ dockerId }) => `node.id!=${dockerId}`);
    if (slotNodes === null) {
      await docker.updateService(id, () => addConstraints(restrict(placement.nodes), avoided));
    }
    const message = `${silent.name} has not confirmed that the old task of service ${name} has stopped`;
    throw new UnreachableError(silent.name, message);
  }
  if (slotNodes === null) return await docker.updateService(id, () => restrict(placement.nodes));
  // Docker cannot pin a slot. It places a new slot on the allowed node that has the fewest tasks, so
  // the slots are added one at a time, each together with its node.
  const start = isParked(current) ? 0 : (current.Mode.Replicated?.Replicas ?? 0);
  for (let replicas = start; replicas <= slotNodes.length; replicas += 1) {
    const allowed = restrict(slotNodes.slice(0, Math.max(1, replicas)));
    await docker.updateService(id, () => ({
      ...allowed,
      Mode: { Replicated: { Replicas: replicas } },
    }));
    await session.waitUntil(async () => {
      const tasks = await docker.listTasks([id]);
      const live = tasks.filter(({ DesiredState }) => ["ready", "running"].includes(DesiredState));
      const isPlaced = live.length === replicas && live.every(({ NodeID }) => NodeID);
      return isPlaced ? null : `Docker has not placed slot ${replicas} of service ${name}`;
    });
  }
}
