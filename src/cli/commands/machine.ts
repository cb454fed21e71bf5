/**
 * `shoal machine` manages this host's machines, with the same commands, columns and exit codes as
 * docker-machine.
 */

import { join, resolve } from "node:path";
import { errorMessage, failure } from "../../lib/errors.ts";
import { shoalVersion } from "../../lib/version.ts";
import { findIpv6Address, findPublicAddress } from "../../tools/machine/behind.ts";
import { forEachConcurrently } from "../../tools/machine/cluster.ts";
import { copyDelta } from "../../tools/machine/delta.ts";
import { concurrentStartsMax } from "../../tools/machine/limits.ts";
import { mountDirectory, unmountDirectory } from "../../tools/machine/mount.ts";
import { hostHasIpv6, netnsFile, switchName } from "../../tools/machine/netns/network.ts";
import {
  AlreadyInState,
  type Machines,
  requireProvisioned,
} from "../../tools/machine/provision.ts";
import { getEngineLabels, isProvisioned } from "../../tools/machine/record.ts";
import { removeClientCertificates } from "../../tools/machine/remote/certificates.ts";
import { parseCopyLocation, scp } from "../../tools/machine/scp.ts";
import { ssh } from "../../tools/machine/ssh.ts";
import { type Cli, printLine, warn } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import { inspectFormatFlag } from "../common-flags.ts";
import { confirmAction } from "../confirm.ts";
import type { FlagSpec } from "../flag.ts";
import {
  machineNames as namesOrDefault,
  openMachines as open,
  runningMachine as running,
} from "../machines.ts";
import { inspectAll } from "../output/inspect.ts";
import { connectCommands, storageFlag } from "./machine-connect.ts";
import { create, machineFlags } from "./machine-create.ts";
import { activeUrl, ls } from "./machine-list.ts";

const forceRmFlags: readonly FlagSpec[] = [
  {
    name: "force",
    short: "f",
    kind: "bool",
    help: "Remove local configuration even if machine cannot be removed, also implies an automatic yes",
  },
  {
    name: "y",
    short: "y",
    kind: "bool",
    help: "Assumes automatic yes to proceed with remove, without prompting further user confirmation",
  },
];

const inspect: CommandSpec = {
  name: "inspect",
  usage: "[OPTIONS] [NAME...]",
  summary: "Inspect information about a machine",
  arguments: [0, null],
  flags: [storageFlag, inspectFormatFlag],
  run: async ({ cli, args, flags }) => {
    const machines = open(cli, flags);
    const names = await namesOrDefault(machines, args);
    return await inspectAll(cli, names, flags.text("format"), async (name) => {
      const record = await machines.store.get(name);
      const driver = machines.driver(record.driver);
      const target = driver.ssh?.(record);
      const { certificates } = machines.store;
      // Hide the token of an unfinished join, because it is a secret.
      const swarm =
        record.swarm?.kind === "join" ? { ...record.swarm, token: "(hidden)" } : record.swarm;
      return {
        Name: record.name,
        DriverName: record.driver,
        CreatedAt: record.createdAt,
        State: await machines.state(name),
        Driver: {
          MachineName: record.name,
          IPAddress: driver.address(record),
          IPv6Address: (hostHasIpv6() ? findIpv6Address(record) : null) ?? "",
          Behind: record.behind ?? "",
          PublicAddress: findPublicAddress(record) ?? "",
          SwitchNamespace:
            driver.port(record) === null ? "" : netnsFile(switchName(machines.store.hash)),
          SSHUser: target?.user ?? "",
          SSHPort: target?.port ?? 0,
          SSHKeyPath: target?.keyFile ?? "",
          PrefixLength: record.prefixLength,
          Gateway: record.gateway,
          URL: driver.url(record),
          Index: record.index,
          StorePath: machines.store.path,
          Features: driver.features,
        },
        Create: { Step: record.step, Error: record.error, Swarm: swarm },
        Cluster: { Name: record.cluster, Role: record.role },
        EngineOptions: { Arguments: record.daemonArguments, Env: record.daemonEnvironment },
        // These fields match docker-machine's, so that existing templates keep working.
        HostOptions: {
          EngineOptions: {
            Labels: getEngineLabels(record),
            Env: record.daemonEnvironment,
            TlsVerify: driver.url(record).startsWith("tcp://"),
          },
          AuthOptions: {
            CertDir: certificates,
            CaCertPath: join(certificates, "ca.pem"),
            CaPrivateKeyPath: join(certificates, "ca-key.pem"),
            ClientCertPath: join(certificates, "cert.pem"),
            ClientKeyPath: join(certificates, "key.pem"),
            StorePath: machines.store.directory(name),
          },
        },
      };
    });
  },
};

