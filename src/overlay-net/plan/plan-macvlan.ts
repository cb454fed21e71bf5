/**
 * Validates the options of macvlan networks, with Docker's error messages (moby
 * daemon/libnetwork/drivers/macvlan).
 */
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
  const requested = options[modeOption] || "bridge";
  const mode = modes.find((candidate) => candidate === requested);
  if (mode === undefined) {
    return failure(
      "invalid",
      `requested macvlan mode '${requested}' is not valid, 'bridge' mode is the macvlan driver default`,
    );
  }
  const parent = options[parentOption] || null;
  if (parent === "lo") {
    return failure("invalid", "loopback interface is not a valid macvlan parent link");
  }
  return { parent, mode };
}

/**
 * Returns an error if a new network cannot use its parent interface, or null. `interfaces` lists
 * the names of the host's interfaces.
 */
export function parentProblem(
  { mode, parent }: NativeMacvlan,
  existingNetworks: readonly LocalNetwork[],
  interfaces: readonly string[],
): ShoalError | null {
  if (parent === null) return null;
  const sameParentNetwork = existingNetworks.find(({ macvlan }) => macvlan?.parent === parent);
  if (sameParentNetwork !== undefined && mode === "passthru") {
    return failure(
      "forbidden",
      `cannot use mode passthru, macvlan network ${sameParentNetwork.name} is already using parent interface ${parent}`,
    );
  }
  if (sameParentNetwork?.macvlan?.mode === "passthru") {
    return failure(
      "forbidden",
      `macvlan network ${sameParentNetwork.name} is already using parent interface ${parent} in mode passthru`,
    );
  }
  return interfaces.includes(parent) ? null : vlanProblem(parent, interfaces);
}

/**
 * Validates the name of a VLAN subinterface such as `eth0.50`, which is created on `eth0` when a
 * container first needs it.
 */
function vlanProblem(name: string, interfaces: readonly string[]): ShoalError | null {
  const [baseInterface = "", id = "", ...extraParts] = name.split(".");
  if (id === "" || extraParts.length > 0) {
    return failure(
      "invalid",
      `invalid subinterface vlan name ${name}, example formatting is eth0.10: this host has no interface ${name}`,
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
  return interfaces.includes(baseInterface)
    ? null
    : failure("invalid", `-o parent interface was not found on the host: ${baseInterface}`);
}
