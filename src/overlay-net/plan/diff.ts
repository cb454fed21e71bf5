/**
 * Computes the operations that take the kernel's networks and ports to the desired state, in an
 * order that never misroutes traffic.
 */
import { portKey } from "../../model/port.ts";
import type {
  NativeEncryption,
  NativeHostBridge,
  NativePort,
  NativeSandbox,
  NativeTarget,
  NetworkOp,
} from "../../wire/native.ts";
import type { DesiredPort } from "./desired-port.ts";
import { deviceSteps } from "./device-steps.ts";
import { encryptionSteps, toKernelEncryption } from "./encryption.ts";
import type { DesiredHostBridge } from "./host-bridges.ts";
import { type DesiredSandbox, type NetworkState, sandboxPrefix } from "./plan.ts";
import { publishedPort } from "./published-ports.ts";

/** The kernel's network state, as returned by `network-dump`. */
export interface KernelState {
  readonly sandboxes: readonly NativeSandbox[];
  readonly bridges: readonly NativeHostBridge[];
  readonly ports: readonly NativePort[];
  /** The encryption state. Absent if nothing is encrypted. */
  readonly encryption?: NativeEncryption | undefined;
}

/**
 * Returns the operations that turn `actual` into `desired`. Sandboxes that do not belong to Shoal
 * are left alone. `lastApplied` is the last applied state. It records the previous default routes,
 * which the kernel's state does not include.
 *
 * New paths are added first, then the entries that route to them. Unused paths are removed last.
 * Ports are closed before their interfaces are removed, because the kernel would keep sending a
 * connection that arrives in between to the removed address.
 */
export function diffNetworks(
  actual: KernelState,
  desired: NetworkState,
  lastApplied: NetworkState | null = null,
): readonly NetworkOp[] {
  const encryption = encryptionSteps(actual.encryption, desired.encryption);
  const earlyOps: NetworkOp[] = [
    ...encryption.first,
    ...closingSteps(actual.ports, desired.published),
  ];
  const lateOps: NetworkOp[] = [];
  const existing = new Map(actual.sandboxes.map((item) => [item.sandbox, item]));
  for (const { sandbox } of actual.sandboxes) {
    if (sandbox.startsWith(sandboxPrefix) && !desired.sandboxes.has(sandbox)) {
      earlyOps.push({ op: "sandbox-remove", sandbox });
    }
  }
  earlyOps.push(...bridgeSteps(actual.bridges, desired.bridges, lastApplied));
  for (const desiredSandbox of desired.sandboxes.values()) {
    const current = existing.get(desiredSandbox.sandbox) ?? null;
    const { sandbox } = desiredSandbox;
    const { ops, remainingState, isNewVxlan } = deviceSteps(desiredSandbox, current);
    earlyOps.push(...ops);
    const uplink = uplinkSteps(desiredSandbox, remainingState);
    earlyOps.push(...uplink);
    const hasNewDevice = isNewVxlan || uplink.length > 0;
    if (
      desiredSandbox.ipv6 !== undefined &&
      (hasNewDevice || remainingState?.ipv6 !== desiredSandbox.ipv6)
    ) {
      earlyOps.push({ op: "ipv6-add", sandbox, address: desiredSandbox.ipv6 });
    }
    const paths = pathSteps(desiredSandbox, remainingState);
    const ports = lastApplied === null ? null : (lastApplied.sandboxes.get(sandbox)?.ports ?? []);
    earlyOps.push(...paths.first, ...endpointSteps(desiredSandbox, remainingState, ports));
    earlyOps.push(...serviceSteps(desiredSandbox, remainingState));
    lateOps.push(...paths.last);
  }
  // Removing a sandbox or an uplink breaks the ports that route through it, even if it is recreated
  // immediately.
  const mustRewritePorts = earlyOps.some(
    ({ op }) => op === "sandbox-remove" || op === "uplink-remove",
  );
  return [
    ...earlyOps,
    ...publicationSteps(actual.ports, desired.published, mustRewritePorts),
    ...lateOps,
    ...encryption.last,
  ];
}

