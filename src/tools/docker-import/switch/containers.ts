/** Stops and starts the standalone containers of a group, in either engine. */
import { findUnreachable } from "../deadline.ts";
import type { Engine } from "../engine.ts";
import { slowRequestTimeoutMs } from "../limits.ts";
import type { ContainerPlan, GroupPlan } from "../plan/types.ts";
import { type Session, settleAll } from "../session.ts";
import type { ContainerDetails } from "../types.ts";
import { computeStopMs, type GroupInEngine } from "./wait.ts";

/** Also disables the restart policies, so that a restart of the daemon does not start them. */
export async function stopContainers({ plan, engine, containerIds }: GroupInEngine): Promise<void> {
  const timeoutMs = computeStopMs(plan) + slowRequestTimeoutMs;
  await settleAll(
    [...containerIds].map(async ([{ node }, id]) => {
      await engine(node).post(`/containers/${id}/update`, { RestartPolicy: { Name: "no" } });
      await engine(node).post(`/containers/${id}/stop`, undefined, timeoutMs);
    }),
  );
}

export interface ContainerStart {
  readonly plan: GroupPlan;
  readonly engine: GroupInEngine["engine"];
  /** Returns null for a container that is skipped. */
  readonly findId: (container: ContainerPlan) => Promise<string | null>;
  /** Whether the others start after a container has failed, because no other engine will run them. */
  readonly isRecovery: boolean;
}

/**
 * Starts the containers in their order, and returns their IDs. A node that does not respond does not
 * keep the containers of the other nodes stopped. Throws the first error at the end.
 */
export async function startContainers(
  session: Session,
  { plan, engine, findId, isRecovery }: ContainerStart,
): Promise<ReadonlyMap<ContainerPlan, string>> {
  const ids = new Map<ContainerPlan, string>();
  const errors: unknown[] = [];
  const silentNodes = new Set<string>();
  for (const container of plan.containers) {
    if (silentNodes.has(container.node)) continue;
    try {
      const id = await findId(container);
      if (id === null) continue;
      ids.set(container, id);
      await startContainer(session, plan, engine(container.node), container, id);
    } catch (error) {
      if (findUnreachable(error) !== null) silentNodes.add(container.node);
      else if (!isRecovery) throw error;
      errors.push(error);
    }
  }
  if (errors.length > 0) throw errors.find(findUnreachable) ?? errors[0];
  return ids;
}

/** Also waits for a health check that another container depends on. */
async function startContainer(
  session: Session,
  plan: GroupPlan,
  engine: Engine,
  { name, request, restartPolicy, isRunning, isHealthy }: ContainerPlan,
  id: string,
): Promise<void> {
  await engine.post(`/containers/${id}/update`, { RestartPolicy: restartPolicy });
  if (!isRunning) return;
  await engine.post(`/containers/${id}/start`, undefined, slowRequestTimeoutMs);
  const conditions = plan.containers.flatMap((other) =>
    (other.request.Labels?.["com.docker.compose.depends_on"] ?? "").split(","),
  );
  const condition = `${request.Labels?.["com.docker.compose.service"]}:service_healthy`;
  if (!isHealthy || !conditions.some((entry) => entry.startsWith(condition))) return;
  await session.waitUntil(async () => {
    const { State } = await engine.get<ContainerDetails>(`/containers/${id}/json`);
    return State.Health?.Status === "healthy" ? null : `container ${name} is not healthy`;
  });
}
