// Each judge accepts a good outcome, and breaks its promise for a bad one.
import { describe, expect, test } from "vitest";
import type { PlanJson, PlannedTaskJson } from "../../src/features/stacks/model/stack-plan.ts";
import type { PromiseName } from "../promises.ts";
import { type Service, SwarmState } from "../state.ts";
import { comparePlan } from "./plans.ts";
import { RequestJudge } from "./requests.ts";
import { checkWriters, RowLedger } from "./rows.ts";
import { checkOtherStacks, checkOutput, checkQuota } from "./teams.ts";

const broken = (promise: PromiseName) => expect.objectContaining({ promise });

function aService({
  stack = "shop",
  replicas = 1,
  release = 1,
  order = "start-first",
} = {}): Service {
  return {
    ID: stack,
    Spec: {
      Name: `${stack}_web`,
      Labels: { "com.docker.stack.namespace": stack },
      TaskTemplate: { ContainerSpec: { Image: "server", Env: [`RELEASE=${release}`] } },
      Mode: { Replicated: { Replicas: replicas } },
      UpdateConfig: { Order: order },
      EndpointSpec: { Ports: [{ PublishedPort: 8001 }] },
    },
  };
}

function aState(service: Service, ...taskIds: string[]): SwarmState {
  const tasks = taskIds.map((ID) => ({
    ID,
    ServiceID: service.ID,
    Spec: service.Spec.TaskTemplate,
    DesiredState: "running",
    Status: { State: "running" },
  }));
  return new SwarmState({ services: [service], tasks, nodes: [], volumes: [] });
}

test("a service deviates from its spec until a forced update has replaced its tasks", () => {
  const service = aService();
  const TaskTemplate = { ...service.Spec.TaskTemplate, ForceUpdate: 1 };
  const forced = { ...service, Spec: { ...service.Spec, TaskTemplate } };
  expect(aState(service, "a").findDeviation(forced)).toContain("forced update");
  expect(aState(forced, "a").findDeviation(forced)).toBeNull();
});

describe("rows", () => {
  function aLedger(): RowLedger {
    const ledger = new RowLedger("shop");
    for (const at of [10, 20, 30]) ledger.acknowledge(ledger.nextRow(), at);
    return ledger;
  }
  const verify = (ledger: RowLedger, ...rows: number[]) =>
    ledger.verify(async () => rows.map((row) => `shop-${row}`).join("\n"));

  test("an acknowledged row must not be lost", async () => {
    await verify(aLedger(), 1, 2, 3, 4);
    await expect(verify(aLedger(), 1, 3)).rejects.toEqual(broken("writes"));
  });

  test("an announced loss excuses only the later rows, and only once", async () => {
    const ledger = aLedger();
    ledger.allowLoss(15);
    await expect(verify(ledger, 2, 3)).rejects.toEqual(broken("writes"));
    await verify(ledger, 1, 2);
    await expect(verify(ledger, 1)).rejects.toEqual(broken("writes"));
  });

  test("writers may follow each other, but not alternate", () => {
    checkWriters("a\nb\nb\nc\n");
    expect(() => checkWriters("a\nb\na\n")).toThrow(broken("one-writer"));
  });
});

describe("requests", () => {
  function failRequest(service: Service): RequestJudge {
    const judge = new RequestJudge();
    judge.cover(aState(service));
    judge.record(8001, "connection refused");
    return judge;
  }

  test("a failed request during planned work breaks the promise", () => {
    expect(() => failRequest(aService()).check(aState(aService()))).toThrow(broken("requests"));
  });

  test("a service that stops first or is scaled to zero is excused", () => {
    const stopsFirst = aService({ order: "stop-first" });
    expect(() => failRequest(stopsFirst).check(aState(stopsFirst))).not.toThrow();
    expect(() => failRequest(aService()).check(aState(aService({ replicas: 0 })))).not.toThrow();
  });
});

describe("plans", () => {
  const task: PlannedTaskJson = { Action: "replace", ID: "a", Name: "", Node: null, NewNode: null };
  const plan: PlanJson = {
    Token: "",
    HasChanges: true,
    Fits: true,
    Services: [
      {
        Name: "shop_web",
        Action: "update",
        Changes: [],
        Tasks: [task],
        Unschedulable: [],
        Warnings: [],
      },
    ],
    Objects: [],
    Warnings: [],
  };
  const compare = (after: SwarmState) => () =>
    comparePlan(plan, "shop", aState(aService(), "a", "b"), after);
  const updated = aService({ release: 2 });

  test("a deployment that follows its plan is accepted", () => {
    expect(compare(aState(updated, "b", "c"))).not.toThrow();
  });

  test("a task of an unchanged service may move only if the plan warns of it", () => {
    const move = (Warnings: string[]) => () =>
      comparePlan(
        { ...plan, Services: [], Warnings },
        "shop",
        aState(aService(), "a", "b"),
        aState(aService(), "b", "c"),
      );
    expect(move(["rebalancing would move 1 task of service shop_web"])).not.toThrow();
    expect(move(["rebalancing would move 2 tasks of service shop_web"])).toThrow();
    expect(move([])).toThrow(broken("predictions"));
  });

  test.each([
    ["replaces another task", aState(updated, "a", "c")],
    ["starts an additional task", aState(updated, "b", "c", "d")],
    ["does not change the spec", aState(aService(), "b", "c")],
  ])("a deployment that %s breaks the promise", (_, after) => {
    expect(compare(after)).toThrow(broken("predictions"));
  });
});

describe("teams", () => {
  const team = { stack: "shop", user: "ana", basePort: 8000, domain: "shop.test" };

  test("output names an object of another stack only if the user typed it", () => {
    const outcome = { code: 1, out: "", err: "no such volume: blog_data" };
    checkOutput(team, "shoal volume rm blog_data", outcome);
    expect(() => checkOutput(team, "shoal volume ls", outcome)).toThrow(broken("isolation"));
  });

  test("a deployer changes only the services of its stack", () => {
    const change = (stack: string) => () =>
      checkOtherStacks(team, [aService({ stack })], [aService({ stack, release: 2 })]);
    expect(change("shop")).not.toThrow();
    expect(change("blog")).toThrow(broken("isolation"));
  });

  test("a stack grows only within its quota", () => {
    const grow = (replicas: number) => () =>
      checkQuota(team, 2, [aService()], [aService({ replicas })]);
    expect(grow(2)).not.toThrow();
    expect(grow(3)).toThrow(broken("quotas"));
  });
});
