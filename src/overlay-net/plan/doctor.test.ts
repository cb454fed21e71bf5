import { expect, test } from "vitest";
import { aNetwork } from "../../model/testing/rows.ts";
import type { NetworkCheckReply, PeerCheck } from "../../wire/session.ts";
import { type CheckedNode, diagnose } from "./doctor.ts";

const fine: PeerCheck = {
  nodeId: "w",
  connects: true,
  direct: true,
  forwarded: true,
  overlay: true,
  longest: true,
};
function node(id: string, reply: Partial<NetworkCheckReply> | string, routes: string[] = []) {
  const whole = { peers: [], missing: 0, stale: 0, problem: null };
  const known: CheckedNode = {
    id,
    name: `node-${id}`,
    clusterAddress: `192.0.2.1:2377`,
    dataPathAddress: "192.0.2.1",
    routes,
    reply: typeof reply === "string" ? reply : { ...whole, ...reply },
  };
  return known;
}
const networks = [aNetwork("net", { subnet: "10.0.1.0/24" })];
/** Returns the failures on the first of two nodes, each with its advice. */
function problems(first: CheckedNode) {
  const found = diagnose([first, node("w", {})], networks, {
    dataPathPort: 4789,
    ingressMtu: 1450,
  });
  return found.flatMap(({ check, peer, problem }) =>
    problem === null ? [] : [`${peer ?? "-"} ${check}: ${problem.what}; ${problem.advice}`],
  );
}

test("a healthy network reports every check without a problem", () => {
  const found = diagnose([node("m", { peers: [fine] }), node("w", {})], networks, {
    dataPathPort: 4789,
    ingressMtu: 1450,
  });
  expect(found.map(({ check, node: name }) => `${name} ${check}`)).toEqual([
    ...["tcp 2377", "udp 4789", "mtu", "forwarding", "entries", "addresses"].map(
      (check) => `node-m ${check}`,
    ),
    ...["node-w entries", "node-w addresses"],
  ]);
  expect(found.filter(({ problem }) => problem !== null)).toEqual([]);
});

test.each([
  [node("m", "no answer"), [/^- node: cannot be queried: no answer; start shoald on that node/]],
  [
    node("m", { peers: [{ ...fine, connects: false }] }),
    [/^node-w tcp 2377: cannot connect to 192.0.2.1:2377; open TCP 2377 on node-w to node-m$/],
  ],
  [
    node("m", { peers: [{ ...fine, overlay: false, longest: false }] }),
    [/^node-w udp 4789: .*lost; open UDP 4789 between them/],
  ],
  [
    node("m", { peers: [{ ...fine, direct: false, forwarded: false, overlay: false }] }),
    [/^node-w udp 4789: .*; add a route from node-m to 192.0.2.1/],
  ],
  [
    node("m", { peers: [{ ...fine, longest: false }] }),
    [/^node-w mtu: packets of 1450 bytes are lost.*; raise the path MTU to 1500 bytes/],
  ],
  [node("m", { peers: [{ ...fine, forwarded: false }] }), [/^- forwarding: a firewall drops/]],
  [node("m", { peers: [fine, { ...fine, forwarded: false }] }), []],
  [node("m", { peers: [{ ...fine, forwarded: null, overlay: null, longest: null }] }), []],
  [
    node("m", { missing: 2, stale: 1 }),
    [/^- entries: the kernel had 2 missing and 1 stale entries/],
  ],
  [
    node("m", { problem: "no br_netfilter" }),
    [/^- entries: no br_netfilter; fix the reported cause/],
  ],
  [
    node("m", {}, ["0.0.0.0/0", "10.0.0.0/16"]),
    [/^- addresses: network net has 10.0.1.0\/24, .* route to 10.0.0.0\/16; recreate net/],
  ],
])("%#: reports the problem and the advice", (first, wanted) => {
  const found = problems(first);
  expect(found).toHaveLength(wanted.length);
  for (const [index, pattern] of wanted.entries()) expect(found[index]).toMatch(pattern);
});
