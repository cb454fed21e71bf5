/** `shoal logs` prints the lines of services that match a search. */
import { once } from "node:events";
import { type Cli, warn } from "../../../cli/cli.ts";
import type { CommandContext } from "../../../cli/command.ts";
import type { Flags } from "../../../cli/flag.ts";
import { escapeLine, escapeValues } from "../../../cli/output/escape.ts";
import { parseTemplate } from "../../../cli/output/template.ts";
import { shortId } from "../../../cli/output/units.ts";
import { failure } from "../../../lib/errors.ts";
import { parseTimestamp } from "../../../specs/values.ts";
import { type LogLineRecord, type LogRecord, logsApiPath } from "../model/search.ts";

/** Returns 1 if lines may be missing. */
export async function searchLogs({ cli, args, flags }: CommandContext): Promise<number> {
  if (flags.isEnabled("details")) {
    const advice = 'use "shoal service logs --details" for a service';
    throw failure("invalid", `--details applies only to a container; ${advice}`);
  }
  const format = createFormatter(flags);
  const query = new URLSearchParams(args.map((name): [string, string] => ["service", name]));
  for (const name of ["stack", "task", "node", "grep", "tail", "since", "until"]) {
    const text = flags.text(name);
    const isTime = name === "since" || name === "until";
    if (text) query.set(name, isTime ? parseTimestamp(text, cli.now()) : text);
  }
  for (const name of ["follow", "ignore-case"]) if (flags.isEnabled(name)) query.set(name, "1");
  const { signal } = cli;
  const response = await cli.engine().stream("GET", `${logsApiPath}?${query}`, { signal });
  return await printRecords(cli, response.setEncoding("utf8"), format);
}

async function printRecords(
  cli: Cli,
  chunks: AsyncIterable<string>,
  format: (line: LogLineRecord) => string,
): Promise<number> {
  let [exitCode, hasEnded, partialLine] = [0, false, ""];
  for await (const chunk of chunks) {
    const texts = (partialLine + chunk).split("\n");
    partialLine = texts.pop() ?? "";
    const records = texts.map((text) => JSON.parse(text) as LogRecord);
    const lines = records.filter((record) => record.Type === "line");
    cli.raw.out.write(lines.map((line) => `${format(line)}\n`).join(""));
    for (const record of records.filter((other) => other.Type !== "line")) {
      const message = record.Type === "end" ? record.Truncated : record.Message;
      hasEnded ||= record.Type === "end";
      if (message === "") continue;
      warn(cli, escapeLine(`WARNING: ${message}`));
      exitCode = 1;
    }
    if (cli.raw.out.writableNeedDrain) await once(cli.raw.out, "drain", { signal: cli.signal });
  }
  if (!hasEnded) throw failure("unavailable", "the daemon has ended the log");
  return exitCode;
}

/** As in `docker service logs`, the text of a line is printed as the task wrote it. */
function createFormatter(flags: Flags): (line: LogLineRecord) => string {
  const format = flags.text("format") ?? "";
  const toFields = ({ Type: _type, ...fields }: LogLineRecord) => fields;
  if (format === "json") return (line) => escapeLine(JSON.stringify(toFields(line)));
  if (format !== "") {
    const template = parseTemplate(format.replaceAll("\\t", "\t"));
    return (line) => template(escapeValues(toFields(line)));
  }
  const hasTimestamps = flags.isEnabled("timestamps");
  return ({ Time, Service, Slot, TaskID, Node, NodeID, Text }) => {
    const name = `${Service}.${Slot || NodeID}.${shortId(TaskID)}@${Node}`;
    return `${escapeLine(hasTimestamps ? `${Time} ${name}` : name)}    | ${Text}`;
  };
}
