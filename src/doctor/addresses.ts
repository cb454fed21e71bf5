/** Checks the host's routes and name servers against the subnets that Shoal allocates. */
import { type Cidr, formatCidr, overlaps, parseCidr } from "../lib/ipv4.ts";
import { defaultAddressPool } from "../model/defaults.ts";
import { firstFreeSubnet } from "../overlay-net/plan/addresses.ts";
import { uplinkPrefix } from "../overlay-net/plan/plan.ts";
import { awaitsImport } from "./docker-swarm.ts";
import type { Finding, HostFacts } from "./types.ts";

/** The ranges from which a replacement pool is proposed. They avoid the default pools of bridge networks. */
const spareRanges = ["10.192.0.0/10", "172.16.0.0/16", "198.18.0.0/15"];
/**
 * The size of a suggested pool. A cloud network is commonly a /16, although a host has a route only
 * to its own subnet within it.
 */
const sitePrefixLength = 16;

interface HostAddressRanges {
  /** The routes of Shoal's networks. */
  readonly own: readonly Cidr[];
  /** The other routes, without the default route. */
  readonly routes: readonly Cidr[];
  /** The name servers that are reachable only through the default route. */
  readonly servers: readonly Cidr[];
}

const parseBlocks = (texts: readonly string[]) =>
  texts.flatMap((text) => parseCidr(text)?.block ?? []);
const overlapping = (blocks: readonly Cidr[], others: readonly Cidr[]) =>
  blocks.filter((block) => others.some((other) => overlaps(block, other)));
const formatBlocks = (blocks: readonly Cidr[]) =>
  blocks.map((block) => formatCidr(block).replace("/32", "")).join(", ");

export function addressFindings(
  facts: Pick<HostFacts, "inSwarm" | "inDockerSwarm" | "network" | "settings">,
): readonly Finding[] {
  const { namedDevices, nameServers } = facts.network;
  const routeDestinations = (belongsToShoal: boolean) =>
    parseBlocks(
      facts.network.routes
        .filter(
          ({ device }) =>
            belongsToShoal === (device.startsWith(uplinkPrefix) || namedDevices.includes(device)),
        )
        .map(({ destination }) => destination),
    ).filter(({ prefixLength }) => prefixLength > 0);
  const routes = routeDestinations(false);
  const servers = parseBlocks(nameServers.map((address) => `${address}/32`)).filter(
    (server) => overlapping([server], routes).length === 0,
  );
  const blocks = { own: routeDestinations(true), routes, servers };
  return [
    nameServerFinding(blocks),
    // The pool is chosen when the swarm is created, and an import keeps Docker's.
    ...(facts.inSwarm || awaitsImport(facts) ? [] : [swarmPoolFinding(blocks)]),
    bridgePoolFinding(blocks, facts.settings.bridgePools),
  ];
}

function suggestPool({ own, routes, servers }: HostAddressRanges): string {
  const taken = [...own, ...routes, ...servers];
  const free = firstFreeSubnet(parseBlocks(spareRanges), sitePrefixLength, taken);
  return free === null ? "UNUSED_RANGE" : formatCidr(free);
}

function nameServerFinding(blocks: HostAddressRanges): Finding {
  const check = "name servers";
  const shadowedServers = overlapping(blocks.servers, blocks.own);
  if (shadowedServers.length === 0) {
    return { check, status: "ok", message: "No Shoal network on this host hides a name server." };
  }
  return {
    check,
    status: "failed",
    message: `The host routes ${formatBlocks(shadowedServers)} into Shoal's network ${formatBlocks(overlapping(blocks.own, shadowedServers))}.`,
    advice: `Recreate that network with another --subnet, or set "bip" if it is the default bridge network.`,
  };
}

function swarmPoolFinding(blocks: HostAddressRanges): Finding {
  const check = "swarm address pool";
  const conflicts = overlapping(
    [...blocks.routes, ...blocks.servers],
    parseBlocks([defaultAddressPool]),
  );
  if (conflicts.length === 0) {
    const message = `The host's routes and name servers are outside ${defaultAddressPool}.`;
    return { check, status: "ok", message };
  }
  const risk =
    "Shoal avoids the nodes' routes, but containers on an overlay network cannot reach other hosts that have addresses in its subnet.";
  const suggestedPool = suggestPool(blocks);
  return {
    check,
    status: "warning",
    message: `The host uses ${formatBlocks(conflicts)}, which overlaps the default pool ${defaultAddressPool}.`,
    advice: `${risk} Create the swarm with a pool that your network does not use, for example:`,
    commands: [`shoal swarm init --default-addr-pool ${suggestedPool}`],
  };
}

function bridgePoolFinding(
  blocks: HostAddressRanges,
  pools: HostFacts["settings"]["bridgePools"],
): Finding {
  const check = "bridge address pools";
  const advice = `Set a range that your network does not use in daemon.json, for example "default-address-pools": [{"base": "${suggestPool(blocks)}", "size": 24}], and restart the daemon.`;
  const hasRoom = pools.some(
    ({ base, size }) =>
      firstFreeSubnet(parseBlocks([base]), size, [...blocks.routes, ...blocks.servers]) !== null,
  );
  if (!hasRoom) {
    const bases = parseBlocks(pools.map(({ base }) => base));
    const causes = Object.entries({ routes: blocks.routes, "name servers": blocks.servers })
      .map(([kind, ranges]) => [kind, overlapping(ranges, bases)] as const)
      .filter(([, ranges]) => ranges.length > 0)
      .map(([kind, ranges]) => `${kind} (${formatBlocks(ranges)})`);
    const message = `The host's ${causes.join(" and ")} overlap every subnet of the pools.`;
    return { check, status: "failed", message, advice };
  }
  return { check, status: "ok", message: "The pools have subnets that the host does not use." };
}
