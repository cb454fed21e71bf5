/**
 * `shoal swarm recover`, `backup` and `restore` recover a swarm that has lost quorum or all of its
 * managers.
 */

import { readFile } from "node:fs/promises";
import { resolve } from "node:path";
import { Readable } from "node:stream";
import { backUpToRepository } from "../../features/swarm-backups/cli/backup.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { classifyInfoWarning } from "../../model/api-text.ts";
import type { InfoJson, RecoveryJson } from "../../specs/engine-types.ts";
import { type Cli, printLine, printLines, warn } from "../cli.ts";
import { type CommandContext, CommandError, type CommandSpec } from "../command.ts";
import type { FlagSpec } from "../flag.ts";
import { escapeLine, escapeValues } from "../output/escape.ts";
import { awaitedVolumesText, backupText, recoveryText } from "../output/recovery.ts";

/** The exit code if nothing was changed because --yes was not specified. */
const unconfirmedExitCode = 1;

/** The flags that set the addresses of the remaining manager. */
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
  summary: "Recover from quorum loss by making this node the only manager",
  arguments: [0, 0],
  flags: [
    ...addressFlags,
    {
      name: "dry-run",
      kind: "bool",
      help: "Only show what would be kept and lost (the default without --yes)",
    },
    { name: "yes", short: "y", kind: "bool", help: "Perform the recovery" },
  ],
  run: async (context) => {
    const { cli, flags } = context;
    const engine = cli.engine();
    const preview = await engine.unversionedJson<RecoveryJson>("GET", "/shoal/v1/swarm/recovery");
    cli.out.write(recoveryText(escapeValues(preview), cli.now()));
    if (flags.isEnabled("dry-run")) return 0;
    if (!flags.isEnabled("yes")) {
      printLine(
        cli,
        "\nNothing was changed. To recover the swarm, run this command again with --yes.",
      );
      return unconfirmedExitCode;
    }
    await engine.json("POST", "/swarm/init", {
      body: { ...addressBody(context), ForceNewCluster: true },
    });
    const { Warnings } = await engine.json<InfoJson>("GET", "/info");
    const savedStatePath = (Array.isArray(Warnings) ? Warnings.map(String) : [])
      .map(classifyInfoWarning)
      .findLast((warning) => warning?.kind === "saved-state")?.path;
    printLine(cli, "\nThis node is the swarm's only manager. Add or promote more managers soon.");
    if (savedStatePath !== undefined)
      printLine(cli, `The previous state is saved in ${savedStatePath} on this manager.`);
    await printAwaitedVolumes(cli);
    return 0;
  },
};

async function printAwaitedVolumes(cli: Cli): Promise<void> {
  const state = await cli.engine().unversionedJson<RecoveryJson>("GET", "/shoal/v1/swarm/recovery");
  cli.out.write(awaitedVolumesText(escapeValues(state)));
}

/** Returns the address fields of a `swarm init` request. */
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
  help: "Encrypt or decrypt the backup with the passphrase in the first line of this file",
};

export const backup: CommandSpec = {
  name: "backup",
  usage: "[OPTIONS] [FILE] | inspect FILE | unlock-key FILE",
  summary: "Back up the swarm to its repository or to a file, or inspect such a file",
  arguments: [0, 2],
  flags: [
    passphraseFlag,
    { name: "format", kind: "string", help: "Format output of inspect: 'text' or 'json'" },
  ],
  run: async (context) => {
    const [first, second] = context.args;
    if (first === undefined) {
      const flag = ["passphrase-file", "format"].find((name) => context.flags.has(name));
      if (flag !== undefined) throw new CommandError(`--${flag} needs a FILE`, 1);
      await backUpToRepository(context.cli);
      return 0;
    }
    if (second === undefined) return await writeBackup(context, first);
    if (first === "unlock-key") return await printUnlockKey(context, second);
    if (first !== "inspect") {
      throw new CommandError(
        "expected 'shoal swarm backup FILE', 'shoal swarm backup inspect FILE' or 'shoal swarm backup unlock-key FILE'",
        1,
      );
    }
    return await inspectBackup(context, second);
  },
};

