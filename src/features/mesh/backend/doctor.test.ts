import { expect, test } from "vitest";
import { aDescription, aNode } from "../../../model/testing/rows.ts";
import type { Finding } from "../../../overlay-net/plan/doctor.ts";
import type { NodePathsJson } from "../model/status.ts";
import { withMeshFindings, withNatAdvice } from "./doctor.ts";

const names = ["m", "a", "b"];
const nodes = names.map((hostname) =>
  aNode(hostname, {
    description: aDescription({ hostname, ...(hostname === "b" && { externalDataPath: true }) }),
    manager: hostname === "m" ? { raftId: "r", address: "192.0.2.1:2377" } : null,
  }),
);
const problem = { what: "lost", advice: "open UDP 4789" };
const lost: Finding = { node: "a", peer: "b", check: "udp 4789", problem };

function diagnose(cuts: readonly string[], error?: string): readonly string[] {
  const reports = names.map((from): NodePathsJson => {
    const Paths = names.flatMap((to) => {
      const Type = cuts.includes(from + to) || cuts.includes(to + from) ? "none" : "direct";
      const path = { Type, Via: "", RoundTripMs: null, MTU: null, SentBytes: 0 } as const;
      return to === from ? [] : { NodeID: to, Hostname: to, ...path };
    });
    const failure = from === "b" && error !== undefined && { Error: error, Paths: [] };
    return { NodeID: from, Hostname: from, Address: "", Implementation: "", Paths, ...failure };
  });
  return withMeshFindings([lost], reports, nodes, true).flatMap((finding) =>
    finding.problem === null ? [] : `${finding.node} ${finding.peer}: ${finding.problem.advice}`,
  );
}

test.each<[string[], string | undefined, string[]]>([
  [[], undefined, ["a b: make the firewall of b accept packets from the interface wg-shoal-b"]],
  [
    ["ab"],
    undefined,
    [
      "a b: open UDP 2377 on the managers to a and b",
      "b a: open UDP 2377 on the managers to b and a",
    ],
  ],
  [["ab", "mb"], undefined, ["b null: let b send UDP, and open UDP 2377 on the managers to it"]],
  [
    ["ab", "mb"],
    "the port is in use",
    ["b null: fix the reported cause; the node retries automatically"],
  ],
])("the cuts %j and the error %s are reported once", (cuts, error, expected) => {
  expect(diagnose(cuts, error)).toEqual(expected);
});

test("without the mesh, only the failures of a node behind NAT advise it", () => {
  const [first, second] = withNatAdvice([lost, { ...lost, peer: "m" }], nodes);
  expect(first?.problem?.advice).toContain(
    'b is behind NAT, so run "shoal swarm update --mesh on"',
  );
  expect(second?.problem).toBe(problem);
});
