/** Flags of `machine create` for a host that is there already, with docker-machine's names. */
import { homedir } from "node:os";
import { resolve } from "node:path";
import { failure } from "../../lib/errors.ts";
import type { HostAccess } from "../../machine/record.ts";
import type { Cli } from "../cli.ts";
import type { FlagSpec, Flags } from "../flag.ts";
import { driverName } from "../machines.ts";

export const hostFlags: readonly FlagSpec[] = [
  {
    name: "generic-ip-address",
    kind: "string",
    help: "IP address of the host, for the ssh driver",
  },
  { name: "generic-ssh-user", kind: "string", help: "SSH user", default: "root" },
  { name: "generic-ssh-key", kind: "string", help: "SSH private key path (default: ssh's own)" },
  { name: "generic-ssh-port", kind: "uint", help: "SSH port", default: "22" },
  { name: "generic-engine-port", kind: "uint", help: "Port of the host's API", default: "2376" },
];

/** Null unless the driver is ssh. Throws `invalid` when the flags do not fit it. */
export function hostAccess(cli: Cli, flags: Flags): HostAccess | null {
  const isSsh = driverName(cli, flags) === "ssh";
  const foreign = hostFlags.find(({ name }) => flags.has(name));
  if (!isSsh) {
    if (foreign === undefined) return null;
    throw failure("invalid", `--${foreign.name} belongs to the ssh driver: say --driver ssh`);
  }
  const address = flags.text("generic-ip-address");
  if (address === null || !/^[A-Za-z0-9][A-Za-z0-9.:-]*$/.test(address)) {
    throw failure("invalid", "the ssh driver needs a host: say --generic-ip-address ADDRESS");
  }
  const key = flags.text("generic-ssh-key");
  const user = flags.text("generic-ssh-user") ?? "root";
  if (!/^[a-z_][a-z0-9_-]*$/i.test(user)) throw failure("invalid", `invalid SSH user ${user}`);
  return {
    user,
    sshPort: portOf(flags, "generic-ssh-port", 22),
    apiPort: portOf(flags, "generic-engine-port", 2376),
    keyFile: key === null ? null : resolve(key.replace(/^~(?=\/)/, homedir())),
  };
}

function portOf(flags: Flags, name: string, usual: number): number {
  const port = flags.number(name) ?? usual;
  if (port < 1 || port > 65535) throw failure("invalid", `--${name} ${port}: ports are 1 to 65535`);
  return port;
}
