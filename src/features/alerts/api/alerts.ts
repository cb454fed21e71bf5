/** Routes for alerts, receivers and silences. These are Shoal extensions to the Docker API. */
import type { FastifyRequest } from "fastify";
import { GoJsonReader } from "../../../api/convert/go-json-reader.ts";
import { sendJsonList } from "../../../api/json-list.ts";
import { sendEmpty, sendJson } from "../../../api/reply.ts";
import { getQuery, pathParameter, readJson } from "../../../api/request.ts";
import { getBackend, getScope } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import { failure } from "../../../lib/errors.ts";
import type { ReceiverSpec } from "../model/alert.ts";
import {
  type AlertSeverity,
  alertsApiPath,
  defaultTitle,
  type ReceiverFormat,
  type SilenceRequest,
  silenceKinds,
} from "../model/status.ts";

const getAlerts = (request: FastifyRequest) => getBackend(request).alerts;

export function alertRoutes(routes: RouteTable): void {
  const list = { action: "list", resource: "alert", role: "viewer" } as const;
  routes.get(alertsApiPath, list, async (request, reply) => {
    const { Alerts, Warnings } = await getAlerts(request).list(getQuery(request).flag("all"));
    const start = `{"Warnings":${JSON.stringify(Warnings)},"Alerts":[`;
    return sendJsonList(reply, Alerts, (alert) => alert, [start, "]}"]);
  });
  const diagnose = { action: "inspect", resource: "alert", role: "admin" } as const;
  routes.get(`${alertsApiPath}/outage`, diagnose, async (request, reply) =>
    sendJson(reply, await getAlerts(request).outage()),
  );
  receiverRoutes(routes);
  silenceRoutes(routes);
}

function receiverRoutes(routes: RouteTable): void {
  const path = `${alertsApiPath}/receivers`;
  const access = { resource: "receiver", role: "admin" } as const;
  routes.get(path, { ...access, action: "list" }, async (request, reply) =>
    sendJson(reply, await getAlerts(request).receivers()),
  );
  routes.post(path, { ...access, action: "create" }, async (request, reply) => {
    const spec = readReceiverSpec(await readJson(request));
    getScope(request).audit.noteTarget({ name: spec.name });
    return sendJson(reply, await getAlerts(request).addReceiver(spec), 201);
  });
  routes.delete(`${path}/:name`, { ...access, action: "delete" }, async (request, reply) => {
    await getAlerts(request).removeReceiver(pathParameter(request, "name"));
    return sendEmpty(reply, 204);
  });
  routes.post(`${path}/:name/test`, { ...access, action: "administer" }, async (request, reply) => {
    await getAlerts(request).testReceiver(pathParameter(request, "name"));
    return sendEmpty(reply, 204);
  });
}

function silenceRoutes(routes: RouteTable): void {
  const path = `${alertsApiPath}/silences`;
  const access = { resource: "silence", role: "operator" } as const;
  routes.get(path, { ...access, action: "list", role: "viewer" }, async (request, reply) =>
    sendJson(reply, await getAlerts(request).silences()),
  );
  routes.post(path, { ...access, action: "create" }, async (request, reply) => {
    const silence = readSilenceRequest(await readJson(request));
    getScope(request).audit.noteTarget({ name: silence.Target || "swarm" });
    return sendJson(reply, await getAlerts(request).addSilence(silence), 201);
  });
  routes.delete(`${path}/:id`, { ...access, action: "delete" }, async (request, reply) => {
    await getAlerts(request).removeSilence(pathParameter(request, "id"));
    return sendEmpty(reply, 204);
  });
}

function readReceiverSpec(body: unknown): ReceiverSpec {
  const fields = GoJsonReader.root(body, "alert receiver create", "Receiver");
  const template = fields.text("Template");
  const spec = {
    name: fields.text("Name"),
    format: (fields.text("Format") || (template ? "template" : "webhook")) as ReceiverFormat,
    url: fields.text("URL"),
    secretName: fields.text("Secret"),
    stacks: fields.strings("Stacks"),
    minSeverity: (fields.text("MinSeverity") || "warning") as AlertSeverity,
    title: fields.text("Title") || defaultTitle,
    from: fields.text("From"),
    to: fields.strings("To"),
    ...(template !== "" && { template }),
  };
  fields.rejectUnknownFields();
  return spec;
}

function readSilenceRequest(body: unknown): SilenceRequest {
  const fields = GoJsonReader.root(body, "alert silence", "Silence");
  const text = fields.text("Kind");
  const Kind = silenceKinds.find((kind) => kind === text);
  if (text !== "" && Kind === undefined) {
    throw failure("invalid", `the type of a silence must be one of ${silenceKinds.join(", ")}`);
  }
  const [Target, Duration] = [fields.text("Target"), fields.text("Duration")];
  const request = { Target, Duration, Comment: fields.text("Comment"), ...(Kind && { Kind }) };
  fields.rejectUnknownFields();
  return request;
}
