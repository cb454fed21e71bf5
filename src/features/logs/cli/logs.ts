/** `shoal logs` reads the log of one container, or searches the logs of services. */
import { printLine, warn } from "../../../cli/cli.ts";
import type { CommandContext, CommandSpec } from "../../../cli/command.ts";
import type { FlagSpec } from "../../../cli/flag.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import { classifyApiError } from "../../../model/api-text.ts";
import { formatDiskSize } from "../../../model/disk-usage.ts";
import { type LogRemoval, logsApiPath } from "../model/search.ts";

/** An empty value, as from an unset variable, would select all logs. */
const nameFlag = { kind: "string", check: requireValue } as const;
const stackFlag: FlagSpec = { name: "stack", ...nameFlag, help: "Only the logs of this stack" };

const searchFlags: readonly FlagSpec[] = [
  { name: "format", kind: "string", help: "Format the lines of services: 'json' or 'TEMPLATE'" },
  { name: "grep", kind: "string", help: "Only lines that match a regular expression (RE2 syntax)" },
  {
    name: "ignore-case",
    short: "i",
    kind: "bool",
    help: "Ignore case in the expression of --grep",
  },
  { name: "node", ...nameFlag, help: "Only the logs of tasks that ran on this node" },
  stackFlag,
  { name: "task", ...nameFlag, help: "Only the log of the task with this ID" },
];

const remove: CommandSpec = {
  name: "rm",
  usage: "[OPTIONS] [SERVICE...]",
  summary: "Remove archived logs from all nodes",
  arguments: [0, null],
  flags: [{ name: "all", short: "a", kind: "bool", help: "Remove all archived logs" }, stackFlag],
  run: async ({ cli, args, flags }) => {
    const stack = flags.text("stack");
    if (flags.isEnabled("all") === (args.length > 0 || stack !== null)) {
      throw failure("invalid", "specify either services or --stack, or --all");
    }
    const query = new URLSearchParams(args.map((name): [string, string] => ["service", name]));
    if (stack !== null) query.set("stack", stack);
    if (flags.isEnabled("all")) query.set("all", "1");
    const { Files, Bytes, Containers, Unknown, Errors } = await cli
      .engine()
      .json<LogRemoval>("DELETE", `${logsApiPath}?${query}`);
    const files = `${Files} archived ${Files === 1 ? "file" : "files"}`;
    printLine(cli, `Removed ${files} (${formatDiskSize(Bytes)}).`);
    for (const error of Errors) warn(cli, `WARNING: ${error}; repeat the command when it is back`);
    if (Unknown !== "") warn(cli, `WARNING: ${Unknown}`);
    if (Containers > 0) {
      const subject =
        Containers === 1
          ? "1 container still has its log"
          : `${Containers} containers still have their logs`;
      const advice = "remove the service, and repeat the command once its containers are gone";
      warn(cli, `WARNING: ${subject}${flags.isEnabled("all") ? "" : `; ${advice}`}`);
    }
    // With --all, containers are expected to remain.
    const hasLines = Errors.length > 0 || (Containers > 0 && !flags.isEnabled("all"));
    return hasLines || Unknown !== "" ? 1 : 0;
  },
};

/** Extends the command that reads a container's log. A container is preferred to a service of its name. */
export function withLogSearch(containerLogs: CommandSpec): CommandSpec {
  return {
    ...containerLogs,
    usage: "[OPTIONS] [CONTAINER | SERVICE...]",
    summary: "Fetch the logs of a container, or search those of services",
    arguments: [0, null],
    flags: [...(containerLogs.flags ?? []), ...searchFlags],
    below: [remove],
    async run(context) {
      const { args, flags } = context;
      if (args.length !== 1 || searchFlags.some(({ name }) => flags.has(name))) {
        return await search(context);
      }
      if (await isHexServiceName(context)) return await search(context);
      return await containerLogs.run(context).catch(async (error: unknown) => {
        if (!hasCode(error, "not-found")) throw error;
        return await search(context).catch((searchError: unknown) => {
          throw explainMissingLog(error, searchError);
        });
      });
    },
  };
}

/** Returns Docker's error about the container, with a hint if the node is in a swarm. */
function explainMissingLog(error: unknown, searchError: unknown): unknown {
  const addHint = (hint: string) => failure("not-found", `${errorMessage(error)}\n${hint}`);
  if (hasCode(searchError, "not-found")) {
    return addHint("No service has logs under that name either. Select a stack with --stack.");
  }
  const kind = classifyApiError(searchError);
  if (kind === "worker-node") return addHint("Read the logs of services on a manager.");
  return kind === "not-a-manager" ? error : searchError;
}

/** A short name such as `db` can also be the start of an unrelated container's ID. */
async function isHexServiceName({ cli, args: [name = ""] }: CommandContext): Promise<boolean> {
  if (!/^[0-9a-f]{1,11}$/.test(name)) return false;
  const lookup = cli.engine().json<{ Spec?: { Name?: string } }>("GET", `/services/${name}`);
  return (await lookup.catch(() => null))?.Spec?.Name === name;
}

async function search(context: CommandContext): Promise<number> {
  return await (await import("./search.ts")).searchLogs(context);
}

function hasCode(error: unknown, code: ShoalError["code"]): boolean {
  return error instanceof ShoalError && error.code === code;
}

function requireValue(text: string): void {
  if (text === "") throw failure("invalid", "the value must not be empty");
}
