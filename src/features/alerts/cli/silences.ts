/** The commands for silences. */
import { printLine } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { listFormatFlag, quietFlag } from "../../../cli/common-flags.ts";
import { forEach } from "../../../cli/each.ts";
import { type ListLayout, renderList } from "../../../cli/output/list.ts";
import { shortId } from "../../../cli/output/units.ts";
import { failure } from "../../../lib/errors.ts";
import { alertsApiPath, type SilenceJson } from "../model/status.ts";

const path = `${alertsApiPath}/silences`;
const formatEnd = ({ Until }: SilenceJson) => `${Until.slice(0, 19).replace("T", " ")} UTC`;

const silence: CommandSpec = {
  name: "silence",
  usage: "[OPTIONS] ALERT|NAME DURATION",
  summary: "Send no alerts about a service, stack, node, volume or host for some time",
  arguments: [1, 2],
  flags: [
    { name: "all", short: "a", kind: "bool", help: "Silence the whole swarm, instead of a name" },
    { name: "comment", short: "m", kind: "string", help: "Reason for the silence" },
    { name: "type", kind: "string", help: "Type of the object, if several have the name" },
  ],
  run: async ({ cli, args, flags }) => {
    const isAll = flags.isEnabled("all");
    if (args.length !== (isAll ? 1 : 2) || (isAll && flags.has("type"))) {
      throw failure(
        "invalid",
        'specify what to silence and for how long, as in "shoal alert silence shop_web 2h" or "shoal alert silence --all 2h"',
      );
    }
    const body = {
      Target: isAll ? "" : args[0],
      Kind: isAll ? "swarm" : flags.text("type"),
      Duration: args.at(-1),
      Comment: flags.text("comment"),
    };
    const created = await cli.engine().json<SilenceJson>("POST", path, { body });
    const target = created.Kind === "swarm" ? "the whole swarm" : `${created.Kind} ${created.Name}`;
    printLine(cli, `The alerts of ${target} are silenced until ${formatEnd(created)}.`);
    return 0;
  },
};

const layout: ListLayout<SilenceJson> = {
  columns: {
    ID: { header: "ID", value: ({ ID }) => shortId(ID) },
    Type: { header: "TYPE", value: ({ Kind }) => Kind },
    Name: { header: "NAME", value: ({ Name }) => Name },
    Until: { header: "UNTIL", value: formatEnd },
    Comment: { header: "COMMENT", value: ({ Comment }) => Comment },
  },
  table: ["ID", "Type", "Name", "Until", "Comment"],
  quiet: "ID",
};

const silences: CommandSpec = {
  name: "silences",
  usage: "[OPTIONS]",
  summary: "List the silences",
  arguments: [0, 0],
  flags: [listFormatFlag, quietFlag("Only display IDs")],
  run: async ({ cli, flags }) => {
    const rows = await cli.engine().json<SilenceJson[]>("GET", path);
    const format = { format: flags.text("format"), quiet: flags.isEnabled("quiet") };
    cli.out.write(renderList(layout, rows, format));
    return 0;
  },
};

const unsilence: CommandSpec = {
  name: "unsilence",
  usage: "[OPTIONS] [SILENCE|NAME...]",
  summary: "End one or more silences",
  arguments: [0, null],
  flags: [{ name: "all", short: "a", kind: "bool", help: "End the silence of the whole swarm" }],
  run: async ({ cli, args, flags }) => {
    const isAll = flags.isEnabled("all");
    if (isAll === args.length > 0) throw failure("invalid", "specify either silences or --all");
    return await forEach(cli, isAll ? ["swarm"] : args, async (reference) => {
      await cli.engine().json("DELETE", `${path}/${encodeURIComponent(reference)}`);
      printLine(cli, reference);
    });
  },
};

export const silenceCommands: readonly CommandSpec[] = [silence, silences, unsilence];
