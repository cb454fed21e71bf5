/** Routes for swarm init, join, leave, inspect, update and unlock. */

import { warnAboutReleasedVolumes } from "../../features/volumes/model/released-volumes.ts";
import {
  readClusterSpec,
  readInitRequest,
  readJoinRequest,
  readSigningCa,
  writeSwarm,
} from "../convert/cluster.ts";
import { GoJsonReader } from "../convert/go-json-reader.ts";
import { sendEmpty, sendJson, sendWarnings } from "../reply.ts";
import { getQuery, readJson, strictFlag, versionParameter } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";

export function swarmRoutes(routes: RouteTable): void {
  routes.get(
    "/swarm",
    { action: "inspect", resource: "swarm", role: "admin" },
    async (request, reply) =>
      sendJson(reply, writeSwarm(await getBackend(request).swarm.inspect())),
  );

  routes.post(
    "/swarm/init",
    { action: "administer", resource: "swarm", role: "admin" },
    async (request, reply) => {
      const init = readInitRequest(await readJson(request));
      return sendJson(reply, await getBackend(request).swarm.init(init));
    },
  );

  routes.post(
    "/swarm/join",
    { action: "administer", resource: "swarm", role: "admin" },
    async (request, reply) => {
      await getBackend(request).swarm.join(readJoinRequest(await readJson(request)));
      return sendEmpty(reply, 200);
    },
  );

  routes.post(
    "/swarm/leave",
    { action: "administer", resource: "swarm", role: "admin" },
    async (request, reply) => {
      const backend = getBackend(request);
      const volumes = await backend.volumes.list();
      const warnings = await backend.swarm.leave(getQuery(request).flag("force"));
      return sendWarnings(reply, [...warnings, ...warnAboutReleasedVolumes(volumes)]);
    },
  );

  routes.post(
    "/swarm/update",
    { action: "update", resource: "swarm", role: "admin" },
    async (request, reply) => {
      const backend = getBackend(request);
      const query = getQuery(request);
      const body = await readJson(request);
      const version = versionParameter(query, "swarm");
      const rotate = {
        workerToken: strictFlag(query, "rotateWorkerToken"),
        managerToken: strictFlag(query, "rotateManagerToken"),
        unlockKey: strictFlag(query, "rotateManagerUnlockKey"),
      };
      const { spec } = await backend.swarm.inspect();
      await backend.swarm.update(version, readClusterSpec(body, spec), rotate, readSigningCa(body));
      return sendEmpty(reply, 200);
    },
  );

  routes.get(
    "/swarm/unlockkey",
    { action: "administer", resource: "swarm", role: "admin" },
    async (request, reply) =>
      sendJson(reply, { UnlockKey: await getBackend(request).swarm.unlockKey() }),
  );

  routes.post(
    "/swarm/unlock",
    { action: "administer", resource: "swarm", role: "admin" },
    async (request, reply) => {
      const fields = GoJsonReader.root(await readJson(request), "swarm unlock", "UnlockRequest");
      const key = fields.text("UnlockKey");
      fields.rejectUnknownFields();
      await getBackend(request).swarm.unlock(key);
      return sendEmpty(reply, 200);
    },
  );
}
