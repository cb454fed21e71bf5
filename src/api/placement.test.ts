// Goal: trying a service and planning moves change nothing, and the order to move is passed on. Method: requests over the server.
import { afterEach, beforeEach, expect, test } from "vitest";
import { type Served, serve } from "./testing/serve.ts";

let served: Served;
beforeEach(async () => {
  served = await serve();
});
afterEach(() => served.close());

test("a service that is tried is not created", async () => {
  const spec = { Name: "big", TaskTemplate: { ContainerSpec: { Image: "busybox" } } };
  const answer = await served.call("POST", "/shoal/v1/placement/trial", spec);
  expect(answer.json()).toEqual({
    Nodes: [{ Name: "m1", Tasks: 2 }],
    Waiting: [{ Tasks: 1, Reason: "no node fits big" }],
  });
  expect(served.world.calls).toEqual([]);
});

test("a plan to rebalance changes nothing, the order to do it names the services", async () => {
  const path = "/shoal/v1/placement/rebalance?service=web&service=db";
  const plan = { Moves: [{ TaskName: "web.3", From: "m1", To: "m2" }], Moving: 0 };
  expect((await served.call("GET", path)).json()).toMatchObject({ ...plan, Asked: false });
  expect(served.world.calls).toEqual([]);
  expect((await served.call("POST", path)).json()).toMatchObject({ ...plan, Asked: true });
  expect(served.world.calls).toEqual([{ name: "placement.rebalance", value: ["web", "db"] }]);
});
