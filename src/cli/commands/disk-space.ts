/** `shoal node df` and `shoal system prune` show and free the disk space of the swarm's nodes. */

import { surveyBackup } from "../../features/swarm-backups/cli/survey-command.ts";
import { failure } from "../../lib/errors.ts";
import { type DiskUseKind, diskUseKinds, type NamedDiskUse } from "../../model/disk-usage.ts";
import { type Cli, printLine, warn } from "../cli.ts";
import type { CommandSpec, GroupSpec } from "../command.ts";
import { confirmAction } from "../confirm.ts";
import type { FlagSpec, Flags } from "../flag.ts";
import { renderTable } from "../output/table.ts";
import { goJson } from "../output/template.ts";
import { humanSize, naturalOrder } from "../output/units.ts";
import { dialStdio } from "./dial-stdio.ts";

interface NodeResultJson {
  readonly Hostname: string;
  readonly Error?: string;
}
interface NodeDiskJson extends NodeResultJson {
  readonly Disk?: {
    readonly Size: number;
    readonly Available: number;
    readonly Level: string;
    readonly Complete: boolean;
    /** A node of an earlier release has no archive. */
    readonly Used: Readonly<Partial<Record<DiskUseKind, number>>>;
    readonly Largest: readonly { Kind: NamedDiskUse["kind"]; Name: string; Size: number }[];
    readonly OldRevisions?: readonly { Name: string; Size: number }[];
  };
}
interface NodePruneJson extends NodeResultJson {
  readonly Removed?: readonly { Kind: string; Name: string; Size: number; Reason: string }[];
  readonly Problems?: readonly string[];
}

const kindHeaders: Readonly<Record<DiskUseKind, string>> = {
  images: "IMAGES",
  logs: "LOGS",
  archive: "ARCHIVED LOGS",
  layers: "CONTAINERS",
  volumes: "VOLUMES",
  copies: "COPIES",
  swarm: "SWARM",
  other: "OTHER",
  foreign: "NOT SHOAL'S",
};
const namedKinds = { logs: "log", layers: "writable layer", volumes: "volume" } as const;
/** Smaller logs, layers and volumes are not listed by name, except in JSON. */
const listedBytesMin = 1_000_000;
const formatFlag: FlagSpec = { name: "format", kind: "string", help: "Print JSON with 'json'" };

export const nodeDf: CommandSpec = {
  name: "df",
  usage: "[OPTIONS] [NODE...]",
  summary: "Show what uses the disks of one or more nodes, defaults to all nodes",
  arguments: [0, null],
  flags: [formatFlag],
  run: async ({ cli, args, flags }) => {
    const isJson = wantsJson(flags);
    const query = new URLSearchParams(args.map((node) => ["node", node]));
    const nodes = await request<NodeDiskJson>(cli, "GET", `/shoal/v1/nodes/df?${query}`);
    if (isJson) printLine(cli, goJson(nodes));
    else printDisks(cli, nodes);
    for (const { Hostname } of nodes.filter(({ Disk }) => Disk?.Complete === false)) {
      warn(cli, `${Hostname}: there are too many files to measure; the sizes are lower bounds`);
    }
    return reportProblems(cli, nodes);
  },
};

const prune: CommandSpec = {
  name: "prune",
  usage: "--all-nodes [OPTIONS]",
  summary: "Remove unneeded task images, build cache and old task logs from all nodes",
  arguments: [0, 0],
  flags: [
    { name: "all-nodes", kind: "bool", help: "Prune every node of the swarm (required)" },
    { name: "dry-run", kind: "bool", help: "Only show what would be removed, and why" },
    { name: "force", short: "f", kind: "bool", help: "Do not prompt for confirmation" },
    formatFlag,
  ],
  run: async ({ cli, flags }) => {
    if (!flags.isEnabled("all-nodes")) {
      throw failure(
        "invalid",
        "--all-nodes is required; to prune one node, use 'docker system prune'",
      );
    }
    const isJson = wantsJson(flags);
    const isDryRun = flags.isEnabled("dry-run");
    if (!isDryRun && !flags.isEnabled("force")) {
      printLine(
        cli,
        "WARNING! This removes unneeded task images, the build cache and old task logs from all nodes.",
      );
      if (!(await confirmAction(cli, flags))) return 1;
    }
    const nodes = await request<NodePruneJson>(
      cli,
      isDryRun ? "GET" : "POST",
      "/shoal/v1/nodes/prune",
    );
    if (isJson) printLine(cli, goJson(nodes));
    else printRemovals(cli, nodes, isDryRun);
    return reportProblems(cli, nodes);
  },
};

