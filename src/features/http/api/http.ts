/** Routes for the HTTP proxy and its certificates. These are Shoal extensions to the Docker API. */
import type { FastifyRequest } from "fastify";
import type { ApiContext } from "../../../api/context.ts";
import { GoJsonReader } from "../../../api/convert/go-json-reader.ts";
import { parseTimestamp } from "../../../api/convert/time.ts";
import { parseFilters } from "../../../api/filters.ts";
import { sendJsonList } from "../../../api/json-list.ts";
import { readServiceTail } from "../../../api/logs.ts";
import { clientSignal, type OpenStream, openStream, sendJson } from "../../../api/reply.ts";
import { getQuery, type Query, readJson } from "../../../api/request.ts";
import { getBackend, getScope } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import { WriteBatch } from "../../../api/write-batch.ts";
import { failure } from "../../../lib/errors.ts";
import { type AccessLogQuery, tailLinesMax } from "../model/access-log.ts";
import { hostsMax } from "../model/host.ts";
import { compileLogFilters, logFilterNames } from "../model/log-filter.ts";
import { type HttpSettingsChange, httpApiPath } from "../model/status.ts";

const resource = "http";
const getHttp = (request: FastifyRequest) => getBackend(request).http;

export function httpRoutes(routes: RouteTable, { closing }: ApiContext): void {
  const inspect = { action: "inspect", resource, role: "admin" } as const;
  routes.get(`${httpApiPath}/settings`, inspect, async (request, reply) =>
    sendJson(reply, await getHttp(request).settings()),
  );
  routes.post(
    `${httpApiPath}/settings`,
    { ...inspect, action: "update" },
    async (request, reply) => {
      getScope(request).audit.noteTarget({ name: "settings" });
      const change = readSettingsChange(await readJson(request));
      return sendJson(reply, { Warnings: await getHttp(request).updateSettings(change, false) });
    },
  );
  routes.post(
    `${httpApiPath}/settings/check`,
    { ...inspect, action: "simulate" },
    async (request, reply) => {
      const change = readSettingsChange(await readJson(request));
      return sendJson(reply, { Warnings: await getHttp(request).updateSettings(change, true) });
    },
  );
  routes.get(`${httpApiPath}/nodes`, { ...inspect, action: "list" }, async (request, reply) =>
    sendJson(reply, await getHttp(request).nodes()),
  );
  routes.get(`${httpApiPath}/traffic`, { ...inspect, action: "stats" }, async (request, reply) => {
    const { windowMs, routes: entries } = await getHttp(request).traffic();
    return sendJsonList(reply, entries, (entry) => entry, [
      `{"windowMs":${windowMs},"routes":[`,
      "]}",
    ]);
  });
  routes.get(`${httpApiPath}/ca`, { ...inspect, role: "viewer" }, async (request, reply) =>
    sendJson(reply, { Certificate: await getHttp(request).authority() }),
  );
  routes.get(
    `${httpApiPath}/routes`,
    { action: "list", resource, role: "viewer" },
    async (request, reply) => {
      const { Routes, Warnings, Revocations = [] } = await getHttp(request).routes();
      const start = `{"Warnings":${JSON.stringify(Warnings)},"Revocations":${JSON.stringify(Revocations)},"Routes":[`;
      return sendJsonList(reply, Routes, (route) => route, [start, "]}"]);
    },
  );
  routes.get(
    `${httpApiPath}/logs`,
    { action: "logs", resource, role: "operator" },
    async (request, reply) => {
      const query = getQuery(request);
      const signal = clientSignal(request, reply, closing);
      const service = query.get("service") || null;
      const { audit } = getScope(request);
      const logQuery = readLogQuery(query);
      audit.noteTarget({ name: service ?? logQuery.stack ?? (logQuery.isProxy ? "proxy" : "all") });
      if (service !== null) audit.noteServices([service]);
      const records = await getHttp(request).logs(service, logQuery, signal, audit);
      await writeRecords(openStream(reply, "application/x-ndjson", signal), records);
    },
  );
  const administer = { action: "administer", resource, role: "operator" } as const;
  routes.post(`${httpApiPath}/renew`, administer, async (request, reply) =>
    sendJson(reply, await getHttp(request).renew(readHosts(request, "renewing"), false)),
  );
  // An earlier release would ignore a parameter of the renewal, but refuses an unknown path.
  routes.post(`${httpApiPath}/revoke`, administer, async (request, reply) =>
    sendJson(reply, await getHttp(request).renew(readHosts(request, "revoking"), true)),
  );
}

