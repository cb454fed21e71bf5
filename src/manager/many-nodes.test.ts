import { afterEach, expect, test, vi } from "vitest";
import { failure } from "../lib/errors.ts";
import { silentLog } from "../lib/log.ts";
import { insertRow } from "../store/actions.ts";
import { Table } from "../store/table.ts";
import { nodeAddressController } from "./allocator/node-addresses.ts";
import { type Controller, noChange } from "./common/controller.ts";
import { createControllerLoop } from "./controller-loop.ts";
import { peerAddresses } from "./raft-node.ts";
import { settle } from "./testing/clock.ts";
import { type DispatcherFixture, setUp, status } from "./testing/dispatcher-fixture.ts";
import { createTestRandom } from "./testing/random.ts";
import { testNode } from "./testing/rows.ts";

afterEach(() => vi.restoreAllMocks());

test.each<[string, (t: DispatcherFixture) => unknown]>([
  ["opening a session", (t) => t.connect("n1")],
  ["finding Raft's peers", (t) => peerAddresses(t.store)],
  [
    "looking for nodes without address",
    (t) => nodeAddressController.reconcile("", t.store.view(), t.clock.now(), createTestRandom()),
  ],
])("%s does not read every node", (_what, work) => {
  const t = setUp();
  t.proposer.commit(
    Array.from({ length: 1_000 }, (_, at) => insertRow("nodes", testNode(`more${at}`))),
  );
  const reads = vi.spyOn(Table.prototype, "get");
  work(t);
  expect(reads.mock.calls.length).toBeLessThan(50);
});

test.each([
  [10_000, 0],
  [10, 30],
])(
  "the controllers yield to other work while handling %i keys of %i ms each",
  async (keys, eachMs) => {
    const t = setUp();
    let looks = 0;
    const controller: Controller = {
      name: "slow",
      keysAtStart: () => Array.from({ length: keys }, (_, at) => String(at)),
      keysForChange: () => [],
      reconcile() {
        looks += 1;
        return noChange;
      },
    };
    createControllerLoop({
      ...t,
      stopwatch: () => looks * eachMs,
      random: createTestRandom(),
      log: silentLog,
      controllers: [controller],
    }).start();
    await settle();
    expect(looks).toBeLessThan(keys / 2);
    await t.clock.advance(2_000);
    expect(looks).toBe(keys);
  },
);

test("statuses that are too large for one entry are stored in several", async () => {
  const t = setUp();
  const ids = Array.from({ length: 40 }, (_, at) => `t${at}`);
  for (const id of ids) t.addTask(id, "n1");
  const { propose } = t.proposer;
  vi.spyOn(t.proposer, "propose").mockImplementation((groups) =>
    groups.length > 15 ? Promise.reject(failure("invalid", "too large")) : propose(groups),
  );
  t.connect("n1", { statuses: ids.map((taskId) => ({ taskId, status: status("running") })) });
  await t.clock.advance(1_000);
  expect(ids.filter((id) => t.task(id).status.state !== "running")).toEqual([]);
});
