/** `shoal swarm recover`, `backup` and `restore`: a swarm that has lost its majority of managers, or all of them. */

import { readFile } from "node:fs/promises";
import { resolve } from "node:path";
import { Readable } from "node:stream";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { InfoJson, RecoveryJson } from "../../specs/engine-types.ts";
import { type Cli, printLine, printLines, warn } from "../cli.ts";
import { type CommandContext, CommandError, type CommandSpec } from "../command.ts";
import type { FlagSpec } from "../flag.ts";
import { escapeValues } from "../output/escape.ts";
import { backupText, recoveryText } from "../output/recovery.ts";

/** Nothing was done: it needs the user's word. */
const notDoneExitCode = 1;

/** The addresses under which the remaining manager is reached. */
const addressFlags: readonly FlagSpec[] = [
  {
    name: "advertise-addr",
    kind: "string",
    help: 'Advertised address (format: "<ip|interface>[:port]")',
  },
  {
    name: "listen-addr",
    kind: "string",
    shown: "node-addr",
    help: 'Listen address (format: "<ip|interface>[:port]") (default 0.0.0.0:2377)',
  },
  {
    name: "data-path-addr",
    kind: "string",
    help: 'Address or interface to use for data path traffic (format: "<ip|interface>")',
  },
];

export const recover: CommandSpec = {
  name: "recover",
  usage: "[OPTIONS]",
  summary: "Go on with this manager alone when the majority of managers is lost",
  arguments: [0, 0],
  flags: [
    ...addressFlags,
    {
      name: "dry-run",
      kind: "bool",
      help: "Only say what would be kept and lost (so it is without --yes)",
    },
    { name: "yes", short: "y", kind: "bool", help: "Do it" },
  ],
  run: async (call) => {
    const { cli, flags } = call;
    const engine = cli.engine();
    const preview = await engine.plainJson<RecoveryJson>("GET", "/shoal/v1/swarm/recovery");
    cli.out.write(recoveryText(escapeValues(preview), cli.now()));
    if (flags.on("dry-run")) return 0;
    if (!flags.on("yes")) {
      printLine(cli, "\nNothing was changed. To do it, run this again with --yes.");
      return notDoneExitCode;
    }
    await engine.json("POST", "/swarm/init", {
      body: { ...addressBody(call), ForceNewCluster: true },
    });
    const { Warnings } = await engine.json<InfoJson>("GET", "/info");
    const copy = (Array.isArray(Warnings) ? Warnings.map(String) : [])
      .map((text) => /^WARNING: (\S+) holds the swarm's state/.exec(text)?.[1])
      .findLast((path) => path !== undefined);
    printLine(cli, "\nThis node is the swarm's only manager. Join or promote others soon.");
    if (copy !== undefined) printLine(cli, `The state from before is in ${copy} of this manager.`);
    return 0;
  },
};

/** The fields of `swarm init` that say where this node is reached. */
function addressBody({ flags }: Pick<CommandContext, "flags">): object {
  return {
    ListenAddr: flags.text("listen-addr") ?? "",
    AdvertiseAddr: flags.text("advertise-addr") ?? "",
    DataPathAddr: flags.text("data-path-addr") ?? "",
  };
}

const passphraseFlag: FlagSpec = {
  name: "passphrase-file",
  kind: "string",
  shown: "FILE",
  help: "Encrypt the backup, or read an encrypted one, with the first line of this file",
};

export const backup: CommandSpec = {
  name: "backup",
  usage: "[OPTIONS] FILE | inspect FILE",
  summary: "Write the swarm's state and keys to one file, or say what such a file holds",
  arguments: [1, 2],
  flags: [
    passphraseFlag,
    { name: "format", kind: "string", help: "Format output of inspect: 'text' or 'json'" },
  ],
  run: async (call) => {
    const [first = "", second] = call.args;
    if (second === undefined) return await writeBackup(call, first);
    if (first !== "inspect") {
      throw new CommandError("shoal swarm backup takes one FILE, or inspect and a FILE", 1);
    }
    return await inspectBackup(call, second);
  },
};

async function writeBackup({ cli, flags }: CommandContext, path: string): Promise<number> {
  const passphrase = await passphraseOf(flags.text("passphrase-file"));
  const { saveBackup, summaryOf } = await import("../../membership/recovery/backup.ts");
  const engine = cli.engine();
  const content = await engine.plainBytes("POST", "/shoal/v1/swarm/backup");
  const bytes = await saveBackup(resolve(path), content, passphrase);
  const summary = summaryOf(content);
  printLine(
    cli,
    `${path}: ${bytes} bytes, the swarm ${summary.ClusterID} at entry ${summary.Index}`,
  );
  if (!summary.Current) {
    warn(cli, "WARNING: the swarm has no leader; what other managers know may be missing here.");
  }
  if (passphrase === null) {
    warn(
      cli,
      "WARNING: the file is not encrypted, and holds the swarm's keys and secrets. Keep it as safe as them, or use --passphrase-file.",
    );
  }
  return 0;
}

async function inspectBackup({ cli, flags }: CommandContext, path: string): Promise<number> {
  const format = flags.text("format") ?? "text";
  if (format !== "text" && format !== "json") {
    throw new CommandError(`unknown format "${format}": text or json`, 1);
  }
  const { summaryOf } = await import("../../membership/recovery/backup.ts");
  const summary = summaryOf(await contentOf(path, flags.text("passphrase-file")));
  if (format === "json") printLines(cli, JSON.stringify(summary, null, 2));
  else cli.out.write(backupText(escapeValues(summary), cli.now()));
  return 0;
}

export const restore: CommandSpec = {
  name: "restore",
  usage: "[OPTIONS] FILE",
  summary: "Make this node the manager of a swarm from its backup",
  arguments: [1, 1],
  flags: [...addressFlags, passphraseFlag],
  run: async ({ cli, args, flags }) => {
    const [path = ""] = args;
    const content = await contentOf(path, flags.text("passphrase-file"));
    const { summaryOf } = await import("../../membership/recovery/backup.ts");
    cli.out.write(backupText(escapeValues(summaryOf(content)), cli.now()));
    await restoreHere(cli, content, {
      "listen-addr": flags.text("listen-addr"),
      "advertise-addr": flags.text("advertise-addr"),
      "data-path-addr": flags.text("data-path-addr"),
    });
    const info = await cli.engine().json<InfoJson>("GET", "/info");
    printLine(cli, `\nThis node is the swarm's only manager, at ${info.Swarm?.NodeAddr ?? "?"}.`);
    printLine(
      cli,
      "Nodes that reach it at the old address come back by themselves. On the others run what `docker swarm join-token` prints.",
    );
    return 0;
  },
};

async function restoreHere(
  cli: Cli,
  content: Uint8Array,
  query: Readonly<Record<string, string | null>>,
): Promise<void> {
  const stream = Readable.from([content], { objectMode: false });
  const headers = { "content-type": "application/octet-stream" };
  await cli.engine().plainJson("POST", "/shoal/v1/swarm/restore", { query, stream, headers });
}

async function contentOf(path: string, passphraseFile: string | null): Promise<Uint8Array> {
  const { readBackupFile } = await import("../../membership/recovery/backup.ts");
  return await readBackupFile(path, await passphraseOf(passphraseFile));
}

/** The first line of the file: editors end it with a line break that nobody means. */
async function passphraseOf(path: string | null): Promise<string | null> {
  if (path === null) return null;
  let text: string;
  try {
    text = await readFile(path, "utf8");
  } catch (error) {
    throw failure("invalid", `reading the passphrase: ${errorMessage(error)}`, error);
  }
  const passphrase = text.split(/\r?\n/)[0] ?? "";
  if (passphrase !== "") return passphrase;
  throw failure("invalid", `reading the passphrase: the first line of ${path} is empty`);
}
