/** The `shoal node` commands: ls, ps, inspect, update, drain, fence, reboot, promote, demote and rm. */

import {
  abortRebootCommand,
  createRebootCommand,
} from "../../features/maintenance/cli/commands.ts";
import { nodePaths } from "../../features/mesh/cli/paths.ts";
import { failure } from "../../lib/errors.ts";
import type { InfoJson, NodeJson, TaskJson } from "../../specs/engine-types.ts";
import { parseFilterFlags, parseKeyValuePairs } from "../../specs/values.ts";
import { type Cli, printLine } from "../cli.ts";
import { DaemonError, filterQuery } from "../client.ts";
import type { CommandSpec, GroupSpec } from "../command.ts";
import {
  filterFlag,
  inspectFormatFlag,
  listFormatFlag,
  noResolveFlag,
  noTruncFlag,
  prettyFlag,
  quietFlag,
} from "../common-flags.ts";
import { forEach } from "../each.ts";
import type { Flags } from "../flag.ts";
import { LossConfirmation, lossFlags } from "../losses.ts";
import { inspectAll } from "../output/inspect.ts";
import { type ListLayout, renderList } from "../output/list.ts";
import { nodePretty } from "../output/node-pretty.ts";
import { printTasks } from "../output/tasks.ts";
import { naturalOrder } from "../output/units.ts";
import { printWarnings, type WarningsJson } from "../output/warnings.ts";
import { nodeDf } from "./disk-space.ts";
import { waitUntilDrained } from "./drain.ts";
import { confirmNodeChanges } from "./node-review.ts";
import { showForecast } from "./simulate.ts";

/** The default timeout of `drain --wait`. */
const defaultDrainTimeoutMs = 600_000;

const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List nodes in the swarm",
  arguments: [0, 0],
  flags: [filterFlag, listFormatFlag, quietFlag("Only display IDs")],
  run: async ({ cli, flags }) => {
    const filters = filterQuery(parseFilterFlags(flags.list("filter")));
    const nodes = await cli.engine().json<NodeJson[]>("GET", "/nodes", { query: { filters } });
    const isQuiet = flags.isEnabled("quiet");
    const info = isQuiet ? null : await cli.engine().json<InfoJson>("GET", "/info");
    nodes.sort((a, b) => naturalOrder(hostname(a), hostname(b)));
    const format = { format: flags.text("format"), quiet: isQuiet };
    const isTable = format.format === null || format.format.startsWith("table");
    cli.out.write(
      renderList(layout(info?.Swarm?.NodeID ?? "", isTable && !isQuiet, nodes), nodes, format),
    );
    return 0;
  },
};

const ps: CommandSpec = {
  name: "ps",
  usage: "[OPTIONS] [NODE...]",
  summary: "List tasks running on one or more nodes, defaults to current node",
  arguments: [0, null],
  flags: [
    filterFlag,
    { ...listFormatFlag, help: "Pretty-print tasks using a Go template" },
    noResolveFlag,
    noTruncFlag,
    quietFlag("Only display task IDs"),
  ],
  run: async ({ cli, args, flags }) => {
    const tasks: TaskJson[] = [];
    const code = await forEach(cli, args.length === 0 ? ["self"] : args, async (reference) => {
      const id = await resolveSelf(cli, reference);
      const node = await cli.engine().json<NodeJson>("GET", `/nodes/${id}`);
      const filters = {
        ...parseFilterFlags(flags.list("filter")),
        node: { [node.ID]: true as const },
      };
      tasks.push(
        ...(await cli
          .engine()
          .json<TaskJson[]>("GET", "/tasks", { query: { filters: filterQuery(filters) } })),
      );
    });
    if (code === 0 || tasks.length > 0) {
      await printTasks(cli, tasks, {
        format: flags.text("format"),
        quiet: flags.isEnabled("quiet"),
        noTrunc: flags.isEnabled("no-trunc"),
        noResolve: flags.isEnabled("no-resolve"),
      });
    }
    return code;
  },
};

