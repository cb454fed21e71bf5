/** Networks whose containers stand beside an interface of the machine: their options, in docker's words (moby daemon/libnetwork/drivers/macvlan). */
import { failure, type ShoalError } from "../../lib/errors.ts";
import type { LocalNetworkSpec } from "../../model/network.ts";
import type { NativeMacvlan } from "../../wire/native.ts";
import type { LocalNetwork } from "./local-network.ts";

const parentOption = "parent";
const modeOption = "macvlan_mode";
const modes: readonly NativeMacvlan["mode"][] = ["private", "vepa", "bridge", "passthru"];
const vlanIdMax = 4094;

export function readMacvlan({
  driverOptions: options,
}: LocalNetworkSpec): NativeMacvlan | ShoalError {
  const asked = options[modeOption] || "bridge";
  const mode = modes.find((one) => one === asked);
  if (mode === undefined) {
    return failure(
      "invalid",
      `requested macvlan mode '${asked}' is not valid, 'bridge' mode is the macvlan driver default`,
    );
  }
  const parent = options[parentOption] || null;
  if (parent === "lo") {
    return failure("invalid", "loopback interface is not a valid macvlan parent link");
  }
  return { parent, mode };
}

/** The reason why a new network cannot stand on its parent; null when it can. `interfaces`: names of those that the machine has. */
export function parentProblem(
  { mode, parent }: NativeMacvlan,
  others: readonly LocalNetwork[],
  interfaces: readonly string[],
): ShoalError | null {
  if (parent === null) return null;
  const other = others.find(({ macvlan }) => macvlan?.parent === parent);
  if (other !== undefined && mode === "passthru") {
    return failure(
      "forbidden",
      `cannot use mode passthru, macvlan network ${other.name} is already using parent interface ${parent}`,
    );
  }
  if (other?.macvlan?.mode === "passthru") {
    return failure(
      "forbidden",
      `macvlan network ${other.name} is already using parent interface ${parent} in mode passthru`,
    );
  }
  return interfaces.includes(parent) ? null : vlanProblem(parent, interfaces);
}

/** `eth0.50` is made on `eth0` once a container needs it. */
function vlanProblem(name: string, interfaces: readonly string[]): ShoalError | null {
  const [below = "", id = "", ...more] = name.split(".");
  if (id === "" || more.length > 0) {
    return failure(
      "invalid",
      `invalid subinterface vlan name ${name}, example formatting is eth0.10: this machine has no interface ${name}`,
    );
  }
  if (!/^\d+$/.test(id)) {
    return failure(
      "invalid",
      `unable to parse a valid vlan id from: ${id} (ex. eth0.10 for vlan 10)`,
    );
  }
  if (Number(id) < 1 || Number(id) > vlanIdMax) {
    return failure("invalid", `vlan id must be between 1-${vlanIdMax}, received: ${id}`);
  }
  return interfaces.includes(below)
    ? null
    : failure("invalid", `-o parent interface was not found on the host: ${below}`);
}
