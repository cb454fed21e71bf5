/** `shoal machine create` and the flags that it shares with `cluster create`. */

import { failure } from "../../lib/errors.ts";
import { joinAddress, splitAddress } from "../../lib/host-port.ts";
import { hasRouter, parseBehind, swarmPort } from "../../tools/machine/behind.ts";
import { PreCreateFailure } from "../../tools/machine/provision.ts";
import {
  type Behind,
  type CreateStep,
  isProvisioned,
  type MachineSize,
  parseDisk,
  parseSize,
  type SwarmPlan,
  stepMessages,
} from "../../tools/machine/record.ts";
import { type Cli, warn } from "../cli.ts";
import { CommandError, type CommandSpec } from "../command.ts";
import type { FlagSpec, Flags } from "../flag.ts";
import { driverName, openMachines as open } from "../machines.ts";
import { storageFlag } from "./machine-connect.ts";
import { hostAccess, hostFlags } from "./machine-host.ts";
import { stockFlags, stockGuest } from "./machine-stock.ts";

const preCreateExitCode = 3;

const driverFlag: FlagSpec = {
  name: "driver",
  short: "d",
  kind: "string",
  help: "Driver to create machine with",
  default: "netns",
};
const keepOnFailureFlag: FlagSpec = {
  name: "keep-on-failure",
  kind: "bool",
  help: "Keep the machine running for debugging if creation fails",
};
const subnetFlag: FlagSpec = {
  name: "subnet",
  kind: "string",
  help: "Subnet for the machines in this storage path (default 10.77.0.0/24, or the next free one)",
};
const engineOptFlag: FlagSpec = {
  name: "engine-opt",
  kind: "list",
  help: "Specify a flag to include with the created engine, in the form flag=value",
};
const engineEnvFlag: FlagSpec = {
  name: "engine-env",
  kind: "list",
  help: "Specify environment variables to set in the engine",
};
/** Maps docker-machine's flags to the equivalent --engine-opt settings. */
const engineOptions: Readonly<Record<string, string>> = {
  "engine-label": "label",
  "engine-insecure-registry": "insecure-registry",
  "engine-registry-mirror": "registry-mirror",
  "engine-storage-driver": "storage-driver",
};
export const engineFlags: readonly FlagSpec[] = [
  engineOptFlag,
  engineEnvFlag,
  { name: "engine-label", kind: "list", help: "Specify labels for the created engine" },
  {
    name: "engine-insecure-registry",
    kind: "list",
    help: "Specify insecure registries to allow with the created engine",
  },
  { name: "engine-registry-mirror", kind: "list", help: "Specify registry mirrors to use" },
  {
    name: "engine-storage-driver",
    kind: "string",
    help: "Specify a storage driver to use with the engine: overlay2",
  },
];
export const sizeFlags: readonly FlagSpec[] = [
  {
    name: "memory",
    kind: "string",
    shown: "SIZE",
    help: "Memory size of the machine, such as 1g or 768m (default 512m for qemu, no limit for netns)",
  },
  {
    name: "cpus",
    kind: "uint",
    help: "Number of CPUs of a qemu machine",
    default: "1",
  },
  {
    name: "disk",
    kind: "string",
    shown: "SIZE",
    help: "Size of a dedicated disk for a netns machine, such as 2g (required for disk faults)",
  },
  {
    name: "fake-clock",
    kind: "bool",
    help: "Give a netns machine its own wall clock (required for the clock fault)",
  },
];
const packageFlag: FlagSpec = {
  name: "package",
  kind: "string",
  shown: "FILE",
  help: "Shoal's Debian package, for machines that install it (SHOAL_PACKAGE)",
};
export const create: CommandSpec = {
  name: "create",
  usage: "[OPTIONS] NAME",
  summary: "Create a machine",
  arguments: [0, 1],
  flags: [
    storageFlag,
    driverFlag,
    keepOnFailureFlag,
    subnetFlag,
    ...engineFlags,
    ...sizeFlags,
    packageFlag,
    ...hostFlags,
    ...stockFlags,
    {
      name: "behind",
      kind: "string",
      shown: "KIND",
      help: "Put the machine behind nat, random-nat or ipv6-only",
    },
    { name: "ip", kind: "string", help: "Fixed address of the machine" },
    {
      name: "join",
      kind: "string",
      shown: "TOKEN@ADDR",
      help: "Join the swarm at ADDR (HOST[:PORT]) with this token",
    },
    {
      name: "resume",
      kind: "string",
      shown: "NAME",
      help: "Resume a failed or interrupted machine creation",
    },
    {
      name: "swarm-init",
      kind: "bool",
      help: "Initialize a swarm with this machine as its first manager",
    },
  ],
  run: async ({ cli, args, flags }) => {
    const machines = open(cli, flags);
    const options = {
      keepOnFailure: flags.isEnabled("keep-on-failure"),
      progress: (name: string, step: CreateStep) => warn(cli, `(${name}) ${stepMessages[step]}...`),
    };
    const resumeName = flags.text("resume");
    const name = resumeName ?? args[0];
    if (name === undefined) throw failure("invalid", "Error: No machine name specified");
    try {
      if (resumeName !== null) await machines.resume(resumeName, options);
      else {
        await machines.create(
          {
            name,
            driver: driverName(cli, flags),
            address: flags.text("generic-ip-address") ?? flags.text("ip"),
            host: hostAccess(cli, flags),
            stock: stockGuest(cli, flags, [
              ...engineFlags.map((flag) => flag.name),
              "package",
              "join",
              "swarm-init",
            ]),
            subnet: flags.text("subnet"),
            behind: parseBehindFlag(flags),
            swarm: swarmPlan(flags),
            cluster: null,
            role: null,
            ...engineSettings(cli, flags),
          },
          options,
        );
      }
    } catch (error) {
      if (error instanceof PreCreateFailure)
        throw new CommandError(error.message, preCreateExitCode);
      throw error;
    }
    if (!isProvisioned(await machines.store.get(name))) {
      warn(cli, `The machine is running. To log in, run: shoal machine ssh ${name}`);
      return 0;
    }
    warn(cli, "Shoal is up and running!");
    warn(cli, `To see how to connect your client to the machine, run: shoal machine env ${name}`);
    return 0;
  },
};

