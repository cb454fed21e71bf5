/** `shoal volume` lists, moves and recovers the volumes that the managers track. */

import { failure } from "../../lib/errors.ts";
import type { ManagedVolumeJson, StartedTransferJson } from "../../specs/volume-types.ts";
import { type Cli, printLine, warn } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import type { FlagSpec } from "../flag.ts";
import { escapeLine } from "../output/escape.ts";
import { inspectAll } from "../output/inspect.ts";
import { type ListLayout, renderList } from "../output/list.ts";
import { humanDuration, humanSize, naturalOrder, timeAgo } from "../output/units.ts";
import { getVolume, volumePath, waitForTransfer, watchVolume } from "../volume-transfer.ts";
import { inspectFormatFlag, listFormatFlag, quietFlag } from "./common-flags.ts";
import { forEach } from "./each.ts";
import { backup, describeLastBackup, restore, snapshots } from "./volume-backup.ts";

const detachFlag: FlagSpec = {
  name: "detach",
  short: "d",
  kind: "bool",
  help: "Exit immediately instead of waiting for the transfer",
};

const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List the managed volumes of the swarm",
  arguments: [0, 0],
  flags: [listFormatFlag, quietFlag("Only display volume names")],
  run: async ({ cli, flags }) => {
    const volumes = await cli
      .engine()
      .unversionedJson<ManagedVolumeJson[]>("GET", "/shoal/v1/volumes");
    volumes.sort((a, b) => naturalOrder(a.Name, b.Name));
    const format = { format: flags.text("format"), quiet: flags.isEnabled("quiet") };
    cli.out.write(renderList(layout(cli.now()), volumes, format));
    if (format.format !== null || format.quiet) return 0;
    for (const { Notice } of volumes) if (Notice !== "") warn(cli, escapeLine(Notice));
    return 0;
  },
};

const inspect: CommandSpec = {
  name: "inspect",
  usage: "[OPTIONS] VOLUME [VOLUME...]",
  summary: "Display detailed information on one or more managed volumes",
  arguments: [1, null],
  flags: [inspectFormatFlag],
  run: ({ cli, args, flags }) =>
    inspectAll(cli, args, flags.text("format"), (name) => getVolume(cli, name)),
};

const move: CommandSpec = {
  name: "move",
  usage: "[OPTIONS] VOLUME [NODE]",
  summary: "Move a volume and its tasks to another node",
  arguments: [1, 2],
  flags: [detachFlag],
  run: async ({ cli, args: [name = "", node], flags }) => {
    const started = await post<StartedTransferJson>(cli, name, "move", node);
    if (flags.isEnabled("detach")) printLine(cli, name);
    else printLocation(cli, await waitForTransfer(cli, name, started));
    return 0;
  },
};

const promote: CommandSpec = {
  name: "promote",
  usage: "[OPTIONS] VOLUME",
  summary: "Switch a volume whose node is lost to its standby copy",
  arguments: [1, 1],
  flags: [detachFlag, { name: "dry-run", kind: "bool", help: "Only show the age of the copy" }],
  run: async ({ cli, args: [name = ""], flags }) => {
    const { Standby: standby } = await getVolume(cli, name);
    const isDryRun = flags.isEnabled("dry-run");
    if (standby === null && isDryRun) {
      throw failure("failed-precondition", `volume ${name} has no complete standby copy`);
    }
    const started = isDryRun ? null : await post<StartedTransferJson>(cli, name, "promote");
    if (standby !== null) {
      const age = humanDuration(cli.now() - Date.parse(standby.TakenAt)).toLowerCase();
      const copy = `The standby copy on ${escapeLine(standby.Node)} is ${age} old`;
      printLine(cli, `${copy} (${standby.TakenAt}). It does not contain later writes.`);
    }
    if (started === null || flags.isEnabled("detach")) return 0;
    printLocation(cli, await waitForTransfer(cli, name, started));
    return 0;
  },
};

const cancel: CommandSpec = {
  name: "cancel",
  usage: "VOLUME",
  summary: "Cancel the move or restore of a volume",
  arguments: [1, 1],
  run: async ({ cli, args: [name = ""] }) => {
    await post(cli, name, "cancel");
    printLine(cli, name);
    return 0;
  },
};

const adopt: CommandSpec = {
  name: "adopt",
  usage: "VOLUME NODE",
  summary: "Choose the data on a node as the valid copy of a volume",
  arguments: [2, 2],
  run: async ({ cli, args: [name = "", node] }) => {
    await post(cli, name, "adopt", node);
    const volume = await watchVolume(cli, name, ({ State }) => State !== "adopting");
    if (volume.State !== "ready" && volume.Transfer === null) {
      throw failure("failed-precondition", escapeLine(volume.Notice));
    }
    printLocation(cli, volume);
    return 0;
  },
};

const forget: CommandSpec = {
  name: "forget",
  usage: "VOLUME [VOLUME...]",
  summary: "Stop managing volumes, or start again without lost data; no data is deleted",
  arguments: [1, null],
  run: ({ cli, args }) =>
    forEach(cli, args, async (name) => {
      await post(cli, name, "forget");
      printLine(cli, name);
    }),
};

export const volumeCommands: readonly CommandSpec[] = [
  adopt,
  backup,
  cancel,
  forget,
  inspect,
  ls,
  move,
  promote,
  restore,
  snapshots,
];

function post<T>(cli: Cli, name: string, operation: string, node?: string): Promise<T> {
  return cli.engine().unversionedJson<T>("POST", volumePath(name, operation), { query: { node } });
}

function printLocation(cli: Cli, { Name, Node }: ManagedVolumeJson): void {
  printLine(cli, escapeLine(`volume ${Name} is on ${Node}`));
}

function layout(nowMs: number): ListLayout<ManagedVolumeJson> {
  return {
    columns: {
      Name: { header: "NAME", value: ({ Name }) => Name },
      Mode: { header: "MODE", value: ({ Mode }) => Mode },
      Node: { header: "NODE", value: ({ Node }) => Node },
      State: { header: "STATE", value: ({ State }) => State },
      Size: { header: "SIZE", value: ({ Size }) => (Size === null ? "" : humanSize(Size)) },
      Services: { header: "SERVICES", value: ({ Services }) => Services.join(",") },
      Standby: {
        header: "STANDBY",
        value: ({ Standby }) =>
          Standby === null ? "" : `${Standby.Node}, ${timeAgo(Standby.TakenAt, nowMs)}`,
      },
      LastBackup: { header: "LAST BACKUP", value: (volume) => describeLastBackup(volume, nowMs) },
      Notice: { header: "NOTICE", value: ({ Notice }) => Notice },
    },
    table: ["Name", "Mode", "Node", "State", "Size", "Services", "Standby", "LastBackup"],
    quiet: "Name",
  };
}
