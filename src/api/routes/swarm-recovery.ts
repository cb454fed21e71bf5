/** After a disaster: a preview of a swarm with one manager, and the swarm's backup and its way back. Shoal's own routes. */
import type { FastifyInstance } from "fastify";
import type { RecoveryPreview } from "../../backend/swarm.ts";
import type { InstantMs } from "../../lib/clock.ts";
import type { ApiContext } from "../context.ts";
import { timeText } from "../convert/time.ts";
import { sendJson } from "../reply.ts";
import { bodyStream, queryOf } from "../request.ts";

export function swarmRecoveryRoutes(app: FastifyInstance, { backend }: ApiContext): void {
  app.get("/shoal/v1/swarm/recovery", async (_request, reply) =>
    sendJson(reply, writeRecovery(await backend.swarm.recoveryPreview())),
  );

  // Secrets leave here: a proxy that lets everybody read lets GET through.
  app.post("/shoal/v1/swarm/backup", async (_request, reply) =>
    reply.header("content-type", "application/octet-stream").send(await backend.swarm.backup()),
  );

  app.post("/shoal/v1/swarm/restore", async (request, reply) => {
    const query = queryOf(request);
    const addresses = {
      listenAddress: query.get("listen-addr"),
      advertiseAddress: query.get("advertise-addr"),
      dataPathAddress: query.get("data-path-addr"),
    };
    return sendJson(reply, await backend.swarm.restore(bodyStream(request), addresses));
  });
}

function writeRecovery(preview: RecoveryPreview): object {
  const { lastIndex, changedAtMs, hasLeader, counts, otherManagers } = preview;
  return {
    LastIndex: lastIndex,
    ChangedAt: timeText(changedAtMs as InstantMs),
    HasLeader: hasLeader,
    Nodes: counts.nodes,
    Services: counts.services,
    Networks: counts.networks,
    Secrets: counts.secrets,
    Configs: counts.configs,
    OtherManagers: otherManagers.map(({ nodeId, hostname, address, answers }) => ({
      NodeID: nodeId,
      Hostname: hostname,
      Addr: address,
      Answers: answers,
    })),
  };
}