/** Returns the state that the kernel reports after `desired` has been applied. */
export function toKernelState(desired: NetworkState): KernelState {
  return {
    sandboxes: [...desired.sandboxes.values()].map((item) => ({
      sandbox: item.sandbox,
      bridge: item.bridge && { address: item.bridge.address, mtu: item.bridge.mtu },
      vxlan: item.vxlan && toVxlanDevice(item.vxlan),
      ports: item.ports.map((port) => port.port),
      fdb: [...item.fdb].map(([mac, remote]) => ({ mac, remote })),
      neighbours: [...item.neighbours].map(([address, mac]) => ({ address, mac })),
      uplink: item.uplink,
      services: [...item.services].map(([address, backends]) => ({ address, backends })),
      ...(item.ipv6 !== undefined && { ipv6: item.ipv6 }),
    })),
    bridges: [...desired.bridges.values()].map(({ device, external, ports, settings }) => ({
      device,
      ...(external && { external }),
      settings,
      ports: ports.map(({ port }) => port),
    })),
    ports: [...desired.published.values()].map(
      ({ sandbox: _sandbox, userId: _userId, direct: _direct, ...port }) => port,
    ),
    encryption: toKernelEncryption(desired.encryption),
  };
}

function toVxlanDevice({
  encrypted: _,
  ...device
}: NonNullable<DesiredSandbox["vxlan"]>): NativeSandbox["vxlan"] {
  return device;
}

function uplinkSteps(
  { sandbox, uplink: desired }: DesiredSandbox,
  actual: NativeSandbox | null,
): readonly NetworkOp[] {
  const current = actual?.uplink ?? null;
  if (
    current?.device === desired?.device &&
    current?.address === desired?.address &&
    current?.subnet === desired?.subnet &&
    current?.masquerade === desired?.masquerade &&
    current?.routed === desired?.routed &&
    current?.bridge === desired?.bridge
  ) {
    return [];
  }
  return [
    ...(current === null
      ? []
      : [{ op: "uplink-remove", sandbox, device: current.device } as const]),
    ...(desired === null ? [] : [{ op: "uplink-add", sandbox, ...desired } as const]),
  ];
}

/**
 * Returns the operations for host bridges. Bridges are changed in place, so their containers keep
 * their interfaces.
 */
function bridgeSteps(
  actual: readonly NativeHostBridge[],
  desired: NetworkState["bridges"],
  lastApplied: NetworkState | null,
): readonly NetworkOp[] {
  const isKept = ({ device, external }: NativeHostBridge) =>
    desired.has(device) && desired.get(device)?.external === external;
  const existing = new Map(actual.filter(isKept).map((bridge) => [bridge.device, bridge]));
  const ops: NetworkOp[] = actual
    .filter((bridge) => !isKept(bridge))
    .map(({ device }) => ({ op: "host-bridge-remove", device }));
  for (const desiredBridge of desired.values()) {
    const { device, external, localRoute, ports, settings } = desiredBridge;
    const current = existing.get(device);
    const isIntact = hasSettings(current, desiredBridge);
    if (!isIntact) {
      ops.push({
        op: "host-bridge-add",
        device,
        ...settings,
        ...(localRoute && { localRoute }),
        ...(external && { external }),
      });
    }
    const previous = lastApplied === null ? null : (lastApplied.bridges.get(device)?.ports ?? []);
    const { added: missing, removed } = portChanges(ports, current?.ports, previous, false);
    // On an external bridge, the filter rules belong to the ports.
    const added = external && !isIntact ? ports : missing;
    for (const port of removed) ops.push({ op: "host-endpoint-remove", bridge: device, port });
    for (const port of added) ops.push({ op: "host-endpoint-add", bridge: device, ...port });
  }
  return ops;
}

function hasSettings(
  actual: NativeHostBridge | undefined,
  { settings }: DesiredHostBridge,
): boolean {
  const keys = ["address", "ipv6", "mtu", "mode", "isolated", "inhibitIpv4"] as const;
  return keys.every((key) => actual?.settings?.[key] === settings[key]);
}

function endpointSteps(
  { ports, sandbox, uplink }: DesiredSandbox,
  actual: NativeSandbox | null,
  lastApplied: readonly DesiredPort[] | null,
): readonly NetworkOp[] {
  // A task's default route moves to the ingress network if its service preserves client addresses.
  // That setting may have changed while the daemon was stopped.
  const { added, removed } = portChanges(
    ports,
    actual?.ports,
    lastApplied,
    uplink?.masquerade === true,
  );
  return [
    ...removed.map((port) => ({ op: "endpoint-remove", sandbox, port }) as const),
    ...added.map((port) => ({ op: "endpoint-add", sandbox, ...port }) as const),
  ];
}

/**
 * Returns the ports to remove and those to add. An existing port is added again if a default route
 * has moved to it since `lastApplied`. If `lastApplied` is null, `assumeMoved` determines whether
 * such a move is assumed.
 */
