/** The `shoal machine ls` command. */
import { errorMessage, failure } from "../../lib/errors.ts";
import { listTimeoutMs } from "../../tools/machine/limits.ts";
import type { MachineView } from "../../tools/machine/provision.ts";
import type { Cli } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import { openMachines as open } from "../machines.ts";
import { type ListLayout, renderList } from "../output/list.ts";
import { storageFlag } from "./machine-connect.ts";

export const ls: CommandSpec = {
  name: "ls",
  usage: "[OPTIONS]",
  summary: "List machines",
  arguments: [0, null],
  flags: [
    storageFlag,
    { name: "quiet", short: "q", kind: "bool", help: "Enable quiet mode" },
    {
      name: "filter",
      kind: "filter",
      help: "Filter output based on conditions provided (driver, state, name, swarm, label)",
    },
    {
      name: "format",
      short: "f",
      kind: "string",
      help: "Pretty-print machines using a Go template",
    },
    { name: "timeout", short: "t", kind: "uint", help: "Timeout in seconds", default: "10" },
  ],
  run: async ({ cli, flags }) => {
    const filters = parseFilters(flags.list("filter"));
    const machines = open(cli, flags);
    const isQuiet = flags.isEnabled("quiet");
    const unreadableMachines: MachineView[] = [];
    const records = await machines.store.list((name, error) =>
      unreadableMachines.push({
        name,
        driver: "",
        state: "Error",
        url: "",
        swarm: "",
        version: "",
        labels: [],
        errors: errorMessage(error),
        responseMs: 0,
      }),
    );
    const seconds = flags.number("timeout");
    const timeoutMs = seconds === null ? listTimeoutMs : seconds * 1000;
    const views = await Promise.all(records.map((record) => machines.view(record, timeoutMs)));
    const matching = [...views, ...unreadableMachines].filter((view) =>
      Object.values(filters).every((alternatives) =>
        alternatives?.some((isMatch) => isMatch(view)),
      ),
    );
    cli.out.write(
      renderList(layout(activeUrl(cli)), matching, {
        format: flags.text("format"),
        quiet: isQuiet,
      }),
    );
    return 0;
  },
};

/** Returns the daemon address that the caller's environment or context selects. */
export function activeUrl(cli: Cli): string {
  try {
    if (cli.selectedContext?.()) return cli.engine().endpoint.host;
  } catch {
    // An unusable context selects no machine, and the machines can still be listed.
    return "";
  }
  return cli.env["DOCKER_HOST"] || cli.env["SHOAL_HOST"] || "";
}

type Filters = Readonly<Partial<Record<string, readonly ((view: MachineView) => boolean)[]>>>;

/**
 * Parses the filters. A machine must match at least one value of every key. Throws `invalid` for an
 * unknown key or a malformed regular expression.
 */
function parseFilters(texts: readonly string[]): Filters {
  const filters: Record<string, ((view: MachineView) => boolean)[]> = {};
  for (const text of texts) {
    const separatorIndex = text.indexOf("=");
    const key = text.slice(0, separatorIndex).toLowerCase();
    filters[key] = [...(filters[key] ?? []), createFilter(key, text.slice(separatorIndex + 1))];
  }
  return filters;
}

function createFilter(key: string, value: string): (view: MachineView) => boolean {
  switch (key) {
    case "driver":
      return ({ driver }) => driver === value || (driver === "ssh" && value === "generic");
    case "state":
      return ({ state }) => state.toLowerCase() === value.toLowerCase();
    case "name": {
      const expression = parseRegExp(value);
      return ({ name }) => expression.test(name);
    }
    case "swarm":
      return ({ swarm }) => swarm === value;
    case "label":
      return ({ labels }) => labels.includes(value);
    default:
      throw failure("invalid", `Unsupported filter key '${key}'`);
  }
}

function parseRegExp(text: string): RegExp {
  try {
    return new RegExp(text);
  } catch (error) {
    throw failure("invalid", `filter name=${text}: ${errorMessage(error)}`, error);
  }
}

function layout(active: string): ListLayout<MachineView> {
  return {
    columns: {
      Name: { header: "NAME", value: ({ name }) => name },
      Active: { header: "ACTIVE", value: ({ url }) => (url !== "" && url === active ? "*" : "-") },
      ActiveHost: {
        header: "ACTIVE_HOST",
        value: ({ url }) => String(url !== "" && url === active),
      },
      ActiveSwarm: { header: "ACTIVE_SWARM", value: () => "false" },
      DriverName: { header: "DRIVER", value: ({ driver }) => driver },
      State: { header: "STATE", value: ({ state }) => state },
      URL: { header: "URL", value: ({ url }) => url },
      Swarm: { header: "SWARM", value: ({ swarm }) => swarm },
      DockerVersion: { header: "DOCKER", value: ({ version }) => version || "Unknown" },
      Error: { header: "ERRORS", value: ({ errors }) => errors.replaceAll("\n", " ") },
      ResponseTime: { header: "RESPONSE", value: ({ responseMs }) => `${responseMs}ms` },
    },
    table: ["Name", "Active", "DriverName", "State", "URL", "Swarm", "DockerVersion", "Error"],
    quiet: "Name",
  };
}
