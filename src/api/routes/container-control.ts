/** Routes that create and control containers, such as stop, kill, pause and attach. */

import type { ContainerBackend, StopRequest } from "../../backend/containers.ts";
import { failure } from "../../lib/errors.ts";
import { labelWarnings } from "../../model/label-warnings.ts";
import { checkLogPatterns } from "../../patterns/log-patterns.ts";
import type { ApiContext } from "../context.ts";
import { readCreateRequest } from "../convert/create-container.ts";
import { withCreateDefaults } from "../convert/create-defaults.ts";
import { refuseMultipleEndpoints } from "../convert/endpoints.ts";
import { nullIfEmpty } from "../convert/omit-empty.ts";
import { emptyBindingWarnings } from "../convert/port-bindings.ts";
import { readResourceChange } from "../convert/resource-change.ts";
import { writeHostConfig } from "../convert/write-host-config.ts";
import { parseDetachKeys } from "../detach-keys.ts";
import { formatLine, frame, readContainerTail, readLogsQuery, streamNumbers } from "../logs.ts";
import {
  connectStreams,
  streamContentType,
  waitForDrain,
  withoutFrames,
} from "../process-stream.ts";
import { sendEmpty, sendJson } from "../reply.ts";
import { getQuery, integerParameter, pathParameter, type Query, readJson } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";
import { streamRoute, webSocketRoute } from "../stream-routes.ts";
import { readTerminalSize } from "../terminal-size.ts";
import type { StreamRequest } from "../upgrades.ts";
import { clientVersion } from "../version.ts";

type Control = ContainerBackend["control"];

/** Clients send each port of a range by itself. */
const largeCreateAdvice =
  "the usual cause is a range of more than about 30,000 published ports; publish fewer ports, or use --network host";