const sshCommand: CommandSpec = {
  name: "ssh",
  usage: "[OPTIONS] [NAME] [COMMAND...]",
  summary: "Log into or run a command on a machine",
  arguments: [0, null],
  flagsFirst: true,
  flags: [
    storageFlag,
    { name: "tty", short: "t", kind: "bool", help: "Allocate a pseudo-TTY for the command" },
  ],
  run: async ({ cli, args, flags }) => {
    const machines = open(cli, flags);
    const argsWithName = args.length > 0 ? args : await namesOrDefault(machines, args);
    const [name = "", ...command] =
      argsWithName[1] === "--" ? [argsWithName[0] ?? "", ...argsWithName.slice(2)] : argsWithName;
    const isTerminal = cli.input().isTTY === true && cli.out.isTTY === true;
    const tty = flags.has("tty") ? flags.isEnabled("tty") : command.length === 0 && isTerminal;
    return await ssh(machines, name, command, tty);
  },
};

const scpCommand: CommandSpec = {
  name: "scp",
  usage: "[OPTIONS] [NAME:]PATH [NAME:]PATH",
  summary: "Copy files between machines",
  arguments: [2, 2],
  flags: [
    storageFlag,
    {
      name: "recursive",
      short: "r",
      kind: "bool",
      help: "Copy files recursively (required to copy directories)",
    },
    {
      name: "delta",
      short: "d",
      kind: "bool",
      help: "Reduce amount of data sent over network by sending only the differences (uses rsync)",
    },
    { name: "quiet", short: "q", kind: "bool", help: "Disables the progress meter of --delta" },
  ],
  run: async ({ cli, args, flags }) => {
    const machines = open(cli, flags);
    const [from, to] = [parseCopyLocation(args[0] ?? ""), parseCopyLocation(args[1] ?? "")];
    const recursive = flags.isEnabled("recursive");
    if (flags.isEnabled("delta")) {
      const shoalCommand = [process.execPath, process.argv[1] ?? "shoal"];
      const sshArgs = [...shoalCommand, "machine", "ssh", "--storage-path", machines.store.path];
      return await copyDelta(from, to, {
        recursive,
        quiet: flags.isEnabled("quiet"),
        remoteShell: sshArgs,
      });
    }
    await scp(machines, from, to, recursive);
    return 0;
  },
};

const mount: CommandSpec = {
  name: "mount",
  usage: "[OPTIONS] [NAME:]PATH [DIRECTORY]",
  summary: "Mount or unmount a machine's directory on this host",
  arguments: [1, 2],
  flags: [
    storageFlag,
    { name: "unmount", short: "u", kind: "bool", help: "Unmount instead of mount" },
  ],
  run: async ({ cli, args, flags }) => {
    const machines = open(cli, flags);
    const { machine, path } = parseCopyLocation(args[0] ?? "");
    const [name = ""] = machine === null ? await namesOrDefault(machines, []) : [machine];
    const directory = resolve(args[1] ?? path);
    if (flags.isEnabled("unmount")) await unmountDirectory(directory);
    else await mountDirectory(machines, name, path, directory);
    return 0;
  },
};

const version: CommandSpec = {
  name: "version",
  usage: "[OPTIONS] [NAME]",
  summary: "Show the version of Shoal, or of a machine's engine",
  arguments: [0, 1],
  flags: [storageFlag],
  run: async ({ cli, args, flags }) => {
    const [name] = args;
    if (name === undefined) {
      printLine(cli, `shoal machine version ${shoalVersion}`);
      return 0;
    }
    const machines = open(cli, flags);
    const record = await running(machines, name);
    requireProvisioned(record);
    const summary = await machines.api.summary(machines.driver(record.driver).url(record));
    printLine(cli, summary.version.replace(/^v/, ""));
    return 0;
  },
};

const rm: CommandSpec = {
  name: "rm",
  usage: "[OPTIONS] NAME [NAME...]",
  summary: "Remove a machine",
  arguments: [1, null],
  flags: [storageFlag, ...forceRmFlags],
  run: async ({ cli, args, flags }) => {
    const machines = open(cli, flags);
    printLine(cli, `About to remove ${args.join(", ")}`);
    printLine(cli, "WARNING: This action will delete both local reference and remote instance.");
    if (!(await confirmAction(cli, flags))) return 1;
    return await forEachMachine(cli, args, async (name) => {
      const existed = await machines.remove(name, flags.isEnabled("force"));
      printLine(cli, existed ? `Successfully removed ${name}` : `There is no machine ${name}`);
    });
  },
};

const active: CommandSpec = {
  name: "active",
  usage: "[OPTIONS]",
  summary: "Print which machine is active",
  arguments: [0, 0],
  flags: [
    storageFlag,
    {
      name: "timeout",
      short: "t",
      kind: "uint",
      help: "Ignored; accepted for compatibility with docker-machine",
    },
  ],
  run: async ({ cli, flags }) => {
    const machines = open(cli, flags);
    const url = activeUrl(cli);
    for (const record of await machines.store.list(() => {})) {
      if (machines.driver(record.driver).url(record) === url) {
        printLine(cli, record.name);
        return 0;
      }
    }
    throw failure("not-found", "Error: No active host found");
  },
};

