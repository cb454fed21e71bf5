// Checks that a new service's tasks are assigned within a few commits. The test runs the leader's
// real controllers on one store.
import { expect, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import { silentLog } from "../lib/log.ts";
import { insertRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import { allocatorController } from "./allocator/allocator.ts";
import { createControllerLoop } from "./controller-loop.ts";
import { orchestratorControllers } from "./orchestrator/controllers.ts";
import { placementController } from "./placement/placement.ts";
import { createTestClock } from "./testing/clock.ts";
import { createTestProposer } from "./testing/proposer.ts";
import { createTestRandom } from "./testing/random.ts";
import { testCluster, testNode, testService, testServiceSpec } from "./testing/rows.ts";

test("50 tasks without networks are assigned three commits after their service is requested", async () => {
  const clock = createTestClock();
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, clock);
  const loop = createControllerLoop({
    store,
    proposer,
    clock,
    random: createTestRandom(),
    log: silentLog,
    controllers: [...orchestratorControllers, allocatorController, placementController],
  });
  proposer.commit([insertRow("clusters", testCluster())]);
  for (const id of ["n1", "n2", "n3", "n4", "n5"])
    proposer.commit([insertRow("nodes", testNode(id))]);
  loop.start();
  await clock.advance(0);
  const before = proposer.entries.length;
  const mode = { kind: "replicated", replicas: 50 } as const;
  proposer.commit([insertRow("services", testService("web", testServiceSpec({ mode })))]);
  await clock.advance(0);
  const tasks = [...store.view().table("tasks").by("service", "web")];
  expect(tasks.filter(({ status }) => status.state === "assigned")).toHaveLength(50);
  const perNode = ["n1", "n2", "n3", "n4", "n5"].map(
    (id) => tasks.filter(({ nodeId }) => nodeId === id).length,
  );
  expect(perNode).toEqual([10, 10, 10, 10, 10]);
  expect(proposer.entries.length - before).toBe(3);
  expect(loop.isIdle()).toBe(true);
  loop.stop();
});
