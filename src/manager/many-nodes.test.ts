import { afterEach, expect, test, vi } from "vitest";
import { insertRow } from "../store/actions.ts";
import { Table } from "../store/table.ts";
import { peerAddresses } from "./raft-node.ts";
import { type DispatcherWorld, setUp } from "./testing/dispatcher-world.ts";
import { testNode } from "./testing/rows.ts";

afterEach(() => vi.restoreAllMocks());

test.each<[string, (t: DispatcherWorld) => unknown]>([
  ["opening a session", (t) => t.connect("n1")],
  ["finding Raft's peers", (t) => peerAddresses(t.store)],
])("%s does not read every node", (_what, work) => {
  const t = setUp();
  t.proposer.commit(Array.from({ length: 1_000 }, (_, at) => insertRow("nodes", testNode(`more${at}`))));
  const reads = vi.spyOn(Table.prototype, "get");
  work(t);
  expect(reads.mock.calls.length).toBeLessThan(50);
});
