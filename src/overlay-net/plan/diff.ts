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
import { deviceSteps } from "./device-steps.ts";
import { encryptionSteps, toKernelEncryption } from "./encryption.ts";
import type { WantedHostBridge } from "./host-bridges.ts";
import { type NetworkState, sandboxPrefix, type WantedSandbox } from "./plan.ts";
import { publishedPort } from "./published-ports.ts";
import type { WantedPort } from "./wanted-port.ts";

/** The kernel's network state, as returned by `network-dump`. */
export interface KernelState {
  readonly sandboxes: readonly NativeSandbox[];
  readonly bridges: readonly NativeHostBridge[];
  readonly ports: readonly NativePort[];
  /** The encryption state. Absent if nothing is encrypted. */
  readonly encryption?: NativeEncryption | undefined;
}

/**
 * Returns the operations that turn `have` into `want`. Sandboxes that do not belong to Shoal are
 * left alone. `before` is the last applied state. It records the previous default routes, which the
 * kernel's state does not include.
 *
 * New paths are added first, then the entries that route to them. Unused paths are removed last.
 */
export function diffNetworks(
  have: KernelState,
  want: NetworkState,
  before: NetworkState | null = null,
): readonly NetworkOp[] {
  const encryption = encryptionSteps(have.encryption, want.encryption);
  const first: NetworkOp[] = [...encryption.first];
  const last: NetworkOp[] = [];
  const existing = new Map(have.sandboxes.map((item) => [item.sandbox, item]));
  for (const { sandbox } of have.sandboxes) {
    if (sandbox.startsWith(sandboxPrefix) && !want.sandboxes.has(sandbox)) {
      first.push({ op: "sandbox-remove", sandbox });
    }
  }
  first.push(...bridgeSteps(have.bridges, want.bridges, before));
  for (const wanted of want.sandboxes.values()) {
    const current = existing.get(wanted.sandbox) ?? null;
    const { sandbox } = wanted;
    const { ops, kept, isNewVxlan } = deviceSteps(wanted, current);
    first.push(...ops);
    const uplink = uplinkSteps(wanted, kept);
    first.push(...uplink);
    const hasNewDevice = isNewVxlan || uplink.length > 0;
    if (wanted.ipv6 !== undefined && (hasNewDevice || kept?.ipv6 !== wanted.ipv6)) {
      first.push({ op: "ipv6-add", sandbox, address: wanted.ipv6 });
    }
    const paths = pathSteps(wanted, kept);
    const ports = before === null ? null : (before.sandboxes.get(sandbox)?.ports ?? []);
    first.push(...paths.first, ...endpointSteps(wanted, kept, ports));
    first.push(...serviceSteps(wanted, kept));
    last.push(...paths.last);
  }
  // Removing a sandbox or an uplink breaks the ports that route through it, even if it is recreated
  // immediately.
  const mustRewritePorts = first.some(
    ({ op }) => op === "sandbox-remove" || op === "uplink-remove",
  );
  return [
    ...first,
    ...publicationSteps(have.ports, want.published, mustRewritePorts),
    ...last,
    ...encryption.last,
  ];
}

