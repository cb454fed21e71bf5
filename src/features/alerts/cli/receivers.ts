/** The commands for the receivers of alerts. */
import { printLine, warn } from "../../../cli/cli.ts";
import type { CommandSpec, GroupSpec } from "../../../cli/command.ts";
import { listFormatFlag, quietFlag } from "../../../cli/common-flags.ts";
import { forEach } from "../../../cli/each.ts";
import { type ListLayout, renderList } from "../../../cli/output/list.ts";
import { timeAgo } from "../../../cli/output/units.ts";
import { failure } from "../../../lib/errors.ts";
import {
  alertsApiPath,
  defaultTitle,
  type ReceiverCreated,
  type ReceiverJson,
} from "../model/status.ts";

const path = `${alertsApiPath}/receivers`;

const create: CommandSpec = {
  name: "create",
  aliases: ["add"],
  usage: "[OPTIONS] NAME",
  summary: "Create a receiver of alerts",
  arguments: [1, 1],
  flags: [
    {
      name: "format",
      kind: "string",
      help: 'Kind of receiver ("webhook", "slack", "ntfy", "mail", "alertmanager", "template", "heartbeat")',
      default: "webhook",
    },
    { name: "from", kind: "string", help: "Address of the sender of a mail" },
    { name: "heartbeat", kind: "string", help: "Short for --format heartbeat --url URL" },
    {
      name: "min",
      kind: "string",
      help: 'Lowest severity to send ("warning", "critical")',
      default: "warning",
    },
    { name: "secret", kind: "string", help: "Secret that contains the receiver's URL" },
    { name: "stack", kind: "list", help: "Send only the alerts of this stack" },
    {
      name: "template",
      kind: "string",
      help: 'Go template of the JSON request; it implies the format "template"',
    },
    {
      name: "title",
      kind: "string",
      help: "Name of the swarm in messages",
      default: defaultTitle,
    },
    { name: "to", kind: "list", help: "Address of a recipient of a mail" },
    { name: "url", kind: "string", help: "URL of the receiver, instead of a secret" },
  ],
  run: async ({ cli, args: [name = ""], flags }) => {
    const heartbeat = flags.text("heartbeat");
    if (heartbeat !== null && (flags.has("format") || flags.has("url"))) {
      throw failure("invalid", "conflicting options: --heartbeat replaces --format and --url");
    }
    const template = flags.text("template");
    const isTemplate = template !== null && !flags.has("format");
    const format = isTemplate ? "template" : flags.text("format");
    if (template === "") throw failure("invalid", "the template is empty");
    const split = (flag: string) =>
      flags.list(flag).flatMap((text) => text.split(",").map((item) => item.trim()));
    const body = {
      Name: name,
      Format: heartbeat === null ? format : "heartbeat",
      URL: heartbeat ?? flags.text("url"),
      Secret: flags.text("secret"),
      Stacks: split("stack"),
      MinSeverity: flags.text("min"),
      Title: flags.text("title"),
      From: flags.text("from"),
      To: split("to"),
      // An earlier release refuses the field.
      ...(template !== null && { Template: template }),
    };
    const { SigningKey, Warnings } = await cli
      .engine()
      .json<ReceiverCreated>("POST", path, { body });
    for (const warning of Warnings) warn(cli, `WARNING: ${warning}`);
    if (SigningKey !== "") warn(cli, "This key verifies the signatures. It is shown only once.");
    printLine(cli, SigningKey || name);
    warn(cli, `Run "shoal alert receiver test ${name}" to send a test message.`);
    return 0;
  },
};

const createLayout = (nowMs: number): ListLayout<ReceiverJson> => ({
  columns: {
    Name: { header: "NAME", value: ({ Name }) => Name },
    Format: { header: "FORMAT", value: ({ Format }) => Format },
    Host: { header: "HOST", value: ({ Host }) => Host },
    Stacks: { header: "STACKS", value: ({ Stacks }) => Stacks.join(",") },
    Min: { header: "MIN", value: (row) => (row.Format === "heartbeat" ? "" : row.MinSeverity) },
    Delivered: {
      header: "DELIVERED",
      value: ({ DeliveredAt }) => (DeliveredAt === "" ? "never" : timeAgo(DeliveredAt, nowMs)),
    },
    Error: { header: "ERROR", value: (row) => row.Error },
  },
  table: ["Name", "Format", "Host", "Stacks", "Min", "Delivered", "Error"],
  quiet: "Name",
});

const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List the receivers and their last deliveries",
  arguments: [0, 0],
  flags: [listFormatFlag, quietFlag("Only display names")],
  run: async ({ cli, flags }) => {
    const rows = await cli.engine().json<ReceiverJson[]>("GET", path);
    const format = { format: flags.text("format"), quiet: flags.isEnabled("quiet") };
    cli.out.write(renderList(createLayout(cli.now()), rows, format));
    return 0;
  },
};

const rm: CommandSpec = {
  name: "rm",
  aliases: ["remove"],
  usage: "RECEIVER [RECEIVER...]",
  summary: "Remove one or more receivers",
  arguments: [1, null],
  run: ({ cli, args }) =>
    forEach(cli, args, async (name) => {
      await cli.engine().json("DELETE", `${path}/${encodeURIComponent(name)}`);
      printLine(cli, name);
    }),
};

const test: CommandSpec = {
  name: "test",
  usage: "RECEIVER [RECEIVER...]",
  summary: "Send a test message to one or more receivers",
  arguments: [1, null],
  run: ({ cli, args }) =>
    forEach(cli, args, async (name) => {
      await cli.engine().json("POST", `${path}/${encodeURIComponent(name)}/test`);
      printLine(cli, `${name} has accepted the test message`);
    }),
};

export const receiverCommands: GroupSpec["commands"] = [
  { name: "receiver", summary: "Manage the receivers of alerts", commands: [create, ls, rm, test] },
  { ...create, name: "add", aliases: ["create"], replacedBy: "alert receiver create" },
  { ...ls, name: "receivers", aliases: [], replacedBy: "alert receiver ls" },
  { ...rm, replacedBy: "alert receiver rm" },
  { ...test, replacedBy: "alert receiver test" },
];
