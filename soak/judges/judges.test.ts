// Each judge accepts a good outcome, and breaks its promise for a bad one.
import { describe, expect, test } from "vitest";
import type { PlanJson, PlannedTaskJson } from "../../src/features/stacks/model/stack-plan.ts";
import type { PromiseName } from "../promises.ts";
import { type Service, SwarmState } from "../state.ts";
import { listChanges } from "./changes.ts";
import { comparePlan } from "./plans.ts";
import { RequestJudge } from "./requests.ts";
import { checkWriters, RowLedger } from "./rows.ts";
import { checkOtherStacks, checkOutput, checkQuota } from "./teams.ts";
import { findWriters, type Suspect } from "./writers.ts";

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

  const beganAt = Date.parse("2026-01-01T00:00:10Z");
  const aRevision = (User: string, Message = "", CreatedAt = "2026-01-01T00:00:11Z") => ({
    Revision: 3,
    CreatedAt,
    User,
    Message,
  });
  const undoing = aRevision("ana", "automatic, after revision 2 has failed");
  type Evidence = Partial<Suspect> & { revisions?: ReturnType<typeof aRevision>[] };
  function trace(before: Service[], after: Service[], { revisions = [], ...known }: Evidence) {
    const suspect = { user: "ana", words: [], beganAt, deploying: [], ...known };
    return listChanges(before, after).map((change) => ({
      ...change,
      writers: findWriters(change, suspect, revisions),
    }));
  }
  const release =
    (stack: string, evidence: Evidence = {}) =>
    () =>
      checkOtherStacks(
        team,
        trace([aService({ stack })], [aService({ stack, release: 2 })], evidence),
      );
  const remove = (evidence: Evidence) => () =>
    checkOtherStacks(team, trace([aService({ stack: "blog" })], [], evidence));

  test("a deployer changes only the services of its stack", () => {
    expect(release("shop")).not.toThrow();
    expect(release("blog")).toThrow(broken("isolation"));
    expect(remove({})).toThrow("blog_web:\n  It was removed.\n  No revision names a writer");
  });

  test("the report has the field, both values and the writer", () => {
    expect(release("blog", { revisions: [aRevision("ana", "typo")] })).toThrow(
      `blog_web:
  Spec.TaskTemplate.ContainerSpec.Env: ["RELEASE=1"] -> ["RELEASE=2"]
  Written by ana: revision 3 of the service at 2026-01-01T00:00:11Z, "typo"`,
    );
  });

  test("a deployer is not blamed for a write of the leader or of another user", () => {
    expect(release("blog", { revisions: [undoing] })).not.toThrow();
    expect(release("blog", { revisions: [aRevision("root")] })).not.toThrow();
    expect(remove({ deploying: ["blog"] })).not.toThrow();
  });

  test("neither an earlier revision nor the deployment of a third stack explains a change", () => {
    const revisions = [aRevision("root", "", "2026-01-01T00:00:09Z")];
    expect(release("blog", { revisions, deploying: ["shop_ops"] })).toThrow(broken("isolation"));
  });

  test("the leader's work does not hide a deployer's write", () => {
    const deploying = ["blog"];
    const words = ["docker", "service", "rm", "blog_web"];
    expect(release("blog", { deploying, revisions: [aRevision("ana")] })).toThrow("by ana");
    expect(remove({ deploying, words })).toThrow('by ana: "docker service rm blog_web"');
  });

  const grow =
    (replicas: number, evidence: Evidence = {}) =>
    () => {
      const after = [aService({ replicas })];
      checkQuota(team, 2, after, trace([aService()], after, evidence));
    };

  test("a stack grows only within its quota", () => {
    expect(grow(2)).not.toThrow();
    expect(grow(3)).toThrow(broken("quotas"));
    expect(grow(3)).toThrow("Spec.Mode.Replicated.Replicas: 1 -> 3");
  });

  test("the leader may return a stack to a size above its quota, and a deployer may not", () => {
    const words = ["docker", "service", "scale", "shop_web=3"];
    expect(grow(3, { revisions: [undoing] })).not.toThrow();
    expect(grow(3, { deploying: ["shop"], words })).toThrow(broken("quotas"));
  });

  test("a deployer is not blamed for a service that wakes", () => {
    const { Spec, ...service } = aService({ replicas: 3 });
    const Labels = { ...Spec.Labels, "shoal.scale": "0-3" };
    const awake = { ...service, Spec: { ...Spec, Labels } };
    const changes = trace([{ ...awake, SleepStatus: { State: "asleep" } }], [awake], {});
    expect(changes).toHaveLength(1);
    expect(() => checkQuota(team, 2, [awake], changes)).not.toThrow();
  });
});
