/** Routes that search and remove the logs of tasks. These are Shoal extensions to the Docker API. */
import type { FastifyRequest } from "fastify";
import type { ApiContext } from "../../../api/context.ts";
import { parseTimestamp } from "../../../api/convert/time.ts";
import { readServiceTail } from "../../../api/logs.ts";
import { clientSignal, type OpenStream, openStream, sendJson } from "../../../api/reply.ts";
import { getQuery } from "../../../api/request.ts";
import { getBackend, getScope } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import { WriteBatch } from "../../../api/write-batch.ts";
import type { LogScope, LogSearchQuery } from "../../../backend/logs.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { stackLabel } from "../../access/model/user.ts";
import { tailLinesMax } from "../model/limits.ts";
import { type LogRecord, logNamesApiPath, logsApiPath } from "../model/search.ts";

const resource = "log";

export function logRoutes(routes: RouteTable, { closing }: ApiContext): void {
  routes.get(
    logsApiPath,
    { action: "logs", resource, role: "operator" },
    async (request, reply) => {
      const signal = clientSignal(request, reply, closing);
      const records = await getBackend(request).logs.search(
        readSearch(request),
        signal,
        getScope(request).audit,
      );
      await writeRecords(openStream(reply, "application/x-ndjson", signal), records);
    },
  );
  routes.get(
    logNamesApiPath,
    { action: "list", resource, role: "operator" },
    async (request, reply) => {
      const signal = clientSignal(request, reply, closing);
      const stack = getQuery(request).get("stack") || null;
      return sendJson(reply, await getBackend(request).logs.listNames(stack, signal));
    },
  );
  routes.delete(
    logsApiPath,
    { action: "delete", resource, role: "deployer" },
    async (request, reply) => {
      const scope = readScope(request);
      const isNamed =
        scope.services.length > 0 || [scope.stack, scope.task, scope.node].some(Boolean);
      if (isNamed === getQuery(request).flag("all")) {
        throw failure("invalid", "removing logs: specify either services or a stack, or all");
      }
      return sendJson(reply, await getBackend(request).logs.remove(scope, getScope(request).audit));
    },
  );
}

function readScope(request: FastifyRequest): LogScope {
  const query = getQuery(request);
  const [stack, services] = [query.get("stack") || null, query.all("service")];
  const [task, node] = [query.get("task") || null, query.get("node") || null];
  const name = [stack ?? [], services].flat().join(",") || (task ?? node ?? "all");
  getScope(request).audit.noteTarget({ name, labels: { [stackLabel]: stack ?? "" } });
  return { stack, services, task, node };
}

function readSearch(request: FastifyRequest): LogSearchQuery {
  const query = getQuery(request);
  const search = {
    ...readScope(request),
    grep: query.get("grep") || null,
    ignoresCase: query.flag("ignore-case"),
    sinceNs: parseTimestamp("since", query.get("since")),
    untilNs: parseTimestamp("until", query.get("until")),
    tail: readServiceTail(query.get("tail")),
    follow: query.flag("follow"),
  };
  if (search.tail > tailLinesMax) {
    throw failure("invalid", `tail value must be at most ${tailLinesMax} or "all"`);
  }
  if (search.untilNs !== null && (search.sinceNs ?? 0n) > search.untilNs) {
    throw failure("invalid", "searching logs: since must be earlier than until");
  }
  if (search.follow && search.untilNs !== null) {
    throw failure("invalid", "searching logs: follow and until cannot be combined");
  }
  return search;
}

async function writeRecords(stream: OpenStream, records: AsyncIterable<LogRecord>): Promise<void> {
  const batch = new WriteBatch(stream);
  const add = (record: LogRecord) => batch.add(Buffer.from(`${JSON.stringify(record)}\n`));
  try {
    for await (const record of records) {
      add(record);
      if (batch.isBlocked) await batch.flush();
    }
  } catch (error) {
    add({ Type: "end", Truncated: errorMessage(error) });
  }
  await batch.flush();
  stream.end();
}