export const systemSubcommands: GroupSpec["commands"] = [dialStdio, surveyBackup, prune];

function wantsJson(flags: Flags): boolean {
  const format = flags.text("format");
  if (format === null || format === "json") return format === "json";
  throw failure("invalid", `invalid --format "${format}": the only supported format is json`);
}

async function request<T extends NodeResultJson>(cli: Cli, method: string, path: string) {
  const nodes = await cli.engine().unversionedJson<T[]>(method, path);
  return nodes.sort((a, b) => naturalOrder(a.Hostname, b.Hostname));
}

function printDisks(cli: Cli, nodes: readonly NodeDiskJson[]): void {
  const rows = nodes.flatMap(({ Hostname, Disk: disk }) => {
    if (disk === undefined) return [];
    const free = humanSize(disk.Available) + (disk.Level === "enough" ? "" : ` (${disk.Level})`);
    const used = diskUseKinds.map((kind) =>
      kind === "foreign" && !disk.Complete ? "unknown" : humanSize(disk.Used[kind] ?? 0),
    );
    return [[Hostname, humanSize(disk.Size), free, ...used]];
  });
  const headers = diskUseKinds.map((kind) => kindHeaders[kind]);
  cli.out.write(renderTable(["NODE", "SIZE", "FREE", ...headers], rows));
  const largest = nodes.flatMap(({ Hostname, Disk: disk }) =>
    [
      ...(disk?.Largest ?? []).map((use) => ({ ...use, label: namedKinds[use.Kind] })),
      ...(disk?.OldRevisions ?? []).map((use) => ({ ...use, label: "images of old revisions" })),
    ]
      .filter(({ Size }) => Size >= listedBytesMin)
      .sort((a, b) => b.Size - a.Size)
      .map(({ label, Name, Size }) => [Hostname, label, Name, humanSize(Size)]),
  );
  if (largest.length === 0) return;
  cli.out.write(`\n${renderTable(["NODE", "LARGEST", "NAME", "SIZE"], largest)}`);
}

function printRemovals(cli: Cli, nodes: readonly NodePruneJson[], isDryRun: boolean): void {
  const rows = nodes.flatMap(({ Hostname, Removed = [] }) =>
    Removed.map(({ Kind, Name, Size, Reason }) => [Hostname, Kind, Name, humanSize(Size), Reason]),
  );
  if (rows.length > 0)
    cli.out.write(`${renderTable(["NODE", "TYPE", "NAME", "SIZE", "WHY"], rows)}\n`);
  const bytes = nodes
    .flatMap(({ Removed = [] }) => Removed)
    .reduce((sum, { Size }) => sum + Size, 0);
  printLine(cli, `Total ${isDryRun ? "reclaimable" : "reclaimed"} space: ${humanSize(bytes)}`);
}

/** Returns the exit code. */
function reportProblems(cli: Cli, nodes: readonly NodePruneJson[]): number {
  const lines = nodes.flatMap(({ Hostname, Error: error, Problems = [] }) =>
    (error === undefined ? Problems : [error]).map((problem) => `${Hostname}: ${problem}`),
  );
  for (const line of lines) warn(cli, line);
  return lines.length > 0 ? 1 : 0;
}
