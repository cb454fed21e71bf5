/** Routes that control a container: stop, kill, pause, attach and the like. */

import type { StopRequest } from "../../backend/containers.ts";
import { failure } from "../../lib/errors.ts";
import { labelWarnings } from "../../model/label-warnings.ts";
import { checkLogPatterns } from "../../patterns/log-patterns.ts";
import type { ApiContext } from "../context.ts";
import { readCreateRequest } from "../convert/create-container.ts";
import { withCreateDefaults } from "../convert/create-defaults.ts";
import { refuseMultipleEndpoints } from "../convert/endpoints.ts";
import { emptyBindingWarnings } from "../convert/port-bindings.ts";
import { readResourceChange } from "../convert/resource-change.ts";
import { writeHostConfig } from "../convert/write-host-config.ts";
import { parseDetachKeys } from "../detach-keys.ts";
import { formatLine, frame, readContainerTail, readLogsQuery, streamNumbers } from "../logs.ts";
import { joinProgram, streamContentType, untilDrained, withoutFrames } from "../program-stream.ts";
import { sendJson, sendNothing } from "../reply.ts";
import { pathPart, type Query, queryOf, readJson } from "../request.ts";
import type { RouteTable } from "../route-table.ts";
import { streamRoute, webSocketRoute } from "../stream-routes.ts";
import { readTerminalSize } from "../terminal-size.ts";
import type { StreamRequest } from "../upgrades.ts";
import { clientVersion } from "../version.ts";