/** Returns null for all host names. */
function readHosts(request: FastifyRequest, activity: string): readonly string[] | null {
  const query = getQuery(request);
  const [hosts, isAll] = [query.all("host"), query.flag("all")];
  if (isAll === hosts.length > 0 || hosts.length > hostsMax) {
    throw failure("invalid", `${activity} certificates: specify either the parameter host or all`);
  }
  return isAll ? null : hosts;
}

function readLogQuery(query: Query): AccessLogQuery {
  const tail = readServiceTail(query.get("tail"));
  if (tail > tailLinesMax) {
    throw failure("invalid", `tail value must be at most ${tailLinesMax} or "all"`);
  }
  const sinceNs = parseTimestamp("since", query.get("since"));
  const [untilNs, stack] = [parseTimestamp("until", query.get("until")), query.get("stack")];
  if (untilNs !== null && (query.flag("follow") || untilNs < (sinceNs ?? 0n))) {
    const reason = query.flag("follow")
      ? "follow and until cannot be combined"
      : "since must be earlier than until";
    throw failure("invalid", `reading the access log: ${reason}`);
  }
  const logQuery = {
    follow: query.flag("follow"),
    tail,
    sinceNs,
    isProxy: query.flag("proxy"),
    ...(untilNs !== null && { untilNs }),
    ...(stack && { stack }),
  };
  const filters = Object.fromEntries(parseFilters(query.get("filters"), logFilterNames));
  if (Object.keys(filters).length === 0) return logQuery;
  if (logQuery.isProxy) {
    throw failure("invalid", "filters select requests, not the proxy's messages; omit the filters");
  }
  compileLogFilters(filters);
  return { ...logQuery, filters };
}

async function writeRecords(stream: OpenStream, records: AsyncIterable<object>): Promise<void> {
  const batch = new WriteBatch(stream);
  try {
    for await (const record of records) {
      batch.add(Buffer.from(`${JSON.stringify(record)}\n`));
      if (batch.isBlocked) await batch.flush();
    }
    await batch.flush();
  } finally {
    stream.end();
  }
}

function readSettingsChange(body: unknown): HttpSettingsChange {
  const fields = GoJsonReader.root(body, "swarm update", "HTTPSettings");
  const read = <K extends keyof HttpSettingsChange, T>(names: K[], value: (name: K) => T) =>
    Object.fromEntries(
      names.filter((name) => fields.has(name)).map((name) => [name, value(name)]),
    ) as Partial<Record<K, T>>;
  const text = (name: string) => fields.text(name);
  const strings = (name: string) => fields.strings(name);
  const change = {
    ...read(["Mode", "Address", "DashboardHost", "RegistryHost"], text),
    ...read(["ACMEDirectory", "ACMEEmail", "ACMECACert", "ACMEDNSJob"], text),
    ...read(["ACMEEABKeyID", "ACMEEABHMACKey"], text),
    ...read(["HTTPPort", "HTTPSPort"], (name) => fields.number(name)),
    ...read(["ProxyProtocol"], (name) => fields.flag(name)),
    ...read(["AddConstraints", "RemoveConstraints"], strings),
    ...read(["AddTrustedProxies", "RemoveTrustedProxies"], strings),
  };
  fields.rejectUnknownFields();
  return change;
}
