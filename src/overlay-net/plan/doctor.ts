/**
 * Diagnoses a swarm's networks by turning the check results of its nodes into findings with advice.
 */
import { getPort } from "../../lib/host-port.ts";
import { overlaps, parseCidr } from "../../lib/ipv4.ts";
import type { Network } from "../../model/network.ts";
import type { NetworkCheckReply, PeerCheck } from "../../wire/session.ts";

/** The overhead that VXLAN encapsulation adds to a packet. */
const vxlanOverheadBytes = 50;

export interface CheckedNode {
  readonly id: string;
  readonly name: string;
  /** The node's cluster address as `host:port`. */
  readonly clusterAddress: string;
  readonly dataPathAddress: string;
  /** The host's own routes, in CIDR notation. */
  readonly routes: readonly string[];
  /** The node's check results, or an error message if it could not be queried. */
  readonly reply: NetworkCheckReply | string;
}
export interface Finding {
  readonly node: string;
  /** The node at the other end, or null if the finding concerns a single node. */
  readonly peer: string | null;
  /**
   * The name of the check: `tcp 2377`, `udp 4789`, `mtu`, `forwarding`, `entries`, `addresses` or
   * `node`.
   */
  readonly check: string;
  /** The problem and how to fix it, or null if the check passed. */
  readonly problem: { readonly what: string; readonly advice: string } | null;
}

/**
 * Returns the findings for each node. `networks` lists the networks to check for address conflicts.
 */
export function diagnose(
  nodes: readonly CheckedNode[],
  networks: readonly Network[],
  cluster: { readonly dataPathPort: number; readonly ingressMtu: number },
): readonly Finding[] {
  return nodes.flatMap((node): readonly Finding[] => {
    const { name, reply } = node;
    const addressResults = [...addressFindings(node, networks)];
    if (typeof reply === "string") {
      const advice =
        "start shoald on that node, and make sure that managers can reach its cluster port";
      const problem = { what: `cannot be queried: ${reply}`, advice };
      return [{ node: name, peer: null, check: "node", problem }, ...addressResults];
    }
    const peerFindings = reply.peers.flatMap((check) => {
      const peer = nodes.find(({ id }) => id === check.nodeId);
      return peer === undefined ? [] : pairFindings(node, peer, check, cluster);
    });
    return [
      ...peerFindings,
      ...forwardingFindings(name, reply.peers),
      entryFinding(name, reply),
      ...addressResults,
    ];
  });
}

function pairFindings(
  { name }: CheckedNode,
  peer: CheckedNode,
  { connects, direct, longest: fullMtuWorks, overlay }: PeerCheck,
  { dataPathPort, ingressMtu }: { readonly dataPathPort: number; readonly ingressMtu: number },
): readonly Finding[] {
  const finding = (check: string, problem: Finding["problem"]): Finding => {
    return { node: name, peer: peer.name, check, problem };
  };
  const port = getPort(peer.clusterAddress);
  const findings = [
    finding(
      `tcp ${port}`,
      connects
        ? null
        : {
            what: `cannot connect to ${peer.clusterAddress}`,
            advice: `open TCP ${port} on ${peer.name} to ${name}`,
          },
    ),
  ];
  if (overlay === null) return findings;
  const advice = direct
    ? `open UDP ${dataPathPort} between them in both directions`
    : `add a route from ${name} to ${peer.dataPathAddress}, and open UDP ${dataPathPort} along it`;
  const packetLossProblem = { what: `overlay packets to ${peer.dataPathAddress} are lost`, advice };
  findings.push(finding(`udp ${dataPathPort}`, overlay ? null : packetLossProblem));
  if (!overlay || fullMtuWorks === null) return findings;
  const mtuProblem = {
    what: `packets of ${ingressMtu} bytes are lost, small ones are not`,
    advice: `raise the path MTU to ${ingressMtu + vxlanOverheadBytes} bytes, or create networks with a smaller --opt com.docker.network.driver.mtu`,
  };
  return [...findings, finding("mtu", fullMtuWorks ? null : mtuProblem)];
}

/**
 * Detects blocked forwarding. A host that reaches a peer directly but not from a sandbox is
 * dropping forwarded packets.
 */
function forwardingFindings(node: string, peers: readonly PeerCheck[]): readonly Finding[] {
  const testedPeers = peers.filter(({ direct, forwarded }) => direct && forwarded !== null);
  if (testedPeers.length === 0) return [];
  const problem = testedPeers.some(({ forwarded }) => forwarded)
    ? null
    : {
        what: "a firewall drops packets that the host should forward",
        advice:
          "run `shoal doctor` on that node, which names the firewall and the remedy, and check the rules in DOCKER-USER",
      };
  return [{ node, peer: null, check: "forwarding", problem }];
}

function entryFinding(node: string, { missing, problem, stale }: NetworkCheckReply): Finding {
  const finding = (findingProblem: Finding["problem"]): Finding => {
    return { node, peer: null, check: "entries", problem: findingProblem };
  };
  if (missing + stale > 0) {
    return finding({
      what: `the kernel had ${missing} missing and ${stale} stale entries`,
      advice:
        "they are being repaired; if this recurs, find the program on that node that modifies Shoal's network namespaces or nftables rules",
    });
  }
  const advice = "fix the reported cause; the node retries automatically";
  return finding(problem === null ? null : { what: problem, advice });
}

/**
 * Reports host routes that overlap a network's subnet. Containers on that network cannot reach the
 * route's destinations.
 */
function addressFindings(
  { name, routes }: CheckedNode,
  networks: readonly Network[],
): readonly Finding[] {
  const conflicts = networks.flatMap(({ spec, subnet }) => {
    const networkBlock = parseCidr(subnet)?.block;
    const route = routes.find((text) => {
      const block = parseCidr(text)?.block;
      // Ignore the default route, which overlaps every subnet but has the lowest priority.
      const isSpecificRoute =
        networkBlock !== undefined && block !== undefined && block.prefixLength > 0;
      return isSpecificRoute && overlaps(block, networkBlock);
    });
    return route === undefined ? [] : [{ networkName: spec.name, subnet, route }];
  });
  const finding = (problem: Finding["problem"]): Finding => {
    return { node: name, peer: null, check: "addresses", problem };
  };
  if (conflicts.length === 0) return [finding(null)];
  return conflicts.map(({ route, subnet, networkName }) =>
    finding({
      what: `network ${networkName} has ${subnet}, and the host has a route to ${route}`,
      advice: `recreate ${networkName} with another --subnet`,
    }),
  );
}
