/** Sets up the machine store and the drivers for one CLI invocation. */

import { join } from "node:path";
import { failure } from "../lib/errors.ts";
import { NetnsDriver } from "../tools/machine/netns/driver.ts";
import { findHostLinkProblem, listHostSubnets } from "../tools/machine/netns/network.ts";
import { Machines } from "../tools/machine/provision.ts";
import { QemuDriver } from "../tools/machine/qemu/driver.ts";
import type { MachineRecord } from "../tools/machine/record.ts";
import { SshDriver } from "../tools/machine/remote/driver.ts";
import { MachineStore, storagePath } from "../tools/machine/store.ts";
import { type Cli, warn } from "./cli.ts";
import type { Flags } from "./flag.ts";
import { HttpEngineApi } from "./machine-api.ts";
import { packageFile } from "./machine-package.ts";
import { netnsPrograms } from "./programs.ts";

/** Opens the machines in the storage path that the flags or the environment select. */
export function openMachines(cli: Cli, flags: Flags): Machines {
  const store = new MachineStore(storagePath(flags.text("storage-path"), cli.env));
  const log = (line: string): void => warn(cli, line);
  const driverDependencies = {
    say: log,
    packageFile: async () =>
      packageFile(
        flags.text("package") ?? (cli.env["SHOAL_PACKAGE"] || null),
        join(store.path, "cache"),
        log,
      ),
  };
  const drivers = [
    new NetnsDriver(store, netnsPrograms(cli.env)),
    new QemuDriver(store, driverDependencies),
    new SshDriver(store, driverDependencies),
  ];
  return new Machines({
    store,
    drivers,
    api: new HttpEngineApi(store.certificates),
    host: {
      // The driver's own check reports a host without iproute2.
      listSubnets: () => listHostSubnets().catch(() => []),
      findLinkProblem: (machine) => findHostLinkProblem(store.hash, machine),
      warn: log,
    },
  });
}

/** Returns a machine's record. Throws `failed-precondition` if the machine is not running. */
export async function runningMachine(machines: Machines, name: string): Promise<MachineRecord> {
  const record = await machines.store.get(name);
  if ((await machines.driver(record.driver).state(record)) !== "Running") {
    throw failure("failed-precondition", "Host is not running");
  }
  return record;
}

/**
 * Returns the names in `args`. If `args` is empty, returns the machine named "default", or throws
 * if there is no such machine.
 */
export async function machineNames(
  machines: Machines,
  args: readonly string[],
): Promise<readonly string[]> {
  if (args.length > 0) return args;
  if ((await machines.store.names()).includes("default")) return ["default"];
  throw failure("invalid", 'Error: No machine name(s) specified and no "default" machine exists');
}

/**
 * Returns the driver from `-d` or MACHINE_DRIVER, or netns by default. docker-machine's `generic`
 * is an alias for ssh.
 */
export function driverName(cli: Cli, flags: Flags): string {
  const name = flags.text("driver") ?? (cli.env["MACHINE_DRIVER"] || "netns");
  return name === "generic" ? "ssh" : name;
}
