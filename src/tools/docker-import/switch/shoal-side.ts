/** Creates, starts, stops and removes a group in Shoal. */
import { isDeepStrictEqual } from "node:util";
import { failure } from "../../../lib/errors.ts";
import type { ServiceSpecJson } from "../../../specs/engine-types.ts";
import { isRunningTask } from "../engine.ts";
import type { GroupRecord } from "../journal.ts";
import { slowRequestTimeoutMs } from "../limits.ts";
import type { ContainerPlan, GroupPlan } from "../plan/types.ts";
import { isJob, isParked, parkingConstraint } from "../plan/workloads.ts";
import { addConstraints, restrictToNodes } from "../prepare/specs.ts";
import { type Session, settleAll } from "../session.ts";
import { type ContainerDetails, importLabel } from "../types.ts";
import { startContainers, stopContainers } from "./containers.ts";
import { type GroupInEngine, waitForStoppingTasks } from "./wait.ts";

/** Finds the group's services and containers that exist in Shoal. */
export async function findInShoal(session: Session, plan: GroupPlan): Promise<GroupInEngine> {
  const serviceIds = await findServiceIds(session, plan);
  const containerIds = new Map<ContainerPlan, string>();
  for (const container of plan.containers) {
    const found = await inspectContainer(session, container);
    if (found !== null) containerIds.set(container, found.Id);
  }
  return { plan, engine: (node) => session.shoal(node), serviceIds, containerIds };
}

async function findServiceIds(session: Session, plan: GroupPlan) {
  const serviceIds = new Map<string, string>();
  for (const { name } of plan.services) {
    const service = await session.shoal().findService(name);
    if (service !== null) serviceIds.set(name, service.ID);
  }
  return serviceIds;
}

async function inspectContainer(
  session: Session,
  { node, name }: ContainerPlan,
): Promise<ContainerDetails | null> {
  const found = await session.shoal(node).find<ContainerDetails>(`/containers/${name}/json`);
  return found?.Name === `/${name}` ? found : null;
}

/** Creates the containers without starting them, so that Shoal validates them before Docker stops. */
export async function createContainers(session: Session, plan: GroupPlan): Promise<void> {
  for (const container of plan.containers) {
    const { name, node, request } = container;
    const existing = await inspectContainer(session, container);
    if (existing !== null && isImported(session, existing)) continue;
    session.print(`Creating container ${name} on ${node}`);
    const body = {
      ...request,
      Labels: { ...request.Labels, [importLabel]: session.journal.id },
      HostConfig: { ...request.HostConfig, RestartPolicy: { Name: "no" } },
    };
    await session.shoal(node).post(`/containers/create?name=${name}`, body, slowRequestTimeoutMs);
  }
}

/** Creates the services on the nodes that have their data, and starts the containers. */
export async function startInShoal(session: Session, record: GroupRecord): Promise<GroupInEngine> {
  const { plan, specs } = record;
  const existing = await findServiceIds(session, plan);
  for (const { name, placement } of plan.services) {
    const spec = specs[name];
    if (spec === undefined || existing.has(name)) continue;
    const restricted = restrictToNodes(spec, placement.nodes, session.journal.nodes, "shoalId");
    await session.shoal().post("/services/create", restricted);
  }
  const findId = async (container: ContainerPlan) => {
    const found = await inspectContainer(session, container);
    if (found !== null) return found.Id;
    throw failure("not-found", `container ${container.name} was removed from Shoal`);
  };
  const engine = (node: string | null) => session.shoal(node);
  await startContainers(session, { plan, engine, findId, isRecovery: false });
  return await findInShoal(session, plan);
}

/** Removes the constraints that only served the start. This does not replace the tasks. */
export async function releaseConstraints(
  session: Session,
  { plan, specs }: GroupRecord,
): Promise<void> {
  for (const { name, placement } of plan.services) {
    const spec = specs[name];
    if (spec === undefined || isJob(spec) || placement.nodes === null || placement.isPermanent)
      continue;
    await session.shoal().updateService(name, () => spec);
  }
}

export async function readShoalSpecs(
  session: Session,
  plan: GroupPlan,
): Promise<Record<string, ServiceSpecJson>> {
  const specs: Record<string, ServiceSpecJson> = {};
  for (const { name } of plan.services) {
    const service = await session.shoal().findService(name);
    if (service !== null) specs[name] = service.Spec;
  }
  return specs;
}

/** Describes each service or container that was changed in Shoal after the switch. */
export async function findShoalChanges(session: Session, record: GroupRecord): Promise<string[]> {
  const specs = await readShoalSpecs(session, record.plan);
  const changes = Object.entries(specs)
    .filter(([name, spec]) => !isDeepStrictEqual(spec, record.switchedSpecs?.[name]))
    .map(([name]) => `service ${name} was changed in Shoal`);
  for (const container of record.plan.containers) {
    const found = await inspectContainer(session, container);
    if (found === null || isImported(session, found)) continue;
    changes.push(`container ${container.name} was replaced in Shoal`);
  }
  return changes;
}

/** Stops the tasks and containers. An update would run a job again, so jobs are left to complete. */
export async function stopInShoal(session: Session, group: GroupInEngine): Promise<void> {
  const stop = (spec: ServiceSpecJson): ServiceSpecJson | null => {
    if (isJob(spec)) return null;
    if (spec.Mode.Replicated === undefined) return addConstraints(spec, [parkingConstraint]);
    return { ...spec, Mode: { Replicated: { Replicas: 0 } } };
  };
  await settleAll([
    ...[...group.serviceIds.values()].map((id) => session.shoal().updateService(id, stop)),
    stopContainers(group),
  ]);
}

/** Returns the plan with what runs in Shoal now, which may differ from what ran in Docker. */
export async function captureState(session: Session, plan: GroupPlan): Promise<GroupPlan> {
  const specs = await readShoalSpecs(session, plan);
  const serviceIds = await findServiceIds(session, plan);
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

/** Undoes `stopInShoal`, with the plan that `captureState` returned before it. */
export async function restartInShoal(session: Session, plan: GroupPlan): Promise<void> {
  const engine = (node: string | null) => session.shoal(node);
  const findId = async (container: ContainerPlan) =>
    (await inspectContainer(session, container))?.Id ?? null;
  await settleAll<unknown>([
    ...plan.services.map(async ({ name, shoalSpec }) => {
      const current = await session.shoal().findService(name);
      if (current === null) return;
      const isStopped = (spec: ServiceSpecJson) =>
        isParked(spec) || spec.Mode.Replicated?.Replicas === 0;
      await waitForStoppingTasks(session, { plan, engine }, current.ID, isStopped(current.Spec));
      // A service that was deployed since then keeps its spec.
      const restore = (spec: ServiceSpecJson) =>
        isStopped(spec) || isDeepStrictEqual(spec, shoalSpec) ? shoalSpec : null;
      await session.shoal().updateService(name, restore);
      // The second update replaces the previous spec, so that a rollback does not stop the service.
      await session.shoal().updateService(name, restore);
    }),
    startContainers(session, { plan, engine, findId, isRecovery: true }),
  ]);
}

/** A container that the import did not create is kept. */
export async function removeContainers(session: Session, plan: GroupPlan): Promise<void> {
  for (const container of plan.containers.toReversed()) {
    const found = await inspectContainer(session, container);
    if (found === null || !isImported(session, found)) continue;
    await session.shoal(container.node).remove(`/containers/${found.Id}`);
  }
}

function isImported(session: Session, { Config }: ContainerDetails): boolean {
  return Config.Labels?.[importLabel] === session.journal.id;
}