/** Returns the state that the kernel reports after `want` has been applied. */
export function toKernelState(want: NetworkState): KernelState {
  return {
    sandboxes: [...want.sandboxes.values()].map((item) => ({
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
    bridges: [...want.bridges.values()].map(({ device, ports, settings }) => ({
      device,
      settings,
      ports: ports.map(({ port }) => port),
    })),
    ports: [...want.published.values()].map(
      ({ sandbox: _sandbox, userId: _userId, direct: _direct, ...port }) => port,
    ),
    encryption: toKernelEncryption(want.encryption),
  };
}

function toVxlanDevice({
  encrypted: _,
  ...device
}: NonNullable<WantedSandbox["vxlan"]>): NativeSandbox["vxlan"] {
  return device;
}

function uplinkSteps(
  { sandbox, uplink: want }: WantedSandbox,
  have: NativeSandbox | null,
): readonly NetworkOp[] {
  const current = have?.uplink ?? null;
  if (
    current?.device === want?.device &&
    current?.address === want?.address &&
    current?.subnet === want?.subnet &&
    current?.masquerade === want?.masquerade &&
    current?.routed === want?.routed &&
    current?.bridge === want?.bridge
  ) {
    return [];
  }
  return [
    ...(current === null
      ? []
      : [{ op: "uplink-remove", sandbox, device: current.device } as const]),
    ...(want === null ? [] : [{ op: "uplink-add", sandbox, ...want } as const]),
  ];
}

/**
 * Returns the operations for host bridges. Bridges are changed in place, so their containers keep
 * their interfaces.
 */
function bridgeSteps(
  have: readonly NativeHostBridge[],
  want: NetworkState["bridges"],
  before: NetworkState | null,
): readonly NetworkOp[] {
  const existing = new Map(have.map((bridge) => [bridge.device, bridge]));
  const ops: NetworkOp[] = have
    .filter(({ device }) => !want.has(device))
    .map(({ device }) => ({ op: "host-bridge-remove", device }));
  for (const wanted of want.values()) {
    const { device, localRoute, settings } = wanted;
    const current = existing.get(device);
    if (!hasSettings(current, wanted)) {
      ops.push({ op: "host-bridge-add", device, ...settings, ...(localRoute && { localRoute }) });
    }
    const previous = before === null ? null : (before.bridges.get(device)?.ports ?? []);
    const { added, removed } = portChanges(wanted.ports, current?.ports, previous, false);
    for (const port of removed) ops.push({ op: "host-endpoint-remove", bridge: device, port });
    for (const port of added) ops.push({ op: "host-endpoint-add", bridge: device, ...port });
  }
  return ops;
}

function hasSettings(have: NativeHostBridge | undefined, { settings }: WantedHostBridge): boolean {
  const keys = ["address", "ipv6", "mtu", "mode", "isolated"] as const;
  return keys.every((key) => have?.settings?.[key] === settings[key]);
}

function endpointSteps(
  { ports, sandbox, uplink }: WantedSandbox,
  have: NativeSandbox | null,
  before: readonly WantedPort[] | null,
): readonly NetworkOp[] {
  // A task's default route moves to the ingress network if its service preserves client addresses.
  // That setting may have changed while the daemon was stopped.
  const { added, removed } = portChanges(ports, have?.ports, before, uplink?.masquerade === true);
  return [
    ...removed.map((port) => ({ op: "endpoint-remove", sandbox, port }) as const),
    ...added.map((port) => ({ op: "endpoint-add", sandbox, ...port }) as const),
  ];
}

/**
 * Returns the ports to remove and those to add. An existing port is added again if a default route
 * has moved to it since `before`. If `before` is null, `assumeMoved` says whether to assume such a
 * move.
 */
function portChanges(
  want: readonly WantedPort[],
  have: readonly string[] | undefined,
  before: readonly WantedPort[] | null,
  assumeMoved: boolean,
): { readonly added: readonly WantedPort[]; readonly removed: readonly string[] } {
  const routeKey = ({ gateway, ipv6 }: WantedPort) => `${gateway} ${ipv6?.gateway}`;
  const routes = new Map(before?.map((port) => [port.port, routeKey(port)]));
  const isRerouted = (port: WantedPort) =>
    (port.gateway !== null || (port.ipv6?.gateway ?? null) !== null) &&
    (before === null
      ? assumeMoved
      : routes.has(port.port) && routes.get(port.port) !== routeKey(port));
  const current = new Set(have);
  const wanted = new Set(want.map(({ port }) => port));
  return {
    added: want.filter((port) => !current.has(port.port) || isRerouted(port)),
    removed: [...current].filter((port) => !wanted.has(port)),
  };
}

/** Returns the operations for the FDB and neighbor entries that locate remote endpoints. */
function pathSteps(
  want: WantedSandbox,
  have: NativeSandbox | null,
): { readonly first: readonly NetworkOp[]; readonly last: readonly NetworkOp[] } {
  const { sandbox } = want;
  const first: NetworkOp[] = [];
  const last: NetworkOp[] = [];
  const fdb = new Map<string, string>();
  for (const { mac, remote } of have?.fdb ?? []) {
    const wanted = want.fdb.get(mac);
    if (wanted === remote) fdb.set(mac, remote);
    // A stale entry for a MAC address must be removed before the new one is added, or the removal
    // would delete the new entry too.
    else (wanted === undefined ? last : first).push({ op: "fdb-remove", sandbox, mac, remote });
  }
  const neighbours = new Map<string, string>();
  for (const { address, mac } of have?.neighbours ?? []) {
    if (want.neighbours.has(address)) neighbours.set(address, mac);
    else last.push({ op: "neighbour-remove", sandbox, address });
  }
  for (const [mac, remote] of want.fdb) {
    if (fdb.get(mac) !== remote) first.push({ op: "fdb-put", sandbox, mac, remote });
  }
  for (const [address, mac] of want.neighbours) {
    if (neighbours.get(address) !== mac) {
      first.push({ op: "neighbour-put", sandbox, address, mac });
    }
  }
  return { first, last };
}

function serviceSteps(want: WantedSandbox, have: NativeSandbox | null): readonly NetworkOp[] {
  const { sandbox } = want;
  const ops: NetworkOp[] = [];
  const current = new Map((have?.services ?? []).map((item) => [item.address, item.backends]));
  for (const address of current.keys()) {
    if (!want.services.has(address)) ops.push({ op: "service-remove", sandbox, address });
  }
  for (const [address, backends] of want.services) {
    const existing = current.get(address);
    if (existing === undefined || !haveSameItems(existing, backends)) {
      ops.push({ op: "service-put", sandbox, address, backends });
    }
  }
  return ops;
}

function publicationSteps(
  have: readonly NativePort[],
  want: NetworkState["published"],
  mustRewritePorts: boolean,
): readonly NetworkOp[] {
  const ops: NetworkOp[] = [];
  const current = new Map(have.map((item) => [portKey(publishedPort(item)), item] as const));
  for (const [key, { targets: _targets, keepsClient: _keepsClient, ...port }] of current) {
    if (!want.has(key)) ops.push({ op: "port-remove", ...port });
  }
  for (const [key, { userId: _, ...port }] of want) {
    if (mustRewritePorts || !hasSameTargets(current.get(key), port))
      ops.push({ op: "port-put", ...port });
  }
  return ops;
}

function hasSameTargets(have: NativePort | undefined, want: NativePort): boolean {
  if (
    have === undefined ||
    !haveSameItems(have.targets.map(formatTarget), want.targets.map(formatTarget))
  ) {
    return false;
  }
  // Without targets the kernel has no rule that shows the `keepsClient` setting.
  return want.targets.length === 0 || have.keepsClient === want.keepsClient;
}

function formatTarget({ address, port }: NativeTarget): string {
  return `${address}:${port}`;
}

/** Returns true if both lists have the same items in any order. */
function haveSameItems(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.toSorted().join() === b.toSorted().join();
}