const inspect: CommandSpec = {
  name: "inspect",
  usage: "[OPTIONS] self|NODE [NODE...]",
  summary: "Display detailed information on one or more nodes",
  arguments: [1, null],
  flags: [inspectFormatFlag, prettyFlag],
  run: async ({ cli, args, flags }) => {
    const getNode = async (reference: string): Promise<NodeJson> =>
      await cli.engine().json<NodeJson>("GET", `/nodes/${await resolveSelf(cli, reference)}`);
    if (!flags.isEnabled("pretty"))
      return await inspectAll(cli, args, flags.text("format"), getNode);
    if (flags.has("format"))
      throw failure("invalid", "--format is incompatible with human friendly format");
    return await forEach(cli, args, async (reference) => {
      cli.out.write(nodePretty(await getNode(reference)));
    });
  },
};

const update: CommandSpec = {
  name: "update",
  usage: "[OPTIONS] NODE",
  summary: "Update a node",
  arguments: [1, 1],
  flags: [
    {
      name: "availability",
      kind: "string",
      help: 'Availability of the node ("active", "pause", "drain")',
    },
    { name: "label-add", kind: "list", help: 'Add or update a node label ("key=value")' },
    { name: "label-rm", kind: "list", help: "Remove a node label if exists" },
    { name: "role", kind: "string", help: 'Role of the node ("worker", "manager")' },
    ...lossFlags,
  ],
  run: async ({ cli, args, flags }) => {
    const reference = args[0] ?? "";
    const confirmation = new LossConfirmation(cli, flags);
    await changeNode(cli, reference, async (node) => {
      const labels = { ...node.Spec.Labels, ...parseKeyValuePairs(flags.list("label-add")) };
      for (const key of flags.list("label-rm")) {
        if (!(key in labels)) throw failure("invalid", `key ${key} doesn't exist in node's labels`);
        delete labels[key];
      }
      const Spec = {
        ...node.Spec,
        Labels: labels,
        Role: flags.text("role") ?? node.Spec.Role,
        Availability: flags.text("availability") ?? node.Spec.Availability,
      };
      await confirmNodeChanges(cli, confirmation, [{ ID: node.ID, Spec }]);
      return Spec;
    });
    printLine(cli, reference);
    return 0;
  },
};

const drain: CommandSpec = {
  name: "drain",
  usage: "[OPTIONS] NODE",
  summary: "Move all tasks off a node and stop scheduling new tasks on it",
  arguments: [1, 1],
  flags: [
    { name: "wait", kind: "bool", help: "Wait until the node's tasks have stopped" },
    { name: "timeout", kind: "duration", help: "Maximum time to wait", default: "10m" },
    { name: "dry-run", kind: "bool", help: "Show where the tasks would move, and change nothing" },
  ],
  run: async ({ cli, args, flags }) => {
    const reference = args[0] ?? "";
    if (flags.isEnabled("dry-run")) {
      if (flags.isEnabled("wait") || flags.has("timeout")) {
        throw failure("invalid", "--dry-run cannot be combined with --wait or --timeout");
      }
      const node = reference === "self" ? await resolveSelf(cli, reference) : reference;
      return await showForecast(cli, "drain", [node]);
    }
    await changeNode(cli, reference, (node) => ({ ...node.Spec, Availability: "drain" }));
    if (!flags.isEnabled("wait")) {
      printLine(cli, reference);
      return 0;
    }
    const node = await cli
      .engine()
      .json<NodeJson>("GET", `/nodes/${await resolveSelf(cli, reference)}`);
    const timeoutNs = flags.durationNs("timeout");
    await waitUntilDrained(cli, node, timeoutNs === null ? defaultDrainTimeoutMs : timeoutNs / 1e6);
    return 0;
  },
};

