/** Stops and starts the standalone containers of a group, in either engine. */
import { slowRequestTimeoutMs } from "../limits.ts";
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

/** Starts the containers in their order, and waits for a health check that another one depends on. */
export async function startContainers(session: Session, group: GroupInEngine): Promise<void> {
  const conditions = group.plan.containers.flatMap(({ request }) =>
    (request.Labels?.["com.docker.compose.depends_on"] ?? "").split(","),
  );
  for (const [container, id] of group.containerIds) {
    const { name, node, request, restartPolicy, isRunning, isHealthy } = container;
    const engine = group.engine(node);
    await engine.post(`/containers/${id}/update`, { RestartPolicy: restartPolicy });
    if (!isRunning) continue;
    await engine.post(`/containers/${id}/start`, undefined, slowRequestTimeoutMs);
    const condition = `${request.Labels?.["com.docker.compose.service"]}:service_healthy`;
    if (!isHealthy || !conditions.some((entry) => entry.startsWith(condition))) continue;
    await session.waitUntil(async () => {
      const { State } = await engine.get<ContainerDetails>(`/containers/${id}/json`);
      return State.Health?.Status === "healthy" ? null : `container ${name} is not healthy`;
    });
  }
}
