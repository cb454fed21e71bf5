/**
 * The `machine create` flags for an existing host. They have the same names as in docker-machine.
 */
import { homedir } from "node:os";
import { resolve } from "node:path";
import { failure } from "../../lib/errors.ts";
import type { HostAccess } from "../../tools/machine/record.ts";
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
  {
    name: "generic-ssh-key",
    kind: "string",
    help: "SSH private key path (default: the SSH client's default keys)",
  },
  { name: "generic-ssh-port", kind: "uint", help: "SSH port", default: "22" },
  { name: "generic-engine-port", kind: "uint", help: "Port of the host's API", default: "2376" },
];

/**
 * Returns the SSH settings, or null for other drivers. Throws `invalid` if the flags do not match
 * the driver.
 */
export function hostAccess(cli: Cli, flags: Flags): HostAccess | null {
  const isSsh = driverName(cli, flags) === "ssh";
  const sshOnlyFlag = hostFlags.find(({ name }) => flags.has(name));
  if (!isSsh) {
    if (sshOnlyFlag === undefined) return null;
    throw failure("invalid", `--${sshOnlyFlag.name} requires the ssh driver: specify --driver ssh`);
  }
  const address = flags.text("generic-ip-address");
  if (address === null || !/^[A-Za-z0-9][A-Za-z0-9.:-]*$/.test(address)) {
    throw failure("invalid", "the ssh driver needs a host: specify --generic-ip-address ADDRESS");
  }
  const key = flags.text("generic-ssh-key");
  const user = flags.text("generic-ssh-user") ?? "root";
  if (!/^[a-z_][a-z0-9_-]*$/i.test(user)) throw failure("invalid", `invalid SSH user ${user}`);
  return {
    user,
    sshPort: parsePortFlag(flags, "generic-ssh-port", 22),
    apiPort: parsePortFlag(flags, "generic-engine-port", 2376),
    keyFile: key === null ? null : resolve(key.replace(/^~(?=\/)/, homedir())),
  };
}

function parsePortFlag(flags: Flags, name: string, defaultPort: number): number {
  const port = flags.number(name) ?? defaultPort;
  if (port < 1 || port > 65535)
    throw failure("invalid", `--${name} ${port}: the port must be between 1 and 65535`);
  return port;
}