const fence: CommandSpec = {
  name: "fence",
  usage: "NODE [NODE...]",
  summary: "Declare that nodes are powered off, so that their exclusive tasks are replaced",
  arguments: [1, null],
  run: async ({ cli, args }) =>
    await forEach(cli, args, async (node) => {
      const path = `/shoal/v1/nodes/${await resolveSelf(cli, node)}/fence`;
      const { Tasks: tasks } = await cli
        .engine()
        .unversionedJson<{ Tasks: string[] }>("POST", path);
      if (tasks.length === 0) printLine(cli, `Node ${node} has no exclusive tasks.`);
      for (const task of tasks)
        printLine(cli, `Task ${task} on node ${node} is marked as stopped.`);
      const assumption = `Shoal cannot confirm that ${node} is off. If it still runs, these tasks now run twice.`;
      if (tasks.length > 0) printWarnings(cli, { Warnings: [assumption] });
    }),
};

const promote: CommandSpec = {
  name: "promote",
  usage: "NODE [NODE...]",
  summary: "Promote one or more nodes to manager in the swarm",
  arguments: [1, null],
  flags: lossFlags,
  run: ({ cli, args, flags }) => changeRoles(cli, args, flags, "manager"),
};
const demote: CommandSpec = {
  name: "demote",
  usage: "NODE [NODE...]",
  summary: "Demote one or more nodes from manager in the swarm",
  arguments: [1, null],
  flags: lossFlags,
  run: ({ cli, args, flags }) => changeRoles(cli, args, flags, "worker"),
};

const rm: CommandSpec = {
  name: "rm",
  aliases: ["remove"],
  usage: "[OPTIONS] NODE [NODE...]",
  summary: "Remove one or more nodes from the swarm",
  arguments: [1, null],
  flags: [{ name: "force", short: "f", kind: "bool", help: "Force remove a node from the swarm" }],
  run: async ({ cli, args, flags }) =>
    await forEach(cli, args, async (node) => {
      const response = await cli
        .engine()
        .json<WarningsJson>("DELETE", `/nodes/${encodeURIComponent(node)}`, {
          query: { force: flags.isEnabled("force") ? "1" : null },
        });
      printWarnings(cli, response);
      printLine(cli, node);
    }),
};

export const nodeCommands: GroupSpec["commands"] = [
  demote,
  nodeDf,
  nodePaths,
  drain,
  fence,
  inspect,
  ls,
  promote,
  ps,
  createRebootCommand(resolveSelf),
  abortRebootCommand,
  rm,
  update,
];

async function resolveSelf(cli: Cli, reference: string): Promise<string> {
  if (reference !== "self") return encodeURIComponent(reference);
  const info = await cli.engine().json<InfoJson>("GET", "/info");
  const id = info.Swarm?.NodeID ?? "";
  if (id === "") {
    throw failure(
      "unavailable",
      'Error response from daemon: This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.',
    );
  }
  return id;
}

async function fetchNode(cli: Cli, reference: string): Promise<NodeJson> {
  return await cli.engine().json<NodeJson>("GET", `/nodes/${await resolveSelf(cli, reference)}`);
}

async function changeNode(
  cli: Cli,
  reference: string,
  change: (node: NodeJson) => Promise<NodeJson["Spec"]> | NodeJson["Spec"] | null,
): Promise<boolean> {
  const node = await fetchNode(cli, reference);
  const spec = await change(node);
  if (spec === null) return false;
  await cli.engine().json("POST", `/nodes/${node.ID}/update`, {
    query: { version: String(node.Version.Index) },
    body: spec,
  });
  return true;
}

async function changeRoles(cli: Cli, references: readonly string[], flags: Flags, Role: string) {
  const confirmation = new LossConfirmation(cli, flags);
  const changes = [];
  for (const reference of references) {
    const node = await fetchNode(cli, reference).catch((error: unknown) => {
      // The change itself reports a node that does not exist, and continues with the others.
      if (error instanceof DaemonError && error.status < 500) return null;
      throw error;
    });
    if (node !== null && node.Spec.Role !== Role) {
      changes.push({ ID: node.ID, Spec: { ...node.Spec, Role } });
    }
  }
  await confirmNodeChanges(cli, confirmation, changes);
  return await forEach(cli, references, (reference) => changeRole(cli, reference, Role));
}

