/** `shoal http logs` prints the access logs of all entry nodes. */

import { once } from "node:events";
import { type Cli, warn } from "../../../cli/cli.ts";
import { filterQuery } from "../../../cli/client.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { logFlags } from "../../../cli/common-flags.ts";
import { escapeLine, escapeValues } from "../../../cli/output/escape.ts";
import { parseTemplate } from "../../../cli/output/template.ts";
import { failure } from "../../../lib/errors.ts";
import { classifyApiError } from "../../../model/api-text.ts";
import { parseFilterFlags, parseTimestamp } from "../../../specs/values.ts";
import { eventsApiPath } from "../../history/model/json.ts";
import type { AccessLogRecord } from "../model/access-log.ts";
import { compileLogFilters, type RequestTest } from "../model/log-filter.ts";
import { httpApiPath } from "../model/status.ts";

type LogLine = Exclude<AccessLogRecord, { readonly Error: string }>;

export const logs: CommandSpec = {
  name: "logs",
  usage: "[OPTIONS] [SERVICE]",
  summary: "Fetch the access logs of all entry nodes",
  arguments: [0, 1],
  flags: [
    ...logFlags.filter(({ name }) => name === "follow" || name === "since"),
    {
      name: "filter",
      kind: "filter",
      help: "Filter requests by 'status' (404, 5xx, 400-499), least 'duration' (500ms), 'path' prefix or 'client' (address or subnet)",
    },
    { name: "format", kind: "string", help: "Format output: 'json' or 'TEMPLATE'" },
    { name: "proxy", kind: "bool", help: "Show the proxy's own messages instead of requests" },
    { name: "stack", kind: "string", help: "Show the requests of this stack" },
    {
      name: "until",
      kind: "string",
      help: 'Show logs before a timestamp (e.g. "2013-01-02T13:23:37Z") or relative (e.g. "42m" for 42 minutes)',
    },
    {
      name: "tail",
      short: "n",
      kind: "string",
      help: "Number of lines to show from the end of each node's log",
      default: "all",
    },
  ],
  run: async ({ cli, args, flags }) => {
    const format = createFormatter(flags.text("format") ?? "");
    const [since, until, stack] = [flags.text("since"), flags.text("until"), flags.text("stack")];
    if ((until ?? stack) !== null) await requireRanges(cli);
    const filters = parseFilterFlags(flags.list("filter"));
    const values = Object.entries(filters ?? {}).map(([name, set]) => [name, Object.keys(set)]);
    const matches = compileLogFilters(Object.fromEntries(values));
    const response = await cli.engine().stream("GET", `${httpApiPath}/logs`, {
      query: {
        service: args[0] ?? null,
        follow: flags.isEnabled("follow") ? "1" : null,
        proxy: flags.isEnabled("proxy") ? "1" : null,
        filters: filterQuery(filters),
        tail: flags.text("tail"),
        stack,
        since: since === null ? null : parseTimestamp(since, cli.now()),
        until: until === null ? null : parseTimestamp(until, cli.now()),
      },
      signal: cli.signal,
    });
    const isComplete = await printRecords(cli, response.setEncoding("utf8"), format, matches);
    if (flags.isEnabled("follow")) throw failure("unavailable", "the daemon has ended the log");
    return isComplete ? 0 : 1;
  },
};

/** An earlier release would ignore the parameters. It is recognized by its lack of a history. */
async function requireRanges(cli: Cli): Promise<void> {
  const probe = cli.engine().unversionedJson("GET", eventsApiPath, { query: { until: "1" } });
  if ((await probe.then(() => null, classifyApiError)) !== "unknown-route") return;
  const reason = "this manager runs an earlier release, which ignores --stack and --until";
  throw failure("failed-precondition", `filtering the log: ${reason}; upgrade it first`);
}

/** Returns false if the records of a node are missing. */
async function printRecords(
  cli: Cli,
  chunks: AsyncIterable<string>,
  format: (line: LogLine) => string,
  matches: RequestTest,
): Promise<boolean> {
  let [isComplete, partialLine] = [true, ""];
  for await (const chunk of chunks) {
    const texts = (partialLine + chunk).split("\n");
    partialLine = texts.pop() ?? "";
    let output = "";
    for (const text of texts) {
      const record = JSON.parse(text) as AccessLogRecord;
      if ("Error" in record) {
        warn(cli, escapeLine(`WARNING: the log of ${record.Node} is missing: ${record.Error}`));
        isComplete = false;
      } else if ("Request" in record && !matches(record.Request)) {
        const reason = "this manager runs an earlier release, which ignores --filter";
        throw failure("failed-precondition", `filtering the log: ${reason}; upgrade it first`);
      } else output += `${format(record)}\n`;
    }
    cli.out.write(output);
    if (cli.raw.out.writableNeedDrain) await once(cli.raw.out, "drain", { signal: cli.signal });
  }
  return isComplete;
}

function createFormatter(format: string): (line: LogLine) => string {
  if (format === "") return (line) => escapeLine(formatLine(line));
  if (format === "json") return (line) => escapeLine(JSON.stringify(toFields(line)));
  const template = parseTemplate(format.replaceAll("\\t", "\t"));
  return (line) => template(escapeValues(toFields(line)));
}

function toFields(line: LogLine): object {
  const { Time, Node } = line;
  if ("Message" in line) return { Time, Node, Message: line.Message };
  const { service, client, method, host, uri, protocol, status, bytes, ms, task, state } =
    line.Request;
  return {
    Time,
    Node,
    Service: service,
    Client: client,
    Method: method,
    Host: host,
    URI: uri,
    Protocol: protocol,
    Status: status,
    Bytes: bytes,
    Ms: ms,
    Task: task,
    State: state,
  };
}

function formatLine(line: LogLine): string {
  const start = `${line.Time.slice(0, 23)}Z ${line.Node}`;
  if ("Message" in line) return `${start} ${line.Message}`;
  const { service, client, method, host, uri, protocol, status, bytes, ms, state } = line.Request;
  // A TCP connection has no method, path or status.
  const isTcp = protocol === "TCP";
  // The quotes keep a client's text from passing as the fields after it.
  const request = JSON.stringify(isTcp ? `TCP ${host}` : `${method} ${host}${uri} ${protocol}`);
  const ending = state === "--" ? "" : ` ${state}`;
  return `${start} ${service || "-"} ${client || "-"} ${request} ${isTcp ? "-" : status} ${bytes}B ${ms}ms${ending}`;
}