export function containerControlRoutes(routes: RouteTable, context: ApiContext): void {
  const { backend, closing } = context;
  const { control } = backend.containers;
  const post = (path: string, work: (id: string, query: Query) => Promise<unknown>) =>
    routes.post(
      `/containers/:id/${path}`,
      { action: "control", resource: "container" },
      async (request, reply) => {
        const changed = await work(pathPart(request, "id"), queryOf(request));
        return sendNothing(reply, changed === false ? 304 : 204);
      },
    );

  routes.post(
    "/containers/create",
    { action: "create", resource: "container" },
    async (request, reply) => {
      const query = queryOf(request);
      const platform = query.get("platform") || null;
      const body = await readJson(request);
      const version = clientVersion(request.originalUrl);
      if (!version.keeps("1.52")) refuseContainerMacAddress(body);
      const machine = await backend.system.info();
      const read = readCreateRequest(body, machine);
      await checkLogPatterns(read.request.logDriver);
      if (!version.has("1.44")) refuseMultipleEndpoints(read.request.host);
      const asked = withCreateDefaults(read.request, version, machine.cgroupVersion);
      // Docker's command pulls an image that is answered with 404 here.
      const { config } = await backend.images.get(read.request.spec.image, platform);
      const { host } = asked;
      const exposedPorts = [...new Set([...host.exposedPorts, ...config.exposedPorts])];
      const { id, warnings } = await control.create({
        ...asked,
        name: query.get("name").replace(/^\//, ""),
        platform,
        host: { ...host, exposedPorts },
      });
      const ports = version.has("1.52") ? emptyBindingWarnings(body) : [];
      const labels = labelWarnings("container", asked.spec.labels);
      return sendJson(
        reply,
        { Id: id, Warnings: [...read.warnings, ...ports, ...labels, ...warnings] },
        201,
      );
    },
  );

  post("start", (id) => control.start(id));
  post("stop", (id, query) => control.stop(id, readStop(query)));
  post("restart", (id, query) => control.restart(id, readStop(query)));
  post("kill", (id, query) => control.kill(id, query.get("signal")));
  post("pause", (id) => control.pause(id));
  post("unpause", (id) => control.unpause(id));
  post("rename", (id, query) => control.rename(id, query.get("name")));
  routes.post(
    "/containers/:id/resize",
    { action: "attach", resource: "container", forwarded: true },
    async (request, reply) => {
      await control.resize(pathPart(request, "id"), readTerminalSize(queryOf(request)));
      return sendNothing(reply, 200);
    },
  );

  routes.delete(
    "/containers/:id",
    { action: "delete", resource: "container" },
    async (request, reply) => {
      const query = queryOf(request);
      if (query.flag("link")) {
        await control.unlink(pathPart(request, "id"));
        return sendNothing(reply, 204);
      }
      const options = { force: query.flag("force"), volumes: query.flag("v") };
      await control.remove(pathPart(request, "id"), options);
      return sendNothing(reply, 204);
    },
  );

  // docker-py leaves the slash of CONTAINER/ALIAS as it is.
  routes.delete(
    "/containers/:id/:alias",
    { action: "update", resource: "container" },
    async (request, reply) => {
      const path = `${pathPart(request, "id")}/${pathPart(request, "alias")}`;
      if (!queryOf(request).flag("link")) throw failure("not-found", `No such container: ${path}`);
      await control.unlink(path);
      return sendNothing(reply, 204);
    },
  );

  routes.post(
    "/containers/:id/update",
    { action: "update", resource: "container" },
    async (request, reply) => {
      const machine = await backend.system.info();
      const body = await readJson(request);
      const current = writeHostConfig(await backend.containers.get(pathPart(request, "id")));
      const { change, warnings } = readResourceChange(body, machine, current);
      // Clients before API 1.40 send a PidsLimit of 0 with every update.
      const pids = clientVersion(request.originalUrl).has("1.40") ? change.pids : null;
      const more = await control.update(pathPart(request, "id"), { ...change, pids });
      return sendJson(reply, { Warnings: [...warnings, ...more] });
    },
  );

  streamRoute(
    routes,
    context,
    "/containers/:id/attach",
    { action: "attach", resource: "container", forwarded: true },
    (request) => attach(request, false),
  );
  webSocketRoute(
    routes,
    context,
    "/containers/:id/attach/ws",
    { action: "attach", resource: "container" },
    (request) => attach(request, true),
  );

  /** `mixed`: the client wants the output without docker's frames. */
  async function attach(request: StreamRequest, mixed: boolean): Promise<void> {
    const { query } = request;
    const keys = parseDetachKeys(query.get("detachKeys"));
    const container = await backend.containers.get(request.part("id"));
    const wanted = {
      stdin: query.flag("stdin"),
      stdout: query.flag("stdout"),
      stderr: query.flag("stderr"),
    };
    const program = query.flag("stream") ? await control.attach(container.id, wanted) : null;
    const { tty } = container.spec;
    const opened = request.open(streamContentType(tty, request.version));
    const client = mixed && !tty ? { ...opened, output: withoutFrames(opened.output) } : opened;
    if (query.flag("logs") && (wanted.stdout || wanted.stderr)) {
      const { logs, format } = readLogsQuery(query, closing, readContainerTail);
      for await (const line of backend.containers.logs(container.id, { ...logs, follow: false })) {
        const bytes = formatLine(line, format, () => "");
        const piece = tty ? bytes : frame(streamNumbers[line.stream], bytes);
        if (!client.output.write(piece)) await untilDrained(client.output);
        if (client.output.destroyed) break;
      }
    }
    if (program === null) return void client.output.end();
    if (await joinProgram(program, client, keys)) control.detached(container.id);
  }
}

function readStop(query: Query): StopRequest {
  const text = query.get("t");
  if (text !== "" && !/^-?\d{1,9}$/.test(text)) {
    throw failure("invalid", `strconv.Atoi: parsing "${text}": invalid syntax`);
  }
  return {
    signal: query.get("signal") || null,
    timeoutSeconds: text === "" ? null : Number(text),
  };
}

/** API 1.52 removed `Config.MacAddress`. */
function refuseContainerMacAddress(body: unknown): void {
  if (!(body as { readonly MacAddress?: unknown } | null)?.MacAddress) return;
  throw failure(
    "invalid",
    "container-wide MAC address no longer supported; use endpoint-specific MAC address instead",
  );
}
