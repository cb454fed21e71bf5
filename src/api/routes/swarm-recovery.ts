/**
 * Shoal's disaster recovery extensions to the Docker API: preview a recovery with a single manager,
 * back up the swarm, and restore it.
 */

import type { RecoveryPreview } from "../../backend/swarm.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { formatTime } from "../convert/time.ts";
import { sendJson } from "../reply.ts";
import { bodyStream, getQuery } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";

export function swarmRecoveryRoutes(routes: RouteTable): void {
  routes.get(
    "/shoal/v1/swarm/recovery",
    { action: "simulate", resource: "swarm", role: "admin" },
    async (request, reply) =>
      sendJson(reply, writeRecovery(await getBackend(request).swarm.recoveryPreview())),
  );

  // This route uses POST because a backup contains secrets, and read-only API proxies allow GET
  // requests.
  routes.post(
    "/shoal/v1/swarm/backup",
    { action: "administer", resource: "swarm", role: "admin" },
    async (request, reply) =>
      reply
        .header("content-type", "application/octet-stream")
        .send(await getBackend(request).swarm.backup()),
  );

  routes.post(
    "/shoal/v1/swarm/restore",
    { action: "administer", resource: "swarm", role: "admin" },
    async (request, reply) => {
      const query = getQuery(request);
      const addresses = {
        listenAddress: query.get("listen-addr"),
        advertiseAddress: query.get("advertise-addr"),
        dataPathAddress: query.get("data-path-addr"),
      };
      return sendJson(
        reply,
        await getBackend(request).swarm.restore(bodyStream(request), addresses),
      );
    },
  );
}

function writeRecovery(preview: RecoveryPreview): object {
  const { lastIndex, changedAtMs, hasLeader, counts, otherManagers } = preview;
  return {
    LastIndex: lastIndex,
    ChangedAt: formatTime(changedAtMs as InstantMs),
    HasLeader: hasLeader,
    Nodes: counts.nodes,
    Services: counts.services,
    Networks: counts.networks,
    Secrets: counts.secrets,
    Configs: counts.configs,
    AwaitedVolumes: preview.awaitedVolumes.map(({ name, nodeName, serviceName }) => ({
      Name: name,
      Node: nodeName,
      Service: serviceName,
    })),
    OtherManagers: otherManagers.map(({ nodeId, hostname, address, answers: isReachable }) => ({
      NodeID: nodeId,
      Hostname: hostname,
      Addr: address,
      Answers: isReachable,
    })),
  };
}
