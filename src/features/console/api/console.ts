/** The routes behind `shoal service exec`, `forward` and `run`. They are Shoal extensions to the Docker API. */
import type { Duplex } from "node:stream";
import type { FastifyRequest } from "fastify";
import { type ApiContext, requireManager } from "../../../api/context.ts";
import { GoJsonReader } from "../../../api/convert/go-json-reader.ts";
import { sendEmpty, sendJson } from "../../../api/reply.ts";
import { getQuery, pathParameter, readJson } from "../../../api/request.ts";
import { getBackend } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import { streamRoute } from "../../../api/stream-routes.ts";
import { closeWhenFlushed } from "../../../api/task-container-proxy.ts";
import { readConsoleSize } from "../../../api/terminal-size.ts";
import type { ClientStream } from "../../../api/upgrades.ts";
import type { ConsoleBackend, RunRequest } from "../../../backend/console.ts";
import { failure } from "../../../lib/errors.ts";

export function consoleRoutes(routes: RouteTable, context: ApiContext): void {
  const role = "deployer";
  const getId = (request: FastifyRequest) => pathParameter(request, "id");

  routes.get(
    "/shoal/v1/services/:id/ready-task",
    { action: "exec", resource: "service", role },
    async (request, reply) => {
      const slot = getQuery(request).get("slot") || null;
      return sendJson(reply, await getConsole(request).findReadyTask(getId(request), slot));
    },
  );

  routes.post(
    "/shoal/v1/services/:id/run",
    { action: "control", resource: "service", role },
    async (request, reply) => {
      const run = readRun(await readJson(request));
      return sendJson(reply, await getConsole(request).createRun(getId(request), run), 201);
    },
  );

  routes.get(
    "/shoal/v1/runs/:id",
    { action: "inspect", resource: "task", role },
    async (request, reply) => sendJson(reply, await getConsole(request).getRun(getId(request))),
  );

  routes.post(
    "/shoal/v1/runs/:id/renew",
    { action: "control", resource: "task", role },
    async (request, reply) => {
      await getConsole(request).renewRun(getId(request));
      return sendEmpty(reply, 204);
    },
  );

  routes.delete(
    "/shoal/v1/runs/:id",
    { action: "delete", resource: "task", role },
    async (request, reply) => {
      await getConsole(request).removeRun(getId(request));
      return sendEmpty(reply, 204);
    },
  );

  routes.post(
    "/shoal/v1/containers/:id/signal",
    { action: "control", resource: "container", forwarded: true, role },
    async (request, reply) => {
      const { containers } = getBackend(request);
      const { id, name, spec } = await containers.get(getId(request));
      if (spec.client === undefined) {
        throw failure("invalid", `container ${name} is not attached to a "shoal service run"`);
      }
      await containers.control.kill(id, getQuery(request).get("signal") || "SIGTERM");
      return sendEmpty(reply, 204);
    },
  );

  streamRoute(
    routes,
    context,
    "/shoal/v1/containers/:id/forward/:port",
    { action: "forward", resource: "container", forwarded: true, role },
    async (request) => {
      const port = readPort(request.pathParameter("port"));
      const connection = await request.backend.forwarder.connect(request.pathParameter("id"), port);
      relay(request.open("application/octet-stream"), connection);
    },
  );
}

function getConsole(request: FastifyRequest): ConsoleBackend {
  requireManager(getBackend(request));
  return getBackend(request).console;
}

/** The end of one direction leaves the other one open, and what was sent before it is delivered. */
function relay({ input, output }: ClientStream, connection: Duplex): void {
  connection.on("close", () =>
    connection.readableEnded ? closeWhenFlushed(output) : output.destroy(),
  );
  output.on("close", () =>
    input?.readableEnded ? closeWhenFlushed(connection) : connection.destroy(),
  );
  if (output.destroyed) connection.destroy();
  connection.pipe(output);
  if (input === null) connection.end();
  else input.pipe(connection);
}

function readPort(text: string): number {
  if (/^[1-9]\d{0,4}$/.test(text) && Number(text) <= 65_535) return Number(text);
  throw failure(
    "invalid",
    `invalid port ${JSON.stringify(text)}: expected a number from 1 to 65535`,
  );
}

function readRun(body: unknown): RunRequest {
  const fields = GoJsonReader.root(body, "service run", "RunOptions");
  const run: RunRequest = {
    args: fields.strings("Cmd"),
    entrypoint: fields.has("Entrypoint") ? fields.text("Entrypoint") : null,
    env: fields.strings("Env"),
    user: fields.text("User"),
    workingDir: fields.text("WorkingDir"),
    terminal: fields.flag("Tty"),
    size: readConsoleSize(fields),
    stdin: fields.flag("AttachStdin"),
    isDetached: fields.flag("Detach"),
  };
  fields.rejectUnknownFields();
  return run;
}
