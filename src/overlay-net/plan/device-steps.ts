/** The operations that create or change the bridge and the VXLAN device of a sandbox. */
import type { NativeSandbox, NetworkOp } from "../../wire/native.ts";
import type { DesiredSandbox } from "./plan.ts";

export interface DeviceSteps {
  readonly ops: readonly NetworkOp[];
  /** The state of the sandbox that survives the operations, or null if it is created. */
  readonly remainingState: NativeSandbox | null;
  readonly isNewVxlan: boolean;
}

/**
 * Returns the operations for a sandbox's devices. Recreating a sandbox disconnects its containers,
 * so an overlay network's MTU and source address are changed in place.
 */
export function deviceSteps(desired: DesiredSandbox, actual: NativeSandbox | null): DeviceSteps {
  if (actual === null || !isSameNetwork(actual, desired)) return recreate(desired, actual);
  const { sandbox, vxlan } = desired;
  if (vxlan === null) return { ops: [], remainingState: actual, isNewVxlan: false };
  const ops: NetworkOp[] = [];
  const oldMtu = actual.vxlan?.mtu ?? actual.bridge?.mtu ?? vxlan.mtu;
  // The core replaces the device. The new device gets the old MTU, so that an incomplete `mtu-set`
  // is still detected.
  const isNewVxlan = actual.vxlan?.local !== vxlan.local;
  if (isNewVxlan) ops.push({ op: "vxlan-add", sandbox, ...vxlan, mtu: oldMtu });
  if (oldMtu !== vxlan.mtu || actual.bridge?.mtu !== vxlan.mtu) {
    const ports = desired.ports.map(({ port, containerId }) => ({ port, containerId }));
    ops.push({ op: "mtu-set", sandbox, mtu: vxlan.mtu, ports });
  }
  // A replaced device loses its entries. A device that is reported as absent either has no entries
  // or is only down.
  const isReplaced = isNewVxlan && actual.vxlan !== null;
  return {
    ops,
    remainingState: isReplaced ? { ...actual, fdb: [], neighbours: [] } : actual,
    isNewVxlan,
  };
}

function isSameNetwork({ bridge, vxlan }: NativeSandbox, desired: DesiredSandbox): boolean {
  if (bridge?.address !== desired.bridge?.address) return false;
  if (desired.vxlan === null) return vxlan === null && bridge?.mtu === desired.bridge?.mtu;
  return vxlan === null || (vxlan.vni === desired.vxlan.vni && vxlan.port === desired.vxlan.port);
}

function recreate(
  { sandbox, bridge, vxlan }: DesiredSandbox,
  actual: NativeSandbox | null,
): DeviceSteps {
  const isRemoved = actual !== null && actual.bridge !== null;
  const ops: NetworkOp[] = isRemoved ? [{ op: "sandbox-remove", sandbox }] : [];
  ops.push({ op: "sandbox-add", sandbox });
  if (bridge !== null) ops.push({ op: "bridge-add", sandbox, ...bridge });
  if (vxlan !== null) ops.push({ op: "vxlan-add", sandbox, ...vxlan });
  return { ops, remainingState: isRemoved ? null : actual, isNewVxlan: vxlan !== null };
}
