/** Routes for the metrics history. These are Shoal extensions to the Docker API. */
import type { ApiContext } from "../../../api/context.ts";
import { parseTimestamp } from "../../../api/convert/time.ts";
import { sendJsonList } from "../../../api/json-list.ts";
import { clientSignal, sendJson } from "../../../api/reply.ts";
import { getQuery, type Query } from "../../../api/request.ts";
import { getBackend } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import type { HistoryQuery, SeriesQuery } from "../../../backend/history.ts";
import { failure } from "../../../lib/errors.ts";
import {
  eventsApiPath,
  groupings,
  pathsApiPath,
  seriesApiPath,
  sizingApiPath,
} from "../model/json.ts";
import { pointsMax } from "../model/limits.ts";

const defaultPoints = 120;

export function historyRoutes(routes: RouteTable, { closing }: ApiContext): void {
  const list = { action: "list", resource: "metric", role: "viewer" } as const;
  routes.get(seriesApiPath, list, async (request, reply) => {
    const query = readSeriesQuery(getQuery(request));
    const { Series, ...range } = await getBackend(request).history.series(
      query,
      clientSignal(request, reply, closing),
    );
    return sendJsonList(reply, Series, (series) => series, [
      `${JSON.stringify(range).slice(0, -1)},"Series":[`,
      "]}",
    ]);
  });
  routes.get(pathsApiPath, { ...list, role: "operator" }, async (request, reply) => {
    const query = readQuery(getQuery(request));
    return sendJson(
      reply,
      await getBackend(request).history.paths(query, clientSignal(request, reply, closing)),
    );
  });
  routes.get(eventsApiPath, list, async (request, reply) => {
    const query = readQuery(getQuery(request));
    return sendJson(
      reply,
      await getBackend(request).history.events(query, clientSignal(request, reply, closing)),
    );
  });
  routes.get(sizingApiPath, list, async (request, reply) => {
    const service = getQuery(request).get("service");
    if (!service)
      throw failure("invalid", "comparing resources with their use: specify the parameter service");
    return sendJson(
      reply,
      await getBackend(request).history.sizing(service, clientSignal(request, reply, closing)),
    );
  });
}

function readQuery(query: Query): HistoryQuery {
  const readTime = (name: string) => {
    const ns = parseTimestamp(name, query.get(name));
    return ns === null ? null : Number(ns / 1_000_000n) / 1000;
  };
  return {
    since: readTime("since"),
    until: readTime("until"),
    stack: query.get("stack") || null,
    service: query.get("service") || null,
  };
}

function readSeriesQuery(query: Query): SeriesQuery {
  const invalid = (name: string, expected: string) =>
    failure(
      "invalid",
      `invalid value ${JSON.stringify(query.get(name))} for ${name}: expected ${expected}`,
    );
  const by = groupings.find((name) => name === (query.get("by") || "service"));
  if (by === undefined) throw invalid("by", `one of ${groupings.join(", ")}`);
  const points = Number(query.get("points") || defaultPoints);
  if (!Number.isInteger(points) || points < 0 || points > pointsMax)
    throw invalid("points", `a number from 0 to ${pointsMax}`);
  return { ...readQuery(query), by, points, name: query.get("name") || null };
}
