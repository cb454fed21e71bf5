import { expect, test } from "vitest";
import type { NetworkPeer } from "../../wire/session.ts";
import { backendsByService, markSuspects } from "./backends.ts";

const peers = [
  { serviceId: "web", nodeId: "n1", named: true },
  { serviceId: "web", nodeId: "n2", named: true },
  { serviceId: "web", nodeId: "n3", named: false },
] as NetworkPeer[];

test.each([
  [[], ["n1", "n2"]],
  [["n1"], ["n2"]],
  [
    ["n1", "n2"],
    ["n1", "n2"],
  ],
])("with the suspect nodes %j, a service's backends are on %j", (suspects, nodes) => {
  const backends = backendsByService(markSuspects(peers, new Set(suspects)));
  expect(backends.get("web")?.map(({ nodeId }) => nodeId)).toEqual(nodes);
});
