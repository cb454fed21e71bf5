/** Defines the commands and flags for upgrades and reboots. Their code is loaded when they run. */
import { type Cli, warn } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import type { FlagSpec, Flags } from "../../../cli/flag.ts";
import { failure } from "../../../lib/errors.ts";
import { rebootsApiPath } from "../model/status.ts";

export const abortUpgradeCommand: CommandSpec = {
  name: "abort-upgrade",
  usage: "",
  summary: "Give up an upgrade that is in progress or has stopped, and leave each node as it is",
  arguments: [0, 0],
  run: async ({ cli }) => await (await import("./upgrade-status.ts")).abortUpgrade(cli),
};

export const abortRebootCommand: CommandSpec = {
  name: "abort-reboot",
  usage: "",
  summary: "Release the lock of the current or failed reboot",
  arguments: [0, 0],
  run: async ({ cli }) => {
    await (await import("./reboot.ts")).abortReboot(cli);
    return 0;
  },
};

export const upgradeCommand: CommandSpec = {
  name: "upgrade",
  usage: "[OPTIONS]",
  summary: "Upgrade Shoal on all nodes, one at a time",
  arguments: [0, 0],
  flags: [
    {
      name: "package",
      kind: "list",
      shown: "file",
      help: "The .deb or .rpm to install; repeat it for each architecture and format",
    },
    {
      name: "dry-run",
      kind: "bool",
      help: "Check all nodes and show the order, but install nothing",
    },
    {
      name: "force",
      kind: "bool",
      help: "Accept that exclusive tasks with a short lease may stop",
    },
    { name: "timeout", kind: "duration", help: "Maximum time for each node", default: "10m" },
    { name: "status", kind: "bool", help: "Show the upgrade that is in progress or has stopped" },
    {
      name: "abort",
      kind: "bool",
      help: abortUpgradeCommand.summary,
      replacedBy: "swarm abort-upgrade",
    },
  ],
  run: async ({ cli, flags }) => {
    const mode = readMode(flags, ["package", "dry-run", "force", "timeout"]);
    const [files, timeoutMs] = [
      flags.list("package"),
      (flags.durationNs("timeout") ?? 600e9) / 1e6,
    ];
    if (mode === null && files.length === 0) {
      throw failure("invalid", "specify the .deb or .rpm to install with --package FILE");
    }
    if (timeoutMs <= 0) throw failure("invalid", "--timeout must be positive");
    if (mode === "status") return await (await import("./upgrade-status.ts")).showUpgrade(cli);
    if (mode === "abort") return await (await import("./upgrade-status.ts")).abortUpgrade(cli);
    const [isDryRun, isForced] = [flags.isEnabled("dry-run"), flags.isEnabled("force")];
    const { upgradeSwarm } = await import("./upgrade.ts");
    await upgradeSwarm(cli, { files, timeoutMs, isDryRun, isForced });
    return 0;
  },
};

/** `resolveNode` turns the argument into a part of a path. */
export function createRebootCommand(
  resolveNode: (cli: Cli, reference: string) => Promise<string>,
): CommandSpec {
  return {
    name: "reboot",
    usage: "[OPTIONS] [NODE]",
    summary: "Reboot a node if the quorum and the services can bear it",
    arguments: [0, 1],
    flags: [
      { name: "detach", short: "d", kind: "bool", help: "Do not wait until the node is back" },
      {
        name: "force",
        short: "f",
        kind: "bool",
        help: "Reboot even if the quorum or a service suffers",
      },
      { name: "status", kind: "bool", help: "Show the current reboot, and why other nodes wait" },
      {
        name: "abort",
        kind: "bool",
        help: abortRebootCommand.summary,
        replacedBy: "node abort-reboot",
      },
    ],
    run: async ({ cli, args: [node], flags }) => {
      const mode = readMode(flags, ["detach", "force"]);
      if ((mode === null) === (node === undefined)) {
        throw failure("invalid", "specify either a node or --status");
      }
      const { abortReboot, rebootNode, showReboots } = await import("./reboot.ts");
      if (mode === "status") return await showReboots(cli);
      const options = { isForced: flags.isEnabled("force"), isDetached: flags.isEnabled("detach") };
      if (node === undefined) await abortReboot(cli);
      else await rebootNode(cli, await resolveNode(cli, node), options);
      return 0;
    },
  };
}

export const rebootWindowFlag: FlagSpec = {
  name: "reboot-window",
  kind: "string",
  help: 'When nodes that require it are rebooted, such as "Sun 03:00-05:00 Europe/Berlin"',
  default: "off",
};

/** Returns null if the flag is not set. Throws for an invalid window, before anything has changed. */
export async function readRebootWindow(flags: Flags): Promise<string | null> {
  const text = flags.text(rebootWindowFlag.name);
  if (text === null || text === "" || text === "off") return text;
  (await import("../model/window.ts")).parseRebootWindow(text);
  return text;
}

export async function updateRebootWindow(cli: Cli, Window: string): Promise<void> {
  const { Warnings } = await cli
    .engine()
    .unversionedJson<{ Warnings: readonly string[] }>("POST", `${rebootsApiPath}/window`, {
      body: { Window },
    });
  for (const warning of Warnings) warn(cli, `WARNING: ${warning}`);
}

/** `--status` and `--abort` exclude each other and the `others`. */
function readMode(flags: Flags, others: readonly string[]): "status" | "abort" | null {
  const modes = (["status", "abort"] as const).filter((name) => flags.isEnabled(name));
  const [mode, extra] = [...modes, ...others.filter((name) => flags.has(name))];
  if (modes[0] === undefined) return null;
  if (extra === undefined) return modes[0];
  throw failure("invalid", `--${mode} cannot be combined with --${extra}`);
}
