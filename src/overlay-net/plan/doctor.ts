/** Diagnosis of a swarm's networks: from what its nodes found out to what is wrong, with advice. */
import { overlaps, parseCidr } from "../../lib/ipv4.ts";
import type { Network } from "../../model/network.ts";
import type { NetworkCheckReply, PeerCheck } from "../../wire/session.ts";

/** Bytes of VXLAN's headers around a packet. */
const tunnelBytes = 50;

export interface CheckedNode {
  readonly id: string;
  readonly name: string;
  /** `host:port`. */
  readonly clusterAddress: string;
  readonly dataPathAddress: string;
  /** Networks that the machine itself reaches, CIDR. */
  readonly routes: readonly string[];
  /** A text: why it could not be asked. */
  readonly reply: NetworkCheckReply | string;
}
export interface Finding {
  readonly node: string;
  /** The node at the other end; null: the finding is about one. */
  readonly peer: string | null;
  /** `tcp 2377`, `udp 4789`, `mtu`, `forwarding`, `entries`, `addresses` or `node`. */
  readonly check: string;
  /** Null: nothing is wrong. */
  readonly problem: { readonly what: string; readonly advice: string } | null;
}

/** All findings, node by node. `networks`: those that are looked at. */
export function diagnose(
  nodes: readonly CheckedNode[],
  networks: readonly Network[],
  cluster: { readonly dataPathPort: number; readonly ingressMtu: number },
): readonly Finding[] {
  return nodes.flatMap((node): readonly Finding[] => {
    const { name, reply } = node;
    const own = [...addressFindings(node, networks)];
    if (typeof reply === "string") {
      const advice = "start shoald there, and let managers reach its cluster port";
      const problem = { what: `cannot be asked: ${reply}`, advice };
      return [{ node: name, peer: null, check: "node", problem }, ...own];
    }
    const pairs = reply.peers.flatMap((check) => {
      const peer = nodes.find(({ id }) => id === check.nodeId);
      return peer === undefined ? [] : pairFindings(node, peer, check, cluster);
    });
    return [...pairs, ...forwardingFindings(name, reply.peers), entryFinding(name, reply), ...own];
  });
}

function pairFindings(
  { name }: CheckedNode,
  peer: CheckedNode,
  { connects, direct, longest, overlay }: PeerCheck,
  { dataPathPort, ingressMtu }: { readonly dataPathPort: number; readonly ingressMtu: number },
): readonly Finding[] {
  const finding = (check: string, problem: Finding["problem"]): Finding => {
    return { node: name, peer: peer.name, check, problem };
  };
  const port = peer.clusterAddress.split(":").at(-1);
  const found = [
    finding(
      `tcp ${port}`,
      connects
        ? null
        : {
            what: `nothing answers at ${peer.clusterAddress}`,
            advice: `open TCP ${port} on ${peer.name} to ${name}`,
          },
    ),
  ];
  if (overlay === null) return found;
  const advice = direct
    ? `open UDP ${dataPathPort} between them, both ways`
    : `make a way from ${name} to ${peer.dataPathAddress}, and open UDP ${dataPathPort} on it`;
  const lost = { what: `packets of networks to ${peer.dataPathAddress} are lost`, advice };
  found.push(finding(`udp ${dataPathPort}`, overlay ? null : lost));
  if (!overlay || longest === null) return found;
  const tooLong = {
    what: `packets of ${ingressMtu} bytes are lost, short ones are not`,
    advice: `let the way carry ${ingressMtu + tunnelBytes} bytes, or make networks with a smaller --opt com.docker.network.driver.mtu`,
  };
  return [...found, finding("mtu", longest ? null : tooLong)];
}

/** A machine that reaches another one from its own network, but not for its containers, drops what it should pass on. */
function forwardingFindings(node: string, peers: readonly PeerCheck[]): readonly Finding[] {
  const tried = peers.filter(({ direct, forwarded }) => direct && forwarded !== null);
  if (tried.length === 0) return [];
  const problem = tried.some(({ forwarded }) => forwarded)
    ? null
    : {
        what: "a firewall drops packets that the machine should pass on",
        advice:
          "run `shoal doctor` on that node, which names the firewall and the remedy, and check the rules in DOCKER-USER",
      };
  return [{ node, peer: null, check: "forwarding", problem }];
}

function entryFinding(node: string, { missing, problem, stale }: NetworkCheckReply): Finding {
  const finding = (found: Finding["problem"]): Finding => {
    return { node, peer: null, check: "entries", problem: found };
  };
  if (missing + stale > 0) {
    return finding({
      what: `the kernel lacked ${missing} of its entries, and had ${stale} too many`,
      advice:
        "they are being put right; if this comes again, find the program there that changes namespaces or nftables of others",
    });
  }
  const advice = "do what the reason says; the node tries again by itself";
  return finding(problem === null ? null : { what: problem, advice });
}

/** A route of the machine into a network's subnet: containers there do not reach what is behind it. */
function addressFindings(
  { name, routes }: CheckedNode,
  networks: readonly Network[],
): readonly Finding[] {
  const clashes = networks.flatMap(({ spec, subnet }) => {
    const own = parseCidr(subnet)?.block;
    const route = routes.find((text) => {
      const block = parseCidr(text)?.block;
      // The default route is behind all others.
      const isWay = own !== undefined && block !== undefined && block.prefixLength > 0;
      return isWay && overlaps(block, own);
    });
    return route === undefined ? [] : [{ what: spec.name, subnet, route }];
  });
  const finding = (problem: Finding["problem"]): Finding => {
    return { node: name, peer: null, check: "addresses", problem };
  };
  if (clashes.length === 0) return [finding(null)];
  return clashes.map(({ route, subnet, what }) =>
    finding({
      what: `network ${what} has ${subnet}, and the machine has a route to ${route}`,
      advice: `make ${what} anew with another --subnet`,
    }),
  );
}
