/** The machines of a call: its storage path, and every driver with what it needs of this program. */
import { join } from "node:path";
import { failure } from "../lib/errors.ts";
import { NetnsDriver } from "../machine/netns/driver.ts";
import { Machines } from "../machine/provision.ts";
import { QemuDriver } from "../machine/qemu/driver.ts";
import type { MachineRecord } from "../machine/record.ts";
import { SshDriver } from "../machine/remote/driver.ts";
import { MachineStore, storagePath } from "../machine/store.ts";
import { type Cli, warn } from "./cli.ts";
import type { Flags } from "./flag.ts";
import { HttpEngineApi } from "./machine-api.ts";
import { packageFile } from "./machine-package.ts";
import { netnsPrograms } from "./programs.ts";

/** The machines of the storage path that flags and environment name. */
export function openMachines(cli: Cli, flags: Flags): Machines {
  const store = new MachineStore(storagePath(flags.text("storage-path"), cli.env));
  const say = (line: string): void => warn(cli, line);
  const parts = {
    say,
    packageFile: async () =>
      packageFile(
        flags.text("package") ?? (cli.env["SHOAL_PACKAGE"] || null),
        join(store.path, "cache"),
        say,
      ),
  };
  const drivers = [
    new NetnsDriver(store, netnsPrograms(cli.env)),
    new QemuDriver(store, parts),
    new SshDriver(store, parts),
  ];
  return new Machines({ store, drivers, api: new HttpEngineApi(store.certificates) });
}

/** The record of a machine that runs. Throws `failed-precondition` when it does not. */
export async function runningMachine(machines: Machines, name: string): Promise<MachineRecord> {
  const record = await machines.store.get(name);
  if ((await machines.driver(record.driver).state(record)) !== "Running") {
    throw failure("failed-precondition", "Host is not running");
  }
  return record;
}

/** The names that were said, else `default` when there is such a machine. */
export async function machineNames(
  machines: Machines,
  args: readonly string[],
): Promise<readonly string[]> {
  if (args.length > 0) return args;
  if ((await machines.store.names()).includes("default")) return ["default"];
  throw failure("invalid", 'Error: No machine name(s) specified and no "default" machine exists');
}

/** `-d`, else MACHINE_DRIVER, else netns. docker-machine's name for the ssh driver counts too. */
export function driverName(cli: Cli, flags: Flags): string {
  const name = flags.text("driver") ?? (cli.env["MACHINE_DRIVER"] || "netns");
  return name === "generic" ? "ssh" : name;
}
