/**
 * Shoal's placement extensions to the Docker API: simulate the placement of a service, plan a
 * rebalance, and start a rebalance.
 */

import type { RebalanceView } from "../../backend/services.ts";
import { checkLogPatterns } from "../../patterns/log-patterns.ts";
import { readServiceSpec } from "../convert/service-spec.ts";
import { sendJson } from "../reply.ts";
import { getQuery, readJson } from "../request.ts";
import { getBackend, getScope } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";

export function placementRoutes(routes: RouteTable): void {
  routes.post(
    "/shoal/v1/placement/trial",
    { action: "simulate", resource: "service", role: "deployer" },
    async (request, reply) => {
      const spec = readServiceSpec(await readJson(request), "service create");
      getScope(request).audit.noteTarget(spec);
      await checkLogPatterns(spec.task.logDriver);
      const { nodes, waiting, warnings } = await getBackend(request).placement.tryService(spec);
      return sendJson(reply, {
        Nodes: nodes.map(({ name, tasks }) => ({ Name: name, Tasks: tasks })),
        Waiting: waiting.map(({ tasks, reason }) => ({ Tasks: tasks, Reason: reason })),
        ...(warnings.length > 0 && { Warnings: warnings }),
      });
    },
  );
  const path = "/shoal/v1/placement/rebalance";
  routes.get(
    path,
    { action: "simulate", resource: "service", role: "admin" },
    async (request, reply) =>
      sendJson(
        reply,
        writeRebalance(
          await getBackend(request).placement.rebalancePlan(getQuery(request).all("service")),
        ),
      ),
  );
  routes.post(
    path,
    { action: "rebalance", resource: "service", role: "admin" },
    async (request, reply) =>
      sendJson(
        reply,
        writeRebalance(
          await getBackend(request).placement.rebalance(getQuery(request).all("service")),
        ),
      ),
  );
}

function writeRebalance({ moves, moving, isRequested }: RebalanceView): object {
  return {
    Moves: moves.map((move) => ({
      TaskID: move.taskId,
      TaskName: move.taskName,
      From: move.from,
      To: move.to,
      Reason: move.reason,
    })),
    Moving: moving,
    Asked: isRequested,
  };
}
