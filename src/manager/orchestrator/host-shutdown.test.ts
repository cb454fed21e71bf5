/** Tests what happens to the tasks of a node whose host shuts down. */
import { describe, expect, test } from "vitest";
import type { ServiceSpec } from "../../model/service.ts";
import { updateRow } from "../../store/actions.ts";
import type { ClusterFixture } from "../testing/cluster-fixture.ts";
import {
  disconnectNodes,
  firstServingTask,
  minute,
  reconnect,
  second,
  servingTasks,
  specWith,
  swarmWith,
  volume,
  waitReasons,
} from "../testing/silence-fixture.ts";

const two = { mode: { kind: "replicated", replicas: 2 } } as const;
const oneAttempt = {
  restart: { condition: "on-failure", delayNs: 3_600e9, maxAttempts: 1, windowNs: 0 },
} as const;

async function shutDown(world: ClusterFixture): Promise<void> {
  world.setNode("n1", { state: "disconnected", hostShutdown: true });
  await world.clock.advance(second);
}

async function boot(world: ClusterFixture, afterMs: number): Promise<void> {
  disconnectNodes(world, "n1");
  await world.clock.advance(afterMs);
  reconnect(world, "n1");
  await world.clock.advance(second);
}

describe("a host that shuts down", () => {
  test.each<[string, Partial<ServiceSpec>, number]>([
    ["the only replica stops first", {}, 1],
    ["a start-first replica starts first", { labels: { "shoal.drain": "start-first" } }, 2],
    ["one of several replicas starts first", two, 2],
    ["a stop-first label wins", { ...two, labels: { "shoal.drain": "stop-first" } }, 1],
  ])("%s", async (_, service, mostRunning) => {
    const world = await swarmWith(specWith([], service));
    const before = servingTasks(world);
    expect(before[0]?.nodeId).toBe("n1");
    await shutDown(world);
    expect(world.running("web")).toHaveLength(before.length);
    expect(world.running("web").map(({ nodeId }) => nodeId)).not.toContain("n1");
    expect(world.maxRunningBySlot.get("web/1")).toBe(mostRunning);
  });

  test.each<[string, Partial<ServiceSpec>, number]>([
    ["one replica", {}, 1],
    ["two replicas", two, 2],
    ["a global service", { mode: { kind: "global" } }, 1],
  ])(
    "the only node stops %s immediately, without using a restart attempt",
    async (_, service, count) => {
      const world = await swarmWith(specWith([], service, oneAttempt), 1);
      for (let reboots = 0; reboots < 3; reboots++) {
        await shutDown(world);
        expect(world.running("web")).toEqual([]);
        await boot(world, minute);
        expect(servingTasks(world)).toHaveLength(count);
      }
    },
  );

  test("a task that its node stopped without a leader uses no restart attempt", async () => {
    const world = await swarmWith(specWith([], {}, oneAttempt), 1);
    for (let reboots = 0; reboots < 3; reboots++) {
      const task = firstServingTask(world);
      const status = { ...task.status, state: "shutdown" } as const;
      world.proposer.commit([updateRow("tasks", task, { status })]);
      await world.clock.advance(second);
      expect(firstServingTask(world).id).not.toBe(task.id);
    }
  });

  test.each([{}, { "shoal.drain": "start-first" }])(
    "a task with a local volume waits for the node (labels: %j)",
    async (labels) => {
      const world = await swarmWith(specWith([volume("db")], { labels }));
      await shutDown(world);
      expect(world.running("web")).toEqual([]);
      expect(waitReasons(world)).toEqual(["waiting for node n1, which has volume db"]);
      await boot(world, 4 * minute);
      expect(firstServingTask(world).nodeId).toBe("n1");
    },
  );
});