function portChanges(
  desired: readonly DesiredPort[],
  actual: readonly string[] | undefined,
  lastApplied: readonly DesiredPort[] | null,
  assumeMoved: boolean,
): { readonly added: readonly DesiredPort[]; readonly removed: readonly string[] } {
  const routeKey = ({ gateway, ipv6 }: DesiredPort) => `${gateway} ${ipv6?.gateway}`;
  const routes = new Map(lastApplied?.map((port) => [port.port, routeKey(port)]));
  const isRerouted = (port: DesiredPort) =>
    (port.gateway !== null || (port.ipv6?.gateway ?? null) !== null) &&
    (lastApplied === null
      ? assumeMoved
      : routes.has(port.port) && routes.get(port.port) !== routeKey(port));
  const current = new Set(actual);
  const desiredPorts = new Set(desired.map(({ port }) => port));
  return {
    added: desired.filter((port) => !current.has(port.port) || isRerouted(port)),
    removed: [...current].filter((port) => !desiredPorts.has(port)),
  };
}

/** Returns the operations for the FDB and neighbor entries that locate remote endpoints. */
function pathSteps(
  desired: DesiredSandbox,
  actual: NativeSandbox | null,
): { readonly first: readonly NetworkOp[]; readonly last: readonly NetworkOp[] } {
  const { sandbox } = desired;
  const earlyOps: NetworkOp[] = [];
  const lateOps: NetworkOp[] = [];
  const fdb = new Map<string, string>();
  for (const { mac, remote } of actual?.fdb ?? []) {
    const desiredEntry = desired.fdb.get(mac);
    if (desiredEntry === remote) fdb.set(mac, remote);
    // A stale entry for a MAC address must be removed before the new one is added, or the removal
    // would delete the new entry too.
    else
      (desiredEntry === undefined ? lateOps : earlyOps).push({
        op: "fdb-remove",
        sandbox,
        mac,
        remote,
      });
  }
  const neighbours = new Map<string, string>();
  for (const { address, mac } of actual?.neighbours ?? []) {
    if (desired.neighbours.has(address)) neighbours.set(address, mac);
    else lateOps.push({ op: "neighbour-remove", sandbox, address });
  }
  for (const [mac, remote] of desired.fdb) {
    if (fdb.get(mac) !== remote) earlyOps.push({ op: "fdb-put", sandbox, mac, remote });
  }
  for (const [address, mac] of desired.neighbours) {
    if (neighbours.get(address) !== mac) {
      earlyOps.push({ op: "neighbour-put", sandbox, address, mac });
    }
  }
  return { first: earlyOps, last: lateOps };
}

function serviceSteps(desired: DesiredSandbox, actual: NativeSandbox | null): readonly NetworkOp[] {
  const { sandbox } = desired;
  const ops: NetworkOp[] = [];
  const current = new Map((actual?.services ?? []).map((item) => [item.address, item.backends]));
  for (const address of current.keys()) {
    if (!desired.services.has(address)) ops.push({ op: "service-remove", sandbox, address });
  }
  for (const [address, backends] of desired.services) {
    const existing = current.get(address);
    if (existing === undefined || !haveSameItems(existing, backends)) {
      ops.push({ op: "service-put", sandbox, address, backends });
    }
  }
  return ops;
}

function closingSteps(
  actual: readonly NativePort[],
  desired: NetworkState["published"],
): readonly NetworkOp[] {
  const isKept = (item: NativePort) => {
    const port = desired.get(portKey(publishedPort(item)));
    // A port is closed before it moves between the proxy and the kernel.
    return port !== undefined && port.implied === item.implied;
  };
  return actual
    .filter((item) => !isKept(item))
    .map(({ targets: _targets, keepsClient: _keepsClient, ...port }) => ({
      op: "port-remove",
      ...port,
    }));
}

function publicationSteps(
  actual: readonly NativePort[],
  desired: NetworkState["published"],
  mustRewritePorts: boolean,
): readonly NetworkOp[] {
  const ops: NetworkOp[] = [];
  const current = new Map(actual.map((item) => [portKey(publishedPort(item)), item] as const));
  for (const [key, { userId: _, ...port }] of desired) {
    if (mustRewritePorts || !hasSameTargets(current.get(key), port))
      ops.push({ op: "port-put", ...port });
  }
  return ops;
}

function hasSameTargets(actual: NativePort | undefined, desired: NativePort): boolean {
  if (
    actual === undefined ||
    actual.implied !== desired.implied ||
    !haveSameItems(actual.targets.map(formatTarget), desired.targets.map(formatTarget))
  ) {
    return false;
  }
  // Without targets the kernel has no rule that shows the `keepsClient` setting.
  return desired.targets.length === 0 || actual.keepsClient === desired.keepsClient;
}

function formatTarget({ address, port }: NativeTarget): string {
  return `${address}:${port}`;
}

/** Returns true if both lists have the same items in any order. */
function haveSameItems(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.toSorted().join() === b.toSorted().join();
}