export const machineFlags: Readonly<
  Record<"storage" | "driver" | "keep" | "subnet" | "package", FlagSpec>
> = {
  storage: storageFlag,
  driver: driverFlag,
  keep: keepOnFailureFlag,
  subnet: subnetFlag,
  package: packageFlag,
};
/** Parses the --engine-* flags and the flags of `sizeFlags` into fields of the machine record. */
export function engineSettings(
  cli: Cli,
  flags: Flags,
): {
  readonly daemonArguments: readonly string[];
  readonly daemonEnvironment: readonly string[];
  readonly size: MachineSize | null;
  readonly diskMb: number | null;
  readonly fakeClock: boolean;
} {
  for (const variable of flags.list("engine-env")) {
    if (!/^[A-Za-z_]\w*=/.test(variable)) {
      throw failure("invalid", `--engine-env ${variable}: expected NAME=VALUE`);
    }
  }
  return {
    daemonArguments: [
      ...flags.list("engine-opt").map((option) => `--${option.replace(/^--/, "")}`),
      ...Object.entries(engineOptions).flatMap(([flag, setting]) =>
        flags.list(flag).map((value) => `--${setting}=${value}`),
      ),
    ],
    daemonEnvironment: flags.list("engine-env"),
    size: parseSizeFlags(cli, flags),
    diskMb: parseDiskFlag(cli, flags),
    fakeClock: parseFakeClockFlag(cli, flags),
  };
}

function parseDiskFlag(cli: Cli, flags: Flags): number | null {
  const diskMb = parseDisk(flags.text("disk"));
  const driver = driverName(cli, flags);
  if (diskMb === null || driver === "netns") return diskMb;
  throw failure("invalid", `--disk requires the netns driver, not ${driver}`);
}

function parseFakeClockFlag(cli: Cli, flags: Flags): boolean {
  const isEnabled = flags.isEnabled("fake-clock");
  const driver = driverName(cli, flags);
  if (!isEnabled || driver === "netns") return isEnabled;
  throw failure("invalid", `--fake-clock requires the netns driver, not ${driver}`);
}

function parseSizeFlags(cli: Cli, flags: Flags): MachineSize | null {
  const size = parseSize(flags.text("memory"), flags.number("cpus"));
  const driver = driverName(cli, flags);
  if (size === null || driver === "qemu") return size;
  if (flags.number("cpus") !== null) {
    throw failure("invalid", `--cpus requires the qemu driver, not ${driver}`);
  }
  if (driver === "netns") return size;
  throw failure("invalid", `--memory requires the netns or qemu driver, not ${driver}`);
}

function parseBehindFlag(flags: Flags): Behind | null {
  const behind = parseBehind(flags.text("behind") ?? "none");
  if (!hasRouter({ behind }) || !flags.isEnabled("swarm-init")) return behind;
  throw failure(
    "invalid",
    `--swarm-init and --behind ${behind} cannot be used together, because every node must reach the managers`,
  );
}

function swarmPlan(flags: Flags): SwarmPlan | null {
  const join = flags.text("join");
  if (join !== null && flags.isEnabled("swarm-init")) {
    throw failure("invalid", "--join and --swarm-init cannot be used together");
  }
  if (flags.isEnabled("swarm-init")) return { kind: "init" };
  if (join === null) return null;
  const separatorIndex = join.indexOf("@");
  if (separatorIndex <= 0 || separatorIndex === join.length - 1)
    throw failure("invalid", `--join ${join}: expected TOKEN@ADDR`);
  const remote = join.slice(separatorIndex + 1);
  const token = join.slice(0, separatorIndex);
  const address = splitAddress(remote, swarmPort);
  if (address === null) throw failure("invalid", `--join ${join}: expected TOKEN@ADDR`);
  return { kind: "join", token, remote: joinAddress(address.host, address.port) };
}
