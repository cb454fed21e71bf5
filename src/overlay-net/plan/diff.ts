/** The steps from the networks and ports the kernel has to those that are wanted: in an order that never leads to a wrong place. */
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
import { asKnown, encryptionSteps } from "./encryption.ts";
import type { WantedHostBridge } from "./host-bridges.ts";
import { type NetworkState, sandboxPrefix, type WantedSandbox } from "./plan.ts";
import { publishedPort } from "./published-ports.ts";
import type { WantedPort } from "./wanted-port.ts";

/** The kernel's state (the answer to `network-dump`). */
export interface KernelState {
  readonly sandboxes: readonly NativeSandbox[];
  readonly bridges: readonly NativeHostBridge[];
  readonly ports: readonly NativePort[];
  /** Absent: nothing is encrypted. */
  readonly encryption?: NativeEncryption | undefined;
}

/**
 * Operations that make `want` of `have`; none when they are the same. Sandboxes that are not ours are left alone.
 * `before` was in force last: it tells where default routes led, which the kernel's state does not.
 * New paths come first, then what leads to them, and the paths that nothing leads to any more go last.
 */
export function diffNetworks(
  have: KernelState,
  want: NetworkState,
  before: NetworkState | null = null,
): readonly NetworkOp[] {
  const encryption = encryptionSteps(have.encryption, want.encryption);
  const first: NetworkOp[] = [...encryption.first];
  const last: NetworkOp[] = [];
  const there = new Map(have.sandboxes.map((item) => [item.sandbox, item]));
  for (const { sandbox } of have.sandboxes) {
    if (sandbox.startsWith(sandboxPrefix) && !want.sandboxes.has(sandbox)) {
      first.push({ op: "sandbox-remove", sandbox });
    }
  }
  first.push(...bridgeSteps(have.bridges, want.bridges, before));
  for (const wanted of want.sandboxes.values()) {
    const known = there.get(wanted.sandbox) ?? null;
    const { sandbox } = wanted;
    const { ops, kept, isNewVxlan } = deviceSteps(wanted, known);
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
  // A port leads nowhere once the way into its sandbox has been taken away, also when there is another at once.
  const cut = first.some(({ op }) => op === "sandbox-remove" || op === "uplink-remove");
  return [
    ...first,
    ...publicationSteps(have.ports, want.published, cut),
    ...last,
    ...encryption.last,
  ];
}

/** The kernel's state once `want` is in force. */
export function asDumped(want: NetworkState): KernelState {
  return {
    sandboxes: [...want.sandboxes.values()].map((item) => ({
      sandbox: item.sandbox,
      bridge: item.bridge && { address: item.bridge.address, mtu: item.bridge.mtu },
      vxlan: item.vxlan && deviceOf(item.vxlan),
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
      ({ sandbox: _, userId: __, direct: ___, ...port }) => port,
    ),
    encryption: asKnown(want.encryption),
  };
}

function deviceOf({
  encrypted: _,
  ...device
}: NonNullable<WantedSandbox["vxlan"]>): NativeSandbox["vxlan"] {
  return device;
}

function uplinkSteps(
  { sandbox, uplink: want }: WantedSandbox,
  have: NativeSandbox | null,
): readonly NetworkOp[] {
  const known = have?.uplink ?? null;
  if (
    known?.device === want?.device &&
    known?.address === want?.address &&
    known?.subnet === want?.subnet &&
    known?.masquerade === want?.masquerade &&
    known?.routed === want?.routed &&
    known?.bridge === want?.bridge
  ) {
    return [];
  }
  return [
    ...(known === null ? [] : [{ op: "uplink-remove", sandbox, device: known.device } as const]),
    ...(want === null ? [] : [{ op: "uplink-add", sandbox, ...want } as const]),
  ];
}

/** Bridges are changed in place, so their containers keep their interfaces. */
function bridgeSteps(
  have: readonly NativeHostBridge[],
  want: NetworkState["bridges"],
  before: NetworkState | null,
): readonly NetworkOp[] {
  const there = new Map(have.map((bridge) => [bridge.device, bridge]));
  const ops: NetworkOp[] = have
    .filter(({ device }) => !want.has(device))
    .map(({ device }) => ({ op: "host-bridge-remove", device }));
  for (const wanted of want.values()) {
    const { device, localRoute, settings } = wanted;
    const known = there.get(device);
    if (!hasSettings(known, wanted)) {
      ops.push({ op: "host-bridge-add", device, ...settings, ...(localRoute && { localRoute }) });
    }
    const previous = before === null ? null : (before.bridges.get(device)?.ports ?? []);
    const { added, removed } = portChanges(wanted.ports, known?.ports, previous, false);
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
  // A task's default route moves to the ingress network when its service keeps client addresses, which may have changed while the daemon was stopped.
  const { added, removed } = portChanges(ports, have?.ports, before, uplink?.masquerade === true);
  return [
    ...removed.map((port) => ({ op: "endpoint-remove", sandbox, port }) as const),
    ...added.map((port) => ({ op: "endpoint-add", sandbox, ...port }) as const),
  ];
}

/**
 * Returns the ports to remove and those to add. An existing port is added again if a default route has moved to it since `before`.
 * Without `before`, `assumeMoved` decides.
 */
function portChanges(
  want: readonly WantedPort[],
  have: readonly string[] | undefined,
  before: readonly WantedPort[] | null,
  assumeMoved: boolean,
): { readonly added: readonly WantedPort[]; readonly removed: readonly string[] } {
  const routesOf = ({ gateway, ipv6 }: WantedPort) => `${gateway} ${ipv6?.gateway}`;
  const routes = new Map(before?.map((port) => [port.port, routesOf(port)]));
  const isRerouted = (port: WantedPort) =>
    (port.gateway !== null || (port.ipv6?.gateway ?? null) !== null) &&
    (before === null
      ? assumeMoved
      : routes.has(port.port) && routes.get(port.port) !== routesOf(port));
  const known = new Set(have);
  const wanted = new Set(want.map(({ port }) => port));
  return {
    added: want.filter((port) => !known.has(port.port) || isRerouted(port)),
    removed: [...known].filter((port) => !wanted.has(port)),
  };
}

/** Where remote endpoints are. */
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
    // A stale entry for a MAC must be gone before the new one, or it would take it along.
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
  const known = new Map((have?.services ?? []).map((item) => [item.address, item.backends]));
  for (const address of known.keys()) {
    if (!want.services.has(address)) ops.push({ op: "service-remove", sandbox, address });
  }
  for (const [address, backends] of want.services) {
    const there = known.get(address);
    if (there === undefined || !sameList(there, backends)) {
      ops.push({ op: "service-put", sandbox, address, backends });
    }
  }
  return ops;
}

function publicationSteps(
  have: readonly NativePort[],
  want: NetworkState["published"],
  cut: boolean,
): readonly NetworkOp[] {
  const ops: NetworkOp[] = [];
  const known = new Map(have.map((item) => [portKey(publishedPort(item)), item] as const));
  for (const [key, { targets: _, keepsClient: __, ...port }] of known) {
    if (!want.has(key)) ops.push({ op: "port-remove", ...port });
  }
  for (const [key, { userId: _, ...port }] of want) {
    if (cut || !leadsSameWay(known.get(key), port)) ops.push({ op: "port-put", ...port });
  }
  return ops;
}

function leadsSameWay(have: NativePort | undefined, want: NativePort): boolean {
  if (have === undefined || !sameList(have.targets.map(textOf), want.targets.map(textOf))) {
    return false;
  }
  // Without targets the kernel has no rule that could tell.
  return want.targets.length === 0 || have.keepsClient === want.keepsClient;
}

function textOf({ address, port }: NativeTarget): string {
  return `${address}:${port}`;
}

/** The same items, in whatever order. */
function sameList(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.toSorted().join() === b.toSorted().join();
}
