import { expect, test } from "vitest";
import { type Service, SwarmState, type Task } from "../state.ts";
import { findRemains } from "./atomic.ts";
import { HealingJudge } from "./healing.ts";

/** Returns a swarm whose service `shop_web` has these variables, and tasks of these releases. */
function aSwarm(variables: string, releases: readonly number[], replicas = 2): SwarmState {
  const toSpec = (text: string) => ({ ContainerSpec: { Image: "server", Env: text.split(" ") } });
  const service: Service = {
    ID: "web",
    Spec: {
      Name: "shop_web",
      Labels: { "com.docker.stack.namespace": "shop" },
      TaskTemplate: toSpec(variables),
      Mode: { Replicated: { Replicas: replicas } },
    },
  };
  const tasks = releases.map(
    (release, index): Task => ({
      ID: `task${index}`,
      ServiceID: "web",
      Spec: toSpec(`RELEASE=${release}`),
      DesiredState: "running",
      Status: { State: "running" },
    }),
  );
  return new SwarmState({ services: [service], tasks, nodes: [], volumes: [] });
}

const good = aSwarm("RELEASE=1", [1, 1]);

function findShortage(states: readonly SwarmState[], lostTaskId?: string): string | null {
  const judge = new HealingJudge();
  judge.cover(good);
  for (const state of states) judge.observe(state);
  return judge.findShortage(states.at(-1) ?? good, "shop", lostTaskId);
}

test("a service must keep its tasks while its migration fails", () => {
  const broken = "RELEASE=2 MIGRATION=broken";
  expect(findShortage([aSwarm(broken, [1, 1])])).toBeNull();
  expect(findShortage([aSwarm(broken, [1])])).toContain("shop_web");
  expect(findShortage([aSwarm(broken, [1, 1])], "task0")).toContain("shop_web");
});

test("a service owes no task that scaling or a crashing version has taken", () => {
  const held = aSwarm("RELEASE=3 MIGRATION=broken", [1]);
  expect(findShortage([aSwarm("RELEASE=1", [1], 1), held])).toBeNull();
  expect(findShortage([aSwarm("RELEASE=2 FLAW=crash", [1]), held])).toBeNull();
});

test("a stack has returned only if its specs and all of its tasks are the earlier ones", () => {
  expect(findRemains(good, "shop", 3, good)).toBeNull();
  expect(findRemains(aSwarm("RELEASE=3", [1, 1]), "shop", 3, null)).toContain("release 3");
  expect(findRemains(aSwarm("RELEASE=1", [1, 3]), "shop", 3, null)).toContain("release 3");
  expect(findRemains(aSwarm("RELEASE=2", [2, 2]), "shop", 3, good)).toContain("instead of");
  expect(findRemains(aSwarm("RELEASE=1", [1]), "shop", 3, good)).toContain("shop_web");
});
