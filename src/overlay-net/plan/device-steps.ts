/** The operations that create or change the bridge and the VXLAN device of a sandbox. */
import type { NativeSandbox, NetworkOp } from "../../wire/native.ts";
import type { WantedSandbox } from "./plan.ts";

export interface DeviceSteps {
  readonly ops: readonly NetworkOp[];
  /** The state of the sandbox that survives the operations, or null if it is created. */
  readonly kept: NativeSandbox | null;
  readonly isNewVxlan: boolean;
}

/**
 * Returns the operations for a sandbox's devices. Recreating a sandbox disconnects its containers,
 * so an overlay network's MTU and source address are changed in place.
 */
export function deviceSteps(want: WantedSandbox, have: NativeSandbox | null): DeviceSteps {
  if (have === null || !isSameNetwork(have, want)) return recreate(want, have);
  const { sandbox, vxlan } = want;
  if (vxlan === null) return { ops: [], kept: have, isNewVxlan: false };
  const ops: NetworkOp[] = [];
  const oldMtu = have.vxlan?.mtu ?? have.bridge?.mtu ?? vxlan.mtu;
  // The core replaces the device. The new device gets the old MTU, so that an incomplete `mtu-set`
  // is still detected.
  const isNewVxlan = have.vxlan?.local !== vxlan.local;
  if (isNewVxlan) ops.push({ op: "vxlan-add", sandbox, ...vxlan, mtu: oldMtu });
  if (oldMtu !== vxlan.mtu || have.bridge?.mtu !== vxlan.mtu) {
    const ports = want.ports.map(({ port, containerId }) => ({ port, containerId }));
    ops.push({ op: "mtu-set", sandbox, mtu: vxlan.mtu, ports });
  }
  // A replaced device loses its entries. A device that is reported as absent either has no entries
  // or is only down.
  const isReplaced = isNewVxlan && have.vxlan !== null;
  return { ops, kept: isReplaced ? { ...have, fdb: [], neighbours: [] } : have, isNewVxlan };
}

function isSameNetwork({ bridge, vxlan }: NativeSandbox, want: WantedSandbox): boolean {
  if (bridge?.address !== want.bridge?.address) return false;
  if (want.vxlan === null) return vxlan === null && bridge?.mtu === want.bridge?.mtu;
  return vxlan === null || (vxlan.vni === want.vxlan.vni && vxlan.port === want.vxlan.port);
}

function recreate(
  { sandbox, bridge, vxlan }: WantedSandbox,
  have: NativeSandbox | null,
): DeviceSteps {
  const isRemoved = have !== null && have.bridge !== null;
  const ops: NetworkOp[] = isRemoved ? [{ op: "sandbox-remove", sandbox }] : [];
  ops.push({ op: "sandbox-add", sandbox });
  if (bridge !== null) ops.push({ op: "bridge-add", sandbox, ...bridge });
  if (vxlan !== null) ops.push({ op: "vxlan-add", sandbox, ...vxlan });
  return { ops, kept: isRemoved ? null : have, isNewVxlan: vxlan !== null };
}
