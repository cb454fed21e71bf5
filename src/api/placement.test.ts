// Tests that dry runs of service creation and rebalancing change nothing, and that a real rebalance
// reaches the backend. Sends requests to a running server.
import { afterEach, beforeEach, expect, test } from "vitest";
import { serve, type TestServer } from "./testing/serve.ts";

let served: TestServer;
beforeEach(async () => {
  served = await serve();
});
afterEach(() => served.close());

test("a dry run does not create the service", async () => {
  const spec = { Name: "big", TaskTemplate: { ContainerSpec: { Image: "busybox" } } };
  const answer = await served.call("POST", "/shoal/v1/placement/trial", spec);
  expect(answer.json()).toEqual({
    Nodes: [{ Name: "m1", Tasks: 2 }],
    Waiting: [{ Tasks: 1, Reason: "no node fits big" }],
  });
  expect(served.state.calls).toEqual([]);
});

test("a rebalance plan changes nothing, and applying it lists the affected services", async () => {
  const path = "/shoal/v1/placement/rebalance?service=web&service=db";
  const plan = { Moves: [{ TaskName: "web.3", From: "m1", To: "m2" }], Moving: 0 };
  expect((await served.call("GET", path)).json()).toMatchObject({ ...plan, Asked: false });
  expect(served.state.calls).toEqual([]);
  expect((await served.call("POST", path)).json()).toMatchObject({ ...plan, Asked: true });
  expect(served.state.calls).toEqual([{ name: "placement.rebalance", value: ["web", "db"] }]);
});
