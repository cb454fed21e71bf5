/** The network that this node has for itself: docker's `bridge`, with a subnet that nothing else here uses. */
import { createHash } from "node:crypto";
import { join } from "node:path";
import { readChecked, writeChecked } from "../io/files/checked-json.ts";
import { failure } from "../lib/errors.ts";
import { formatCidr, formatIpv4, overlaps, parseCidr } from "../lib/ipv4.ts";
import type { Log } from "../lib/log.ts";
import { defaultGateway, firstFreeSubnet } from "../overlay-net/addresses.ts";
import type { LocalNetwork } from "../overlay-net/local-network.ts";
import { localUplinkName } from "../overlay-net/plan.ts";
import type { MachineNetworks } from "../overlay-net/plan-local.ts";
import type { AddressPool } from "./config.ts";

/** Tried in this order, as docker does; `--default-address-pool` takes their place. */
export const defaultPools: readonly AddressPool[] = [
  ...Array.from({ length: 15 }, (_, at) => ({ base: `172.${17 + at}.0.0/16`, size: 16 })),
  { base: "192.168.0.0/16", size: 20 },
];

const defaultMtu = 1500;

/** Id of a network that exists on this node alone. */
export function localNetworkId(engineId: string, name: string): string {
  return createHash("sha256").update(`${engineId}/${name}`).digest("hex");
}

export interface BridgeOptions {
  readonly dataRoot: string;
  readonly engineId: string;
  readonly machine: MachineNetworks;
  readonly bootId: string;
  /** Subnets of the user-defined networks of this node. */
  readonly otherSubnets: readonly string[];
  readonly pools: readonly AddressPool[];
  readonly log: Log;
}

/**
 * Opens the default bridge network. Its subnet never changes while containers are connected. Otherwise it changes when the host has
 * got a route into it or, as with dockerd, at the first start after a reboot when the address pools no longer contain it.
 */
export async function openLocalNetwork(options: BridgeOptions): Promise<LocalNetwork> {
  const { bootId, dataRoot, engineId, log, machine, otherSubnets, pools } = options;
  const path = join(dataRoot, "local-network.json");
  const saved = (await readChecked(path)) as { subnet?: unknown; bootId?: unknown } | null;
  const known = typeof saved?.subnet === "string" ? saved.subnet : null;
  const isInUse = machine.interfaces.includes(localUplinkName({ number: 0 }));
  const stays =
    known !== null &&
    (isInUse || (saved?.bootId === bootId && !overlapsAny(known, machine.routes)));
  const subnet = stays ? known : chooseSubnet(known, [...machine.routes, ...otherSubnets], pools);
  if (
    stays &&
    !overlapsAny(
      subnet,
      pools.map(({ base }) => base),
    )
  ) {
    log.warn(
      { subnet },
      "the default bridge network keeps its subnet, which is outside the address pools, until the host reboots",
    );
  }
  if (subnet !== known || saved?.bootId !== bootId) await writeChecked(path, { subnet, bootId });
  const block = parseCidr(subnet)?.block;
  if (block === undefined) throw failure("internal", `reading ${path}: "${subnet}" is no subnet`);
  return {
    id: localNetworkId(engineId, "bridge"),
    name: "bridge",
    number: 0,
    subnet: formatCidr(block),
    gateway: formatIpv4(defaultGateway(block)),
    ...{ addressRange: null, reservedAddresses: [], isStatic: false, portAddress: null },
    ...{ mtu: defaultMtu, internal: false, isolated: false },
  };
}

function overlapsAny(subnet: string, others: readonly string[]): boolean {
  const block = parseCidr(subnet)?.block;
  const blocks = others.flatMap((other) => parseCidr(other)?.block ?? []);
  return block !== undefined && blocks.some((other) => overlaps(other, block));
}

/** The subnet of before if it is still free and of these pools, else the first free one. Throws when there is none. */
export function chooseSubnet(
  known: string | null,
  routes: readonly string[],
  pools: readonly AddressPool[] = defaultPools,
): string {
  const used = routes.flatMap((route) => parseCidr(route)?.block ?? []);
  const before = known === null ? null : (parseCidr(known)?.block ?? null);
  const candidates = pools.flatMap(({ base, size }) => {
    const pool = parseCidr(base)?.block;
    return pool === undefined ? [] : [{ pool, size }];
  });
  const stays =
    before !== null &&
    !used.some((other) => overlaps(other, before)) &&
    candidates.some(({ pool, size }) => before.prefixLength === size && overlaps(pool, before));
  if (stays) return formatCidr(before);
  for (const { pool, size } of candidates) {
    const free = firstFreeSubnet([pool], size, used);
    if (free !== null) return formatCidr(free);
  }
  throw failure(
    "failed-precondition",
    `no subnet is left for the network "bridge": this machine has routes into each of ${pools[0]?.base} to ${pools.at(-1)?.base}; take one away, or name another pool with --default-address-pool`,
  );
}