export function containerControlRoutes(routes: RouteTable, context: ApiContext): void {
  const { closing } = context;
  const addControlRoute = (
    path: string,
    work: (control: Control, id: string, query: Query) => Promise<unknown>,
  ) =>
    routes.post(
      `/containers/:id/${path}`,
      { action: "control", resource: "container", role: "admin" },
      async (request, reply) => {
        const { control } = getBackend(request).containers;
        const changed = await work(control, pathParameter(request, "id"), getQuery(request));
        return sendEmpty(reply, changed === false ? 304 : 204);
      },
    );

  routes.post(
    "/containers/create",
    { action: "create", resource: "container", role: "admin" },
    async (request, reply) => {
      const { control } = getBackend(request).containers;
      const backend = getBackend(request);
      const query = getQuery(request);
      const platform = query.get("platform") || null;
      const body = await readJson(request, largeCreateAdvice);
      const version = clientVersion(request.originalUrl);
      if (!version.expectsFieldsRemovedIn("1.52")) refuseContainerMacAddress(body);
      const hostInfo = await backend.system.info();
      const parsed = readCreateRequest(body, hostInfo, version.supports("1.44"));
      await checkLogPatterns(parsed.request.logDriver);
      if (!version.supports("1.44")) refuseMultipleEndpoints(parsed.request.host);
      const createRequest = withCreateDefaults(parsed.request, version, hostInfo.cgroupVersion);
      // If this responds with 404, the Docker CLI pulls the image and retries.
      const { config } = await backend.images.get(parsed.request.spec.image, platform);
      const { host: hostConfig } = createRequest;
      const exposedPorts = [...new Set([...hostConfig.exposedPorts, ...config.exposedPorts])];
      const { id, warnings } = await control.create({
        ...createRequest,
        name: query.get("name").replace(/^\//, ""),
        platform,
        host: { ...hostConfig, exposedPorts },
      });
      const portWarnings = version.supports("1.52") ? emptyBindingWarnings(body) : [];
      const labelMessages = labelWarnings("container", createRequest.spec.labels);
      return sendJson(
        reply,
        { Id: id, Warnings: [...parsed.warnings, ...portWarnings, ...labelMessages, ...warnings] },
        201,
      );
    },
  );

  addControlRoute("start", (control, id) => control.start(id));
  addControlRoute("stop", (control, id, query) => control.stop(id, readStop(query)));
  addControlRoute("restart", (control, id, query) => control.restart(id, readStop(query)));
  addControlRoute("kill", (control, id, query) => control.kill(id, query.get("signal")));
  addControlRoute("pause", (control, id) => control.pause(id));
  addControlRoute("unpause", (control, id) => control.unpause(id));
  addControlRoute("rename", (control, id, query) => control.rename(id, query.get("name")));
  routes.post(
    "/containers/:id/resize",
    { action: "attach", resource: "container", forwarded: true, role: "deployer" },
    async (request, reply) => {
      const { control } = getBackend(request).containers;
      await control.resize(pathParameter(request, "id"), readTerminalSize(getQuery(request)));
      return sendEmpty(reply, 200);
    },
  );

  routes.delete(
    "/containers/:id",
    { action: "delete", resource: "container", role: "admin" },
    async (request, reply) => {
      const { control } = getBackend(request).containers;
      const query = getQuery(request);
      if (query.flag("link")) {
        await control.unlink(pathParameter(request, "id"));
        return sendEmpty(reply, 204);
      }
      const options = { force: query.flag("force"), volumes: query.flag("v") };
      await control.remove(pathParameter(request, "id"), options);
      return sendEmpty(reply, 204);
    },
  );

  // docker-py does not escape the slash in CONTAINER/ALIAS.
  routes.delete(
    "/containers/:id/:alias",
    { action: "update", resource: "container", role: "admin" },
    async (request, reply) => {
      const { control } = getBackend(request).containers;
      const path = `${pathParameter(request, "id")}/${pathParameter(request, "alias")}`;
      if (!getQuery(request).flag("link")) throw failure("not-found", `No such container: ${path}`);
      await control.unlink(path);
      return sendEmpty(reply, 204);
    },
  );

  routes.post(
    "/containers/:id/update",
    { action: "update", resource: "container", role: "admin" },
    async (request, reply) => {
      const { control } = getBackend(request).containers;
      const backend = getBackend(request);
      const hostInfo = await backend.system.info();
      const body = await readJson(request);
      const current = writeHostConfig(await backend.containers.get(pathParameter(request, "id")));
      const { change, warnings } = readResourceChange(body, hostInfo, current);
      // Clients before API 1.40 send a PidsLimit of 0 with every update.
      const pids = clientVersion(request.originalUrl).supports("1.40") ? change.pids : null;
      const updateWarnings = await control.update(pathParameter(request, "id"), {
        ...change,
        pids,
      });
      return sendJson(reply, { Warnings: nullIfEmpty([...warnings, ...updateWarnings]) });
    },
  );

  streamRoute(
    routes,
    context,
    "/containers/:id/attach",
    { action: "attach", resource: "container", forwarded: true, role: "deployer" },
    (request) => attach(request, false),
  );
  webSocketRoute(
    routes,
    context,
    "/containers/:id/attach/ws",
    { action: "attach", resource: "container", role: "admin" },
    (request) => attach(request, true),
    (request) => getBackend(request).containers.get(pathParameter(request, "id")),
  );

  /** If `unframed` is true, stdout and stderr are merged without Docker's frame headers. */
  async function attach(request: StreamRequest, unframed: boolean): Promise<void> {
    const { backend, query } = request;
    const { control } = backend.containers;
    const keys = parseDetachKeys(query.get("detachKeys"));
    const container = await backend.containers.get(request.pathParameter("id"));
    const streams = {
      stdin: query.flag("stdin"),
      stdout: query.flag("stdout"),
      stderr: query.flag("stderr"),
    };
    const processStream = query.flag("stream") ? await control.attach(container.id, streams) : null;
    const { tty } = container.spec;
    const opened = request.open(streamContentType(tty, request.version));
    const client = unframed && !tty ? { ...opened, output: withoutFrames(opened.output) } : opened;
    if (query.flag("logs") && (streams.stdout || streams.stderr)) {
      const { logs, format } = readLogsQuery(query, closing, readContainerTail);
      for await (const line of backend.containers.logs(container.id, { ...logs, follow: false })) {
        const bytes = formatLine(line, format, () => "");
        const chunk = tty ? bytes : frame(streamNumbers[line.stream], bytes);
        if (!client.output.write(chunk)) await waitForDrain(client.output);
        if (client.output.destroyed) break;
      }
    }
    if (processStream === null) return void client.output.end();
    if (await connectStreams(processStream, client, keys)) control.publishDetach(container.id);
  }
}

function readStop(query: Query): StopRequest {
  return { signal: query.get("signal") || null, timeoutSeconds: integerParameter(query, "t") };
}

/** API 1.52 removed `Config.MacAddress`. */
function refuseContainerMacAddress(body: unknown): void {
  if (!(body as { readonly MacAddress?: unknown } | null)?.MacAddress) return;
  throw failure(
    "invalid",
    "container-wide MAC address no longer supported; use endpoint-specific MAC address instead",
  );
}
