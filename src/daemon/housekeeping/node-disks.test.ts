import { afterAll, expect, test, vi } from "vitest";
import { failure } from "../../lib/errors.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import { createNodeDiskBackend } from "./node-disks.ts";

vi.hoisted(() => vi.resetModules());
afterAll(() => {
  vi.doUnmock("../../io/cluster/client.ts");
  vi.resetModules();
});
vi.mock("../../io/cluster/client.ts", () => ({
  async requestDisk(_address: string, _identity: unknown, nodeId: string) {
    if (nodeId === "earlier") throw failure("not-found", "no such path: /shoal/v1/disk");
    if (nodeId === "silent") throw failure("unavailable", "no answer in 20000 ms");
    return { removed: [], problems: [] };
  },
}));

test("a node that cannot be pruned is named, and does not keep the others from it", async () => {
  const nodes = ["down", "earlier", "silent", "ready"].map((id) => ({
    id,
    state: id === "down" ? "down" : "ready",
    clusterAddress: "127.0.0.1:1",
  }));
  const store = { view: () => ({ table: () => ({ all: () => nodes }) }) };
  const swarm = { manager: () => ({ store }), identity: () => null, state: () => null };
  const results = await createNodeDiskBackend(swarm as unknown as SwarmNode).prune(false);
  expect(results.map((result) => [result.hostname, "error" in result && result.error])).toEqual([
    ["down", "the node is down"],
    ["earlier", "the node runs an earlier release; upgrade it"],
    ["silent", "no answer in 20000 ms"],
    ["ready", false],
  ]);
});
