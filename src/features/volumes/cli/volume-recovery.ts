/** `shoal volume adopt`, `forget` and `rm`, which decide what becomes of a volume's data. */

import { printLine } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { forEach } from "../../../cli/each.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { printWarnings, type WarningsJson } from "../../../cli/output/warnings.ts";
import { failure } from "../../../lib/errors.ts";
import type { ManagedVolumeJson } from "../model/volume-types.ts";
import {
  getVolume,
  postVolume,
  printLocation,
  volumePath,
  warnAboutOldWriter,
  watchVolume,
} from "./volume-transfer.ts";

/** How long `adopt` waits for the node, which may first have to stop the volume's tasks. */
const adoptionMsMax = 10 * 60_000;

export const adopt: CommandSpec = {
  name: "adopt",
  usage: "[OPTIONS] VOLUME [NODE]",
  summary: "Choose the data on a node, or a kept copy, as the valid copy of a volume",
  arguments: [1, 2],
  flags: [
    { name: "copy", kind: "string", help: "Kept copy (VOLUME-replaced-ID) to switch back to" },
    {
      name: "force",
      short: "f",
      kind: "bool",
      help: "Switch to the data on NODE although the current data is available",
    },
  ],
  run: async ({ cli, args: [name = "", node], flags }) => {
    const copy = flags.text("copy") ?? undefined;
    if (!node === !copy) throw failure("invalid", "volume adopt: specify either a node or --copy");
    const replaced = await getVolume(cli, name).catch(() => null);
    await postVolume(cli, name, "adopt", { node, copy, force: String(flags.isEnabled("force")) });
    // A node that has joined again has stopped the tasks of its earlier membership.
    if (replaced?.Node !== node) warnAboutOldWriter(cli, replaced);
    const deadline = cli.now() + adoptionMsMax;
    const isDone = ({ State }: ManagedVolumeJson) =>
      (State !== "adopting" && State !== "activating") || cli.now() > deadline;
    const volume = await watchVolume(cli, name, isDone);
    if (!["ready", "kept"].includes(volume.State) && volume.Transfer === null) {
      const reason = volume.Notice || `volume ${name} is still ${volume.State} on ${volume.Node}`;
      throw failure("failed-precondition", escapeLine(reason));
    }
    if (
      replaced?.Node &&
      !["ready", "kept"].includes(replaced.State) &&
      replaced.Node !== volume.Node
    ) {
      printWarnings(cli, {
        Warnings: [
          `Shoal has not compared this data with that on ${replaced.Node}, which may have later writes`,
        ],
      });
    }
    printLocation(cli, volume);
    return 0;
  },
};

export const forget: CommandSpec = {
  name: "forget",
  usage: "[OPTIONS] VOLUME [VOLUME...]",
  summary: "Stop managing volumes, or start again without lost data; no data is deleted",
  arguments: [1, null],
  flags: [
    {
      name: "force",
      short: "f",
      kind: "bool",
      help: "Give up the spare copy of a volume whose data is lost",
    },
  ],
  run: ({ cli, args, flags }) =>
    forEach(cli, args, async (name) => {
      const replaced = await getVolume(cli, name).catch(() => null);
      await postVolume(cli, name, "forget", { force: String(flags.isEnabled("force")) });
      warnAboutOldWriter(cli, replaced);
      if (
        replaced !== null &&
        ["unreachable", "lost", "missing", "locating"].includes(replaced.State)
      ) {
        printWarnings(cli, {
          Warnings: [`the next task of volume ${name} may start without any of its data`],
        });
      }
      printLine(cli, name);
    }),
};

export const rm: CommandSpec = {
  name: "rm",
  aliases: ["remove"],
  usage: "[OPTIONS] VOLUME [VOLUME...]",
  summary: "Delete volumes on any node of the swarm",
  arguments: [1, null],
  flags: [
    { name: "force", short: "f", kind: "bool", help: "Delete a volume that has data" },
    { name: "node", kind: "string", help: "Node of an ordinary volume that several nodes have" },
  ],
  run: ({ cli, args, flags }) => {
    if (flags.text("node") === "") throw failure("invalid", "--node must not be empty");
    const query = { force: String(flags.isEnabled("force")), node: flags.text("node") ?? "" };
    return forEach(cli, args, async (name) => {
      const options = { query: { ...query, verbose: "true" } };
      printWarnings(
        cli,
        await cli.engine().unversionedJson<WarningsJson>("DELETE", volumePath(name), options),
      );
      printLine(cli, name);
    });
  },
};
