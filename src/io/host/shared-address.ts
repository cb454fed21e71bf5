/** Lists the host's IPv4 addresses, and recognizes the swarm's shared HTTP address among them. */
import { failure } from "../../lib/errors.ts";
import { execute, toolEnvironment } from "../programs/execute.ts";

const ipTimeoutMs = 2_000;
/**
 * This metric ("shoa" in ASCII) marks the address that Shoal has added. A label cannot, because it
 * must start with the name of the interface, which may leave no room.
 */
export const sharedAddressMetric = 0x73686f61;

export interface HostAddress {
  readonly device: string;
  readonly ip: string;
  readonly prefixLength: number;
  /** True if Shoal has added it. */
  readonly isShared: boolean;
  /** False if the interface is down, or has no neighbors that ARP could reach. */
  readonly usesArp: boolean;
}

interface LinkJson {
  readonly ifname: string;
  readonly flags?: readonly string[];
  readonly addr_info?: readonly { local: string; prefixlen: number; metric?: number }[];
}

export async function listHostAddresses(): Promise<readonly HostAddress[]> {
  const links = JSON.parse((await runIp("-j", "-4", "address", "show")) || "[]") as LinkJson[];
  return links.flatMap(({ ifname: device, flags = [], addr_info: addresses = [] }) =>
    addresses.map(({ local: ip, prefixlen: prefixLength, metric }) => ({
      device,
      ip,
      prefixLength,
      isShared: prefixLength === 32 && metric === sharedAddressMetric,
      usesArp: flags.includes("UP") && flags.includes("BROADCAST") && !flags.includes("NOARP"),
    })),
  );
}

export async function runIp(...args: readonly string[]): Promise<string> {
  const options = { timeoutMs: ipTimeoutMs, env: toolEnvironment() };
  const { problem, stdout } = await execute("ip", args, options);
  if (problem !== null) throw failure("unavailable", `\`ip ${args.join(" ")}\` failed: ${problem}`);
  return stdout;
}
