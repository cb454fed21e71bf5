/** `shoal quota` limits the CPUs, memory and tasks of a stack, or of all stacks that match a pattern. */

import { printLine, warn } from "../../../cli/cli.ts";
import type { CommandSpec, GroupSpec } from "../../../cli/command.ts";
import { listFormatFlag, quietFlag } from "../../../cli/common-flags.ts";
import { forEach } from "../../../cli/each.ts";
import type { Flags } from "../../../cli/flag.ts";
import { FlagValueError } from "../../../cli/flag.ts";
import { type Column, type ListLayout, renderList } from "../../../cli/output/list.ts";
import { bytesSize } from "../../../cli/output/units.ts";
import { nanoCpus, parseByteSize } from "../../../specs/values.ts";

type Resource = "NanoCPUs" | "MemoryBytes" | "Tasks";
interface QuotaJson {
  readonly Stack: string;
  readonly Limits: Readonly<Record<Resource, number | null>>;
  readonly Usage: Readonly<Record<Resource, number>>;
}

const quotasPath = "/shoal/v1/quotas";

const set: CommandSpec = {
  name: "set",
  usage: "[OPTIONS] STACK",
  summary:
    "Set the quota of a stack, or one that all stacks matching PREFIX* share; omitted limits stay as they are",
  arguments: [1, 1],
  flags: [
    { name: "cpus", kind: "string", help: 'Total CPU limits of all tasks, or "unlimited"' },
    { name: "memory", kind: "string", help: 'Total memory limits of all tasks, or "unlimited"' },
    { name: "tasks", kind: "string", help: 'Number of tasks, or "unlimited"' },
  ],
  run: async ({ cli, args: [stack = ""], flags }) => {
    const body = {
      NanoCPUs: readLimit(flags, "cpus", (text) => (/^[\d.]+$/.test(text) ? nanoCpus(text) : null)),
      MemoryBytes: readLimit(flags, "memory", parseByteSize),
      Tasks: readLimit(flags, "tasks", (text) => (/^\d+$/.test(text) ? Number(text) : null)),
    };
    const path = `${quotasPath}/${encodeURIComponent(stack)}`;
    // Managers of earlier releases send no body.
    const reply = await cli.engine().json<{ Warnings: string[] } | null>("POST", path, { body });
    for (const warning of reply?.Warnings ?? []) warn(cli, `WARNING: ${warning}`);
    printLine(cli, stack);
    return 0;
  },
};

const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List quotas and their usage",
  arguments: [0, 0],
  flags: [listFormatFlag, quietFlag("Only display stack names")],
  run: async ({ cli, flags }) => {
    const quotas = await cli.engine().json<QuotaJson[]>("GET", quotasPath);
    quotas.sort((a, b) => (a.Stack < b.Stack ? -1 : 1));
    const format = { format: flags.text("format"), quiet: flags.isEnabled("quiet") };
    cli.out.write(renderList(layout, quotas, format));
    return 0;
  },
};

const rm: CommandSpec = {
  name: "rm",
  aliases: ["remove"],
  usage: "STACK [STACK...]",
  summary: "Remove the quota of one or more stacks",
  arguments: [1, null],
  run: async ({ cli, args }) =>
    await forEach(cli, args, async (stack) => {
      await cli.engine().json("DELETE", `${quotasPath}/${encodeURIComponent(stack)}`);
      printLine(cli, stack);
    }),
};

export const quotaCommands: GroupSpec["commands"] = [ls, rm, set];

/** Returns the value for the API, in which -1 removes a limit and null keeps it. */
function readLimit(flags: Flags, name: string, parse: (text: string) => number | null) {
  const text = flags.text(name);
  if (text === null) return null;
  if (text === "unlimited") return -1;
  const amount = parse(text);
  if (amount !== null && amount >= 0) return amount;
  throw new FlagValueError({ name }, text, 'expected an amount or "unlimited"');
}

function usageColumn(
  header: string,
  resource: Resource,
  format: (amount: number) => string,
): Column<QuotaJson> {
  return {
    header,
    value: ({ Usage, Limits: { [resource]: limit } }) =>
      `${format(Usage[resource])}/${limit === null ? "unlimited" : format(limit)}`,
  };
}

const layout: ListLayout<QuotaJson> = {
  columns: {
    Stack: { header: "STACK", value: ({ Stack }) => Stack },
    CPUs: usageColumn("CPUS", "NanoCPUs", (amount) => String(amount / 1e9)),
    Memory: usageColumn("MEMORY", "MemoryBytes", bytesSize),
    Tasks: usageColumn("TASKS", "Tasks", String),
  },
  table: ["Stack", "CPUs", "Memory", "Tasks"],
  quiet: "Stack",
};
