/** The routes that measure and prune the disks of the swarm's nodes. */
import type { NodeResult } from "../../backend/nodes.ts";
import { diskLevel } from "../../model/disk-level.ts";
import type { DiskUsage } from "../../model/disk-usage.ts";
import type { GarbageReport } from "../../model/garbage.ts";
import { sendJson } from "../reply.ts";
import { getQuery } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";

export function nodeDiskRoutes(routes: RouteTable): void {
  routes.get(
    "/shoal/v1/nodes/df",
    { action: "stats", resource: "system", role: "admin" },
    async (request, reply) => {
      const results = await getBackend(request).nodeDisks.measure(getQuery(request).all("node"));
      return sendJson(reply, writeResults(results, writeUsage));
    },
  );
  const path = "/shoal/v1/nodes/prune";
  routes.get(
    path,
    { action: "simulate", resource: "system", role: "admin" },
    async (request, reply) =>
      sendJson(reply, writeResults(await getBackend(request).nodeDisks.prune(true), writeReport)),
  );
  routes.post(
    path,
    { action: "prune", resource: "system", role: "admin" },
    async (request, reply) =>
      sendJson(reply, writeResults(await getBackend(request).nodeDisks.prune(false), writeReport)),
  );
}

function writeResults<T>(results: readonly NodeResult<T>[], write: (value: T) => object): object {
  return results.map((result) => ({
    NodeID: result.nodeId,
    Hostname: result.hostname,
    ...("error" in result ? { Error: result.error } : write(result.value)),
  }));
}

function writeUsage(usage: DiskUsage): object {
  return {
    Disk: {
      Size: usage.sizeBytes,
      Available: usage.availableBytes,
      Level: diskLevel(usage, "enough"),
      Complete: usage.isComplete,
      Used: usage.bytesByKind,
      Largest: usage.largest.map(({ kind, name, bytes }) => ({
        Kind: kind,
        Name: name,
        Size: bytes,
      })),
      OldRevisions: usage.oldRevisions?.map(({ name, bytes }) => ({ Name: name, Size: bytes })),
    },
  };
}

function writeReport({ removed, problems }: GarbageReport): object {
  return {
    Removed: removed.map(({ kind, name, bytes, reason }) => ({
      Kind: kind,
      Name: name,
      Size: bytes,
      Reason: reason,
    })),
    Problems: problems,
  };
}
