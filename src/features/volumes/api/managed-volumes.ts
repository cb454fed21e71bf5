/** Routes for the volumes that the managers track. These are Shoal extensions to the Docker API. */

import type { FastifyRequest } from "fastify";
import { sendEmpty, sendJson } from "../../../api/reply.ts";
import { getQuery, pathParameter } from "../../../api/request.ts";
import { getBackend } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import type { StartedTransfer } from "../../../backend/managed-volumes.ts";
import { failure } from "../../../lib/errors.ts";
import { writeManagedVolume } from "./convert/managed-volume.ts";

const administer = { action: "administer", resource: "volume" } as const;
const getVolumes = (request: FastifyRequest) => getBackend(request).managedVolumes;

export function managedVolumeRoutes(routes: RouteTable): void {
  routes.get(
    "/shoal/v1/volumes",
    { action: "list", resource: "volume", role: "viewer" },
    async (request, reply) =>
      sendJson(reply, (await getVolumes(request).list()).map(writeManagedVolume)),
  );
  routes.get(
    "/shoal/v1/volumes/:name",
    { action: "inspect", resource: "volume", role: "viewer" },
    async (request, reply) =>
      sendJson(
        reply,
        writeManagedVolume(await getVolumes(request).get(pathParameter(request, "name"))),
      ),
  );
  routes.get(
    "/shoal/v1/volumes/:name/move",
    { action: "inspect", resource: "volume", role: "admin" },
    async (request, reply) =>
      sendJson(reply, await getVolumes(request).listMoveTargets(pathParameter(request, "name"))),
  );
  routes.post(
    "/shoal/v1/volumes/:name/move",
    { ...administer, role: "admin" },
    async (request, reply) => {
      const [node] = getQuery(request).all("node");
      const started = await getVolumes(request).move(pathParameter(request, "name"), node || null);
      return sendJson(reply, writeStartedTransfer(started));
    },
  );
  routes.get(
    "/shoal/v1/volumes/:name/promote",
    { action: "inspect", resource: "volume", role: "admin" },
    async (request, reply) =>
      sendJson(reply, {
        Warnings: await getVolumes(request).checkPromotion(pathParameter(request, "name")),
      }),
  );
  routes.post(
    "/shoal/v1/volumes/:name/promote",
    { ...administer, role: "admin" },
    async (request, reply) =>
      sendJson(
        reply,
        writeStartedTransfer(await getVolumes(request).promote(pathParameter(request, "name"))),
      ),
  );
  routes.post(
    "/shoal/v1/volumes/:name/cancel",
    { ...administer, role: "deployer" },
    async (request, reply) => {
      await getVolumes(request).cancel(pathParameter(request, "name"));
      return sendEmpty(reply, 200);
    },
  );
  routes.post(
    "/shoal/v1/volumes/:name/adopt",
    { ...administer, role: "deployer" },
    async (request, reply) => {
      const [node] = getQuery(request).all("node");
      const [copy] = getQuery(request).all("copy");
      const name = pathParameter(request, "name");
      const isForced = getQuery(request).flag("force");
      if (copy && isForced) {
        throw failure(
          "invalid",
          `adopting kept copy ${copy}: force applies only to a node; omit it`,
        );
      }
      if (node && !copy) await getVolumes(request).adopt(name, node, isForced);
      else if (copy && !node) await getVolumes(request).adoptCopy(name, copy);
      else throw failure("invalid", "adopting a volume: specify either the parameter node or copy");
      return sendEmpty(reply, 200);
    },
  );
  routes.post(
    "/shoal/v1/volumes/:name/forget",
    { ...administer, role: "admin" },
    async (request, reply) => {
      const isForced = getQuery(request).flag("force");
      await getVolumes(request).forget(pathParameter(request, "name"), isForced);
      return sendEmpty(reply, 200);
    },
  );
  routes.delete(
    "/shoal/v1/volumes/:name",
    { action: "delete", resource: "volume", role: "deployer" },
    async (request, reply) => {
      const query = getQuery(request);
      const options = { node: query.get("node") || null, isForced: query.flag("force") };
      const isVerbose = query.flag("verbose");
      const warnings = await getVolumes(request).remove({
        name: pathParameter(request, "name"),
        ...options,
      });
      return isVerbose ? sendJson(reply, { Warnings: warnings }) : sendEmpty(reply, 204);
    },
  );
}

export function writeStartedTransfer({ transferId, copyId }: StartedTransfer): object {
  return { TransferID: transferId, CopyID: copyId };
}