async function changeRole(cli: Cli, reference: string, role: string): Promise<void> {
  let nodeId = reference;
  let isAway = false;
  const isChanged = await changeNode(cli, reference, (node) => {
    nodeId = node.ID;
    isAway = node.Status.State !== "ready";
    return node.Spec.Role === role ? null : { ...node.Spec, Role: role };
  });
  if (isChanged)
    printLine(
      cli,
      role === "manager"
        ? `Node ${reference} promoted to a manager in the swarm.`
        : `Manager ${reference} demoted in the swarm.`,
    );
  else printLine(cli, `Node ${nodeId} is already a ${role}.`);
  if (isChanged && isAway && role === "worker") {
    const effect = "Until it reconnects, its disk keeps the swarm's keys and secrets";
    printWarnings(cli, {
      Warnings: [`Node ${reference} is not ready, and has not confirmed its demotion. ${effect}.`],
    });
  }
}

function listConditions({ Status }: NodeJson): string {
  return (Status.Conditions ?? []).map(({ Kind }) => Kind).join(", ");
}
function hostname(node: NodeJson): string {
  return node.Description?.Hostname ?? "";
}
function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Returns the list layout. The local node is marked with an asterisk in table output. */
function layout(
  localNodeId: string,
  isTable: boolean,
  nodes: readonly NodeJson[],
): ListLayout<NodeJson> {
  const level = (node: NodeJson) => String(node.Description?.Engine?.FeatureLevel ?? "");
  // dockerd and Shoal 0.1.0 report no levels.
  const hasLevels = nodes.some((node) => level(node) !== "");
  const hasConditions = nodes.some(({ Status }) => Status.Conditions !== undefined);
  const hasReboots = nodes.some(({ Status }) => Status.RebootRequired === true);
  return {
    columns: {
      ID: {
        header: "ID",
        value: (node) =>
          !isTable ? node.ID : node.ID === localNodeId ? `${node.ID} *` : `${node.ID}  `,
      },
      Self: { header: "SELF", value: (node) => String(node.ID === localNodeId), bool: true },
      Hostname: { header: "HOSTNAME", value: hostname },
      Status: { header: "STATUS", value: (node) => capitalize(node.Status.State) },
      Availability: { header: "AVAILABILITY", value: (node) => capitalize(node.Spec.Availability) },
      ManagerStatus: {
        header: "MANAGER STATUS",
        value: ({ ManagerStatus: manager }) =>
          !manager
            ? ""
            : manager.Leader === true
              ? "Leader"
              : capitalize(manager.Reachability ?? ""),
      },
      ...(hasConditions && { Conditions: { header: "CONDITIONS", value: listConditions } }),
      ...(hasReboots && {
        Reboot: {
          header: "REBOOT",
          value: ({ Status }: NodeJson) => (Status.RebootRequired === true ? "Required" : ""),
        },
      }),
      TLSStatus: { header: "TLS STATUS", value: () => "Ready" },
      EngineVersion: {
        header: "ENGINE VERSION",
        value: (node) => node.Description?.Engine?.EngineVersion ?? "",
      },
      ...(hasLevels && { FeatureLevel: { header: "FEATURE LEVEL", value: level } }),
    },
    table: [
      "ID",
      "Hostname",
      "Status",
      "Availability",
      "ManagerStatus",
      "EngineVersion",
      ...(hasLevels ? ["FeatureLevel"] : []),
      ...(hasReboots ? ["Reboot"] : []),
      ...(hasConditions ? ["Conditions"] : []),
    ],
    quiet: "ID",
  };
}