async function writeBackup({ cli, flags }: CommandContext, path: string): Promise<number> {
  const passphrase = await readPassphrase(flags.text("passphrase-file"));
  const { saveBackup, summarizeBackup } = await import("../../membership/recovery/backup.ts");
  const engine = cli.engine();
  const content = await engine.unversionedBytes("POST", "/shoal/v1/swarm/backup");
  const bytes = await saveBackup(resolve(path), content, passphrase);
  const summary = summarizeBackup(content);
  printLine(
    cli,
    `${path}: ${bytes} bytes, swarm ${summary.ClusterID} at log entry ${summary.Index}`,
  );
  if (!summary.Current) {
    warn(
      cli,
      "WARNING: the swarm has no leader, so the backup may lack recent changes from other managers.",
    );
  }
  if (passphrase === null) {
    warn(
      cli,
      "WARNING: the file is not encrypted and contains the swarm's keys and secrets. Store it securely, or use --passphrase-file.",
    );
  }
  return 0;
}

async function inspectBackup({ cli, flags }: CommandContext, path: string): Promise<number> {
  const format = flags.text("format") ?? "text";
  if (format !== "text" && format !== "json") {
    throw new CommandError(`unknown format "${format}": expected text or json`, 1);
  }
  const { summarizeBackup } = await import("../../membership/recovery/backup.ts");
  const summary = summarizeBackup(await readBackup(path, flags.text("passphrase-file")));
  if (format === "json") printLines(cli, JSON.stringify(summary, null, 2));
  else cli.out.write(backupText(escapeValues(summary), cli.now()));
  return 0;
}

async function printUnlockKey({ cli, flags }: CommandContext, path: string): Promise<number> {
  if (flags.has("format")) throw new CommandError("--format applies only to inspect", 1);
  const { readUnlockKey } = await import("../../membership/recovery/backup-content.ts");
  printLine(cli, readUnlockKey(await readBackup(path, flags.text("passphrase-file"))));
  return 0;
}

export const restore: CommandSpec = {
  name: "restore",
  usage: "[OPTIONS] FILE",
  summary: "Restore a swarm from a backup, with this node as its manager",
  arguments: [1, 1],
  flags: [...addressFlags, passphraseFlag],
  run: async ({ cli, args, flags }) => {
    const [path = ""] = args;
    const content = await readBackup(path, flags.text("passphrase-file"));
    const { summarizeBackup } = await import("../../membership/recovery/backup.ts");
    const summary = summarizeBackup(content);
    cli.out.write(backupText(escapeValues(summary), cli.now()));
    await postRestore(cli, content, {
      "listen-addr": flags.text("listen-addr"),
      "advertise-addr": flags.text("advertise-addr"),
      "data-path-addr": flags.text("data-path-addr"),
    });
    const info = await cli.engine().json<InfoJson>("GET", "/info");
    printLine(cli, `\nThis node is the swarm's only manager, at ${info.Swarm?.NodeAddr ?? "?"}.`);
    printLine(
      cli,
      "Nodes that can reach it at the old address reconnect automatically. On all other nodes, run the command that `docker swarm join-token` prints.",
    );
    printLine(
      cli,
      `It has taken the identity of ${escapeLine(summary.Node)}. The old managers were not checked, so make sure that they stay off.`,
    );
    await printAwaitedVolumes(cli);
    return 0;
  },
};

async function postRestore(
  cli: Cli,
  content: Uint8Array,
  query: Readonly<Record<string, string | null>>,
): Promise<void> {
  const stream = Readable.from([content], { objectMode: false });
  const headers = { "content-type": "application/octet-stream" };
  await cli.engine().unversionedJson("POST", "/shoal/v1/swarm/restore", { query, stream, headers });
}

async function readBackup(path: string, passphraseFile: string | null): Promise<Uint8Array> {
  const { readBackupFile } = await import("../../membership/recovery/backup.ts");
  return await readBackupFile(path, await readPassphrase(passphraseFile));
}

/**
 * Reads the passphrase from the first line of the file, so that a trailing line break is not
 * included.
 */
async function readPassphrase(path: string | null): Promise<string | null> {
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