/** Creates a command that runs a lifecycle operation on each machine and reports the result. */
function lifecycleCommand(
  name: "start" | "stop" | "kill" | "restart" | "provision" | "upgrade",
  summary: string,
  progressVerb: string,
  pastTense: string,
): CommandSpec {
  return {
    name,
    usage: "[OPTIONS] [NAME...]",
    summary,
    arguments: [0, null],
    flags: ["provision", "upgrade"].includes(name)
      ? [storageFlag, machineFlags.package]
      : [storageFlag],
    run: async ({ cli, args, flags }) => {
      const machines = open(cli, flags);
      return await forEachMachine(cli, await namesOrDefault(machines, args), async (machine) => {
        warn(cli, `${progressVerb} "${machine}"...`);
        try {
          await machines[name](machine);
        } catch (error) {
          // Like docker-machine, report a machine that is already in the target state without
          // failing.
          if (!(error instanceof AlreadyInState)) throw error;
          warn(cli, error.message);
          return;
        }
        warn(cli, `Machine "${machine}" was ${pastTense}.`);
      });
    },
  };
}

const regenerateCerts: CommandSpec = {
  name: "regenerate-certs",
  usage: "[OPTIONS] [NAME...]",
  summary: "Regenerate TLS Certificates for a machine",
  arguments: [0, null],
  flags: [
    storageFlag,
    { name: "force", short: "f", kind: "bool", help: "Force rebuild and do not prompt" },
    {
      name: "client-certs",
      kind: "bool",
      help: "Also regenerate client certificates and the CA, which are shared by all machines in the storage path",
    },
  ],
  run: async ({ cli, args, flags }) => {
    const machines = open(cli, flags);
    const names = await namesOrDefault(machines, args);
    printLine(cli, "Regenerate TLS machine certs?  Warning: this is irreversible.");
    if (!(await confirmAction(cli, flags))) return 1;
    warn(cli, "Regenerating TLS certificates");
    if (!flags.isEnabled("client-certs")) {
      return await forEachMachine(cli, names, (name) => machines.renewCertificates(name));
    }
    // A new CA invalidates all existing certificates, so every machine needs a new one.
    const machinesToRenew = (await machines.store.list()).filter(
      (record) =>
        isProvisioned(record) && machines.driver(record.driver).renewCertificates !== undefined,
    );
    await removeClientCertificates(machines.store.certificates);
    return await forEachMachine(
      cli,
      machinesToRenew.map(({ name }) => name),
      (name) => machines.renewCertificates(name),
    );
  },
};

/** Creates a command that prints one line for each machine. */
function queryCommand(
  name: string,
  summary: string,
  query: (machines: Machines, machine: string) => Promise<string>,
): CommandSpec {
  return {
    name,
    usage: "[OPTIONS] [NAME...]",
    summary,
    arguments: [0, null],
    flags: [storageFlag],
    run: async ({ cli, args, flags }) => {
      const machines = open(cli, flags);
      let code = 0;
      for (const machine of await namesOrDefault(machines, args)) {
        try {
          printLine(cli, await query(machines, machine));
        } catch (error) {
          warn(cli, errorMessage(error));
          code = 1;
        }
      }
      return code;
    },
  };
}

const queryCommands: readonly CommandSpec[] = [
  queryCommand("ip", "Get the IP address of a machine", async (machines, name) => {
    const record = await running(machines, name);
    await machines.warnIfUnreachable(record);
    return machines.driver(record.driver).address(record);
  }),
  queryCommand("url", "Get the URL of a machine", async (machines, name) => {
    const record = await running(machines, name);
    requireProvisioned(record);
    return machines.driver(record.driver).url(record);
  }),
  queryCommand("status", "Get the status of a machine", (machines, name) => machines.state(name)),
];

/** The `shoal machine` commands, except for the `cluster` group. */
export const machineCommands: readonly CommandSpec[] = [
  active,
  create,
  ...connectCommands,
  inspect,
  ls,
  regenerateCerts,
  rm,
  scpCommand,
  mount,
  sshCommand,
  version,
  lifecycleCommand("start", "Start a machine", "Starting", "started"),
  lifecycleCommand("stop", "Stop a machine", "Stopping", "stopped"),
  lifecycleCommand("kill", "Kill a machine", "Killing", "killed"),
  lifecycleCommand("restart", "Restart a machine", "Restarting", "restarted"),
  lifecycleCommand(
    "provision",
    "Reinstall Shoal on a machine, or start its daemon",
    "Provisioning",
    "provisioned",
  ),
  lifecycleCommand(
    "upgrade",
    "Upgrade a machine to this host's Shoal version",
    "Upgrading",
    "upgraded",
  ),
  ...queryCommands,
];

export const removeFlags: readonly FlagSpec[] = forceRmFlags;

async function forEachMachine(
  cli: Cli,
  names: readonly string[],
  operation: (name: string) => Promise<void>,
): Promise<number> {
  let code = 0;
  await forEachConcurrently(names, concurrentStartsMax, async (name) => {
    try {
      await operation(name);
    } catch (error) {
      warn(cli, errorMessage(error));
      code = 1;
    }
  });
  return code;
}
