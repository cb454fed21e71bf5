/**
 * Routes for the containers and images of a named node. A manager audits each request and forwards
 * it, so the handlers run on that node. Unlike Docker's routes, they never force a change and never
 * remove a volume or an image that the swarm retains.
 */
import type { FastifyReply, FastifyRequest } from "fastify";
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { ContainerChange } from "../../model/node-inventory.ts";
import { setObjectName } from "../audit-record.ts";
import type { ApiContext } from "../context.ts";
import {
  findContainerRefusal,
  writeNodeContainer,
  writeNodeImage,
} from "../convert/node-inventory.ts";
import { sendJsonList } from "../json-list.ts";
import { nodeStopWaitMs } from "../limits.ts";
import { sendEmpty, sendJson } from "../reply.ts";
import { pathParameter } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";
import { sendContainerLogs } from "./containers.ts";
import { createExec } from "./execs.ts";

export function nodeContainerRoutes(routes: RouteTable, context: ApiContext): void {
  const path = "/shoal/v1/nodes/:node/containers";
  const shared = { resource: "container", role: "admin", onNamedNode: true } as const;

  routes.get(path, { action: "list", ...shared }, async (request, reply) => {
    const containers = await getBackend(request).containers.list();
    return sendJsonList(reply, containers, (one) => writeNodeContainer(one, context.clock.now()));
  });

  routes.get(`${path}/:id/logs`, { action: "logs", ...shared }, async (request, reply) => {
    await findContainer(request, reply);
    return sendContainerLogs(request, reply, context.closing);
  });

  routes.post(`${path}/:id/exec`, { action: "exec", ...shared }, async (request, reply) => {
    await findContainer(request, reply);
    return createExec(request, reply);
  });

  routes.post(`${path}/:id/start`, { action: "control", ...shared }, async (request, reply) => {
    const { id } = await admitChange(request, reply, "start");
    await getBackend(request).containers.control.start(id);
    return sendEmpty(reply, 204);
  });

  routes.post(`${path}/:id/stop`, { action: "control", ...shared }, async (request, reply) => {
    const { id, name } = await admitChange(request, reply, "stop");
    const { control } = getBackend(request).containers;
    const hasStopped = await new Promise<boolean>((resolve, reject) => {
      const timer = setTimeout(resolve, nodeStopWaitMs, false);
      control
        .stop(id, { signal: null, timeoutSeconds: null })
        .finally(() => clearTimeout(timer))
        .then(() => resolve(true), reject);
    });
    if (hasStopped) return sendEmpty(reply, 204);
    const warning = `Container ${name} has not stopped yet. It is killed when its grace period ends.`;
    return sendJson(reply, { Warnings: [warning] }, 202);
  });

  routes.delete(`${path}/:id`, { action: "delete", ...shared }, async (request, reply) => {
    const { id } = await admitChange(request, reply, "remove");
    await getBackend(request).containers.control.remove(id, { force: false, volumes: false });
    return sendEmpty(reply, 204);
  });
}

export function nodeImageRoutes(routes: RouteTable): void {
  const path = "/shoal/v1/nodes/:node/images";
  const shared = { resource: "image", role: "admin", onNamedNode: true } as const;

  routes.get(path, { action: "list", ...shared }, async (request, reply) => {
    const backend = getBackend(request);
    const images = await backend.images.list();
    const [retained, usages] = [await backend.listRetainedImages(), await backend.images.usage()];
    // As in `docker image ls`, the intermediate images of builds are omitted.
    const listed = images.filter(
      ({ id, tags }) => tags.length > 0 || usages.get(id)?.containers || !usages.get(id)?.children,
    );
    // An image that came from another node has no tag, but its containers know its name.
    const references = new Map(
      (await backend.containers.list()).map(({ imageId, imageRef }) => [
        imageId,
        imageRef.split("@", 1),
      ]),
    );
    return sendJsonList(reply, listed, (image) => {
      const json = writeNodeImage(image, usages.get(image.id), retained.has(image.id));
      return json.Names.length > 0 ? json : { ...json, Names: references.get(image.id) ?? [] };
    });
  });

  routes.delete(`${path}/:id`, { action: "delete", ...shared }, async (request, reply) => {
    refuseOptions(request, "remove an image");
    const backend = getBackend(request);
    const image = await backend.images.get(pathParameter(request, "id"));
    const [retained, usages] = [await backend.listRetainedImages(), await backend.images.usage()];
    const { ID, Names, Refusal } = writeNodeImage(
      image,
      usages.get(image.id),
      retained.has(image.id),
    );
    const name = Names[0] ?? ID;
    setObjectName(reply.raw, name);
    if (Refusal !== "") throw failure("conflict", `cannot remove image ${name}: ${Refusal}`);
    // A removal by ID would have to be forced if the image has several tags.
    const { removed } = await backend.images.prune({
      danglingOnly: false,
      fits: ({ id }) => id === ID,
      retained,
    });
    if (!removed.some((entry) => "deleted" in entry && entry.deleted === ID)) {
      throw failure(
        "conflict",
        `cannot remove image ${name}: it has come into use in the meantime`,
      );
    }
    return sendEmpty(reply, 204);
  });
}

async function findContainer(request: FastifyRequest, reply: FastifyReply): Promise<Container> {
  const container = await getBackend(request).containers.get(pathParameter(request, "id"));
  setObjectName(reply.raw, container.name);
  return container;
}

async function admitChange(
  request: FastifyRequest,
  reply: FastifyReply,
  change: ContainerChange,
): Promise<Container> {
  refuseOptions(request, `${change} a container`);
  const container = await findContainer(request, reply);
  const refusal = findContainerRefusal(container, change);
  if (refusal === "") return container;
  throw failure("conflict", `cannot ${change} container ${container.name}: ${refusal}`);
}

function refuseOptions({ url }: FastifyRequest, attempt: string): void {
  if (!/\?./.test(url)) return;
  throw failure(
    "invalid",
    `cannot ${attempt} with options: this route takes none; use the Docker CLI on the node`,
  );
}
