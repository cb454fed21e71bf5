import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { testVolumeMount } from "../../features/volumes/control/testing/volume-fixture.ts";
import { ShoalError } from "../../lib/errors.ts";
import { canaryShare } from "../../model/canary.ts";
import { currentLevel } from "../../model/feature-level.ts";
import type { RolloutOperation, ServiceSpec } from "../../model/service.ts";
import { imageLabel } from "../../model/spec-comparison.ts";
import type { Labels } from "../../model/stored.ts";
import type { Task } from "../../model/task.ts";
import { validateServiceSpec } from "../../model/validate.ts";
import { updateRow } from "../../store/actions.ts";
import { controlRollout } from "../control/rollouts.ts";
import { rollBackService, updateService } from "../control/services.ts";
import { leavingMsMax } from "../dispatcher/limits.ts";
import { createClusterFixture, healthyPlan } from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";

const one = { "shoal.canary": "1", "shoal.canary.traffic": "5%" };
const blueGreen = { "shoal.canary": "100%", "shoal.canary.traffic": "0%" };

function spec(image: string, labels: Labels, replicas = 3): ServiceSpec {
  const task = testTaskSpec();
  const mode = { kind: "replicated", replicas } as const;
  return testServiceSpec({
    name: "web",
    labels,
    mode,
    task: { ...task, container: { ...task.container, image } },
  });
}

/** Starts three tasks of the image v1, and requests an update to v2. */
async function startUpdate(labels: Labels, settleMs = 2_000) {
  const fixture = createClusterFixture(orchestratorControllers);
  const { store, clock, proposer } = fixture;
  const version = () => fixture.service("web").meta.version;
  const describeTask = (task: Task) => `${task.spec.container.image}${task.isCanary ? "*" : ""}`;
  const cluster = {
    fixture,
    /** Returns the images of the serving tasks. A canary is marked with an asterisk. */
    serving: () =>
      fixture
        .running("web")
        .filter(({ desired }) => desired === "running")
        .map(describeTask)
        .sort()
        .join(" "),
    status: () => fixture.service("web").updateStatus,
    update(next: ServiceSpec) {
      proposer.commit(updateService(store.view(), "web", version(), next, clock.now()).group);
    },
    rollBack() {
      proposer.commit(rollBackService(store.view(), "web", version(), clock.now()).group);
    },
    control(operation: RolloutOperation) {
      proposer.commit(controlRollout(store.view(), "web", operation, clock.now()).group);
    },
  };
  fixture.addNodes("n1", "n2");
  for (const id of ["n1", "n2"]) {
    const { description } = fixture.node(id);
    fixture.setNode(id, {
      description: description && { ...description, featureLevel: currentLevel },
    });
  }
  fixture.createService("web", spec("v1", labels));
  await clock.advance(1_000);
  const originalIds = fixture.running("web").map(({ id }) => id);
  cluster.update(spec("v2", labels));
  await clock.advance(settleMs);
  return { ...cluster, clock, originalIds };
}

const failing = (image: string) => ({
  ...healthyPlan,
  end: (task: Task) =>
    task.spec.container.image === image ? ({ afterMs: 500, state: "failed" } as const) : null,
});

test("a canary is held for longer than the deadline of a slot, and is then promoted", async () => {
  const { serving, status, clock, control, fixture } = await startUpdate(one);
  await clock.advance(3_600_000);
  expect([serving(), canaryShare(fixture.service("web"))]).toEqual(["v1 v1 v1 v2*", 5]);
  expect(status()).toMatchObject({ state: "updating", message: expect.stringContaining("held") });
  control("promote");
  await clock.advance(60_000);
  expect([serving(), status()?.state]).toEqual(["v2 v2 v2", "completed"]);
});

test.each([
  ["has left its node", "v1 v2*"],
  ["has crashed", "v2"],
])("an update arrives while the only task starts again, which %s", async (cause, expected) => {
  const { fixture, clock, update, serving } = await startUpdate({}, 60_000);
  const hasCrashed = cause === "has crashed";
  fixture.plan = {
    ...healthyPlan,
    end: () => (hasCrashed ? { afterMs: 40_000, state: "failed" } : null),
  };
  update(spec("v1", { "shoal.drain": "stop-first" }, 1));
  await clock.advance(30_000);
  expect(serving()).toBe("v1");
  fixture.plan = { ...healthyPlan, startMs: () => 60_000 };
  const node = fixture.node(fixture.running("web")[0]?.nodeId ?? "");
  if (!hasCrashed) fixture.setNode(node.id, { spec: { ...node.spec, availability: "drain" } });
  await clock.advance(30_000);
  expect(fixture.running("web").filter(({ desired }) => desired === "running")).toEqual([]);
  update(spec("v2", one, 1));
  await clock.advance(200_000);
  expect(serving()).toBe(expected);
});

test.for(["abort", "rollback", "revert"])("%s touches no old task", async (way) => {
  const { serving, clock, control, fixture, originalIds, rollBack, update } =
    await startUpdate(one);
  if (way === "abort") control("abort");
  else if (way === "rollback") rollBack();
  else update(spec("v1", one));
  await clock.advance(60_000);
  expect(fixture.running("web").map(({ id }) => id)).toEqual(originalIds);
  expect([serving(), fixture.service("web").spec.task.container.image]).toEqual(["v1 v1 v1", "v1"]);
});

describe.each(["abort", "rollback", "revert"])("during %s", (way) => {
  /** The stable spec has no canary labels, and the canaries need `stopMs` to stop. */
  async function end(stopMs: number) {
    const cluster = await startUpdate({}, 60_000);
    const { clock, control, fixture, rollBack, update } = cluster;
    update(spec("v3", blueGreen));
    await clock.advance(2_000);
    fixture.plan = { ...healthyPlan, stopMs: () => stopMs };
    const shares = new Set<number | null>();
    fixture.store.watch(() => {
      const hasCanaries = fixture.running("web").some(({ isCanary }) => isCanary);
      if (hasCanaries) shares.add(canaryShare(fixture.service("web")));
    });
    if (way === "abort") control("abort");
    else if (way === "rollback") rollBack();
    else update(spec("v2", {}));
    return { ...cluster, shares };
  }

  test("the canaries get no traffic, and the update ends only after they have stopped", async () => {
    const { clock, fixture, shares, status } = await end(500);
    await clock.advance(400);
    expect(status()?.state).not.toBe("rollback_completed");
    await clock.advance(200);
    expect([fixture.service("web").canary, [...shares]]).toEqual([null, [0]]);
  });

  test("canaries that do not stop hold the update only until no node routes to them", async () => {
    const { clock, fixture } = await end(3_600_000);
    await clock.advance(leavingMsMax + 100);
    expect(fixture.service("web").canary).toBeNull();
  });
});

test.for([
  ["update", "v2 v2 v2"],
  ["rollback", "v1 v1 v1"],
])(
  "an abort after an interrupted %s rolls all tasks back to the previous spec",
  async ([kind, expected]) => {
    const { serving, clock, control, rollBack, status, update } = await startUpdate(
      {},
      kind === "update" ? 30 : 60_000,
    );
    if (kind === "rollback") {
      rollBack();
      await clock.advance(30);
    }
    control("pause");
    await clock.advance(60_000);
    update(spec("v3", one));
    await clock.advance(60_000);
    expect(serving()).toMatch(/^v1 v[12] v2 v3\*$/);
    control("abort");
    await clock.advance(60_000);
    expect([serving(), status()?.state]).toEqual([expected, "rollback_completed"]);
  },
);

test("an abort restores the stack's image label together with the image", async () => {
  const { fixture, clock, control, update } = await startUpdate({}, 60_000);
  const deployed = (image: string, labels: Labels) =>
    spec(image, { ...labels, [imageLabel]: image });
  update(deployed("v3", {}));
  await clock.advance(60_000);
  // No task runs this release, which becomes the previous spec.
  update(deployed("v4", {}));
  update(deployed("v5", one));
  await clock.advance(60_000);
  control("abort");
  await clock.advance(60_000);
  const { labels, task } = fixture.service("web").spec;
  expect([task.container.image, labels[imageLabel]]).toEqual(["v3", "v3"]);
});

test("during the hold, new replicas have the old spec and an update replaces only the canary", async () => {
  const { serving, clock, update, fixture, control } = await startUpdate(one);
  fixture.setNode("n1", { state: "down" });
  update(spec("v2", one, 4));
  await clock.advance(20_000);
  fixture.setNode("n1", { state: "ready" });
  await clock.advance(20_000);
  expect(serving()).toBe("v1 v1 v1 v1 v2*");
  update(spec("v3", one, 4));
  await clock.advance(20_000);
  expect(serving()).toBe("v1 v1 v1 v1 v3*");
  control("abort");
  await clock.advance(20_000);
  expect(serving()).toBe("v1 v1 v1 v1");
});

describe.each([{ "shoal.api": "discover" }, { "shoal.devices": "/dev/fuse" }])(
  "the label %j is never combined with the image of another spec",
  (privileges) => {
    const privileged = { ...one, ...privileges };

    test("in a replica that is added during the hold", async () => {
      const { fixture, clock, serving } = await startUpdate(one);
      fixture.updateService("web", spec("v3", privileged, 4));
      await clock.advance(20_000);
      expect(serving()).toBe("v1 v1 v1 v1 v3*");
      for (const { isCanary, serviceLabels } of fixture.running("web")) {
        expect(serviceLabels).toEqual(isCanary ? privileged : one);
      }
    });

    test("by an abort after two updates", async () => {
      const { fixture, clock, control } = await startUpdate(one);
      control("abort");
      await clock.advance(20_000);
      fixture.updateService("web", spec("v2", privileged));
      fixture.updateService("web", spec("v3", one));
      await clock.advance(20_000);
      control("abort");
      await clock.advance(20_000);
      expect(fixture.service("web").spec).toEqual(spec("v1", one));
    });
  },
);

test("a time promotes healthy canaries, and a failure aborts them", async () => {
  const labels = { ...one, "shoal.canary.promote": "10m" };
  const { serving, clock, update, fixture, status } = await startUpdate(labels);
  await clock.advance(590_000);
  expect(serving()).toBe("v1 v1 v1 v2*");
  await clock.advance(60_000);
  expect(serving()).toBe("v2 v2 v2");
  fixture.plan = { ...failing("v3"), failure: { error: "out of memory", exitCode: 137 } };
  update(spec("v3", labels));
  await clock.advance(10_000);
  expect([serving(), status()?.state]).toEqual(["v2 v2 v2", "rollback_completed"]);
  expect(status()?.message).toMatch(
    /^canaries aborted: canary task \w+ has ended \(failed\) with exit code 137$/,
  );
  expect(status()?.failure).toMatch(/137: out of memory$/);
});

test.for([
  ["complete", "v2 v2 v2"],
  ["failed", "v1 v1 v1"],
] as const)("a check job that ends as %s leaves %s", async ([state, expected]) => {
  const { serving, clock, fixture, status } = await startUpdate({
    ...one,
    "shoal.canary.check": "smoke",
  });
  expect(status()?.message).toContain("smoke is not a job, or does not exist");
  fixture.plan = {
    ...healthyPlan,
    end: (task) => (task.serviceId === "smoke" ? { afterMs: 1_000, state } : null),
  };
  const mode = { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 1 } as const;
  fixture.createService("smoke", testServiceSpec({ name: "smoke", mode }));
  await clock.advance(60_000);
  expect(serving()).toBe(expected);
});

test.each(["restoredAt", "timedOutAt"])(
  "a check job runs although its last run has %s",
  async (field) => {
    const { serving, clock, fixture, update } = await startUpdate({});
    await clock.advance(60_000);
    fixture.plan = {
      ...healthyPlan,
      end: (task) => (task.serviceId === "smoke" ? { afterMs: 1_000, state: "complete" } : null),
    };
    const mode = { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 1 } as const;
    fixture.createService("smoke", testServiceSpec({ name: "smoke", mode }));
    await clock.advance(10_000);
    const job = { iteration: 0, startedAt: clock.now(), [field]: clock.now() };
    fixture.proposer.commit([updateRow("services", fixture.service("smoke"), { job })]);
    update(spec("v3", { ...one, "shoal.canary.check": "smoke" }));
    await clock.advance(60_000);
    expect(serving()).toBe("v3 v3 v3");
  },
);

test("blue-green switches at once, and keeps the old tasks for 30 seconds", async () => {
  const { serving, clock, control, fixture, status } = await startUpdate(blueGreen);
  const canaryIds = fixture
    .running("web")
    .filter(({ isCanary }) => isCanary)
    .map(({ id }) => id);
  control("promote");
  await clock.advance(29_000);
  expect([serving(), canaryShare(fixture.service("web"))]).toEqual(["v1 v1 v1 v2* v2* v2*", 100]);
  await clock.advance(5_000);
  expect([serving(), status()?.state]).toEqual(["v2 v2 v2", "completed"]);
  expect(fixture.running("web").map(({ id }) => id)).toEqual(canaryIds);
});

test("a blue-green switch advises an abort, which returns to the old tasks", async () => {
  const { clock, control, fixture, originalIds, status } = await startUpdate(blueGreen);
  control("promote");
  await clock.advance(29_000);
  expect(status()?.message).toContain('30s, during which "shoal service abort web" switches back');
  control("abort");
  await clock.advance(1_000);
  expect(fixture.running("web").map(({ id }) => id)).toEqual(originalIds);
});

test.for([
  ["held", one, [], "v1 v1 v1 v2*"],
  ["held for a blue-green switch", blueGreen, [], "v1 v1 v1 v2* v2* v2*"],
  ["switched to", blueGreen, ["promote"], "v1 v1 v1 v2* v2* v2*"],
  ["promoted in a paused update", one, ["promote", "pause"], "v1 v1 v1 v2*"],
] as const)(
  "a drain moves start-first canaries that are %s, without a gap",
  async ([, labels, operations, expected]) => {
    const { clock, control, fixture, serving } = await startUpdate({
      ...labels,
      "shoal.drain": "start-first",
    });
    for (const operation of operations) control(operation);
    const listCanaries = () => fixture.running("web").filter(({ isCanary }) => isCanary);
    const { length: count, 0: first } = listCanaries();
    const node = fixture.node(first?.nodeId ?? "");
    let fewest = count;
    fixture.store.watch(() => {
      fewest = Math.min(fewest, listCanaries().length);
    });
    fixture.setNode(node.id, { spec: { ...node.spec, availability: "drain" } });
    await clock.advance(10_000);
    expect(listCanaries().map(({ nodeId }) => nodeId)).not.toContain(node.id);
    expect([serving(), fewest]).toEqual([expected, count]);
  },
);

test("a paused update replaces no further task until it is resumed", async () => {
  const { serving, clock, control, update, status } = await startUpdate({}, 30);
  control("pause");
  await clock.advance(3_600_000);
  expect([serving(), status()?.state]).toEqual(["v1 v1 v2", "updating"]);
  update(spec("v2", {}, 4));
  await clock.advance(60_000);
  expect(serving()).toBe("v1 v1 v2 v2");
  control("resume");
  await clock.advance(60_000);
  expect([serving(), status()?.state]).toEqual(["v2 v2 v2 v2", "completed"]);
  expect(() => control("pause")).toThrow("no update is in progress");
});

test("after any requests, the service ends with its replicas on its own spec", async () => {
  const request = fc.constantFrom(
    "promote",
    "abort",
    "pause",
    "resume",
    "rollback",
    "scale",
    "update",
    "unlabel",
  );
  const steps = fc.array(fc.tuple(request, fc.constantFrom(0, 30, 2_000, 31_000)), {
    maxLength: 8,
  });
  const property = fc.property(fc.constantFrom(one, blueGreen), steps, async (labels, list) => {
    const { fixture, clock, control, update, rollBack, serving } = await startUpdate(labels, 30);
    const attempt = (work: () => void) => {
      try {
        work();
      } catch (error) {
        if (!(error instanceof ShoalError)) throw error;
      }
    };
    for (const [index, [name, delayMs]] of list.entries()) {
      const { spec: current } = fixture.service("web");
      const mode = { kind: "replicated", replicas: 2 + (index % 3) } as const;
      attempt(() => {
        if (name === "rollback") rollBack();
        else if (name === "scale") update({ ...current, mode });
        else if (name === "update") update(spec(`v${index + 3}`, labels));
        else if (name === "unlabel") update({ ...current, labels: {} });
        else control(name);
      });
      await clock.advance(delayMs);
    }
    for (const operation of ["resume", "promote", "promote", "promote"] as const) {
      attempt(() => control(operation));
      await clock.advance(100_000);
    }
    const { spec: final, canary } = fixture.service("web");
    const replicas = final.mode.kind === "replicated" ? final.mode.replicas : 0;
    expect(serving()).toBe(Array(replicas).fill(final.task.container.image).join(" "));
    expect(canary ?? null).toBeNull();
  });
  await fc.assert(property, { numRuns: Number(process.env["CANARY_RUNS"] ?? 60) });
});

describe("the labels are refused", () => {
  const base = spec("v1", one);
  const mounts = [testVolumeMount("db", {})];
  const port = { name: "", protocol: "tcp", target: 80, published: 80, mode: "host" } as const;
  test.for<[Partial<ServiceSpec>, string]>([
    [{ labels: { "shoal.canary.traffic": "5%" } }, "requires shoal.canary"],
    [{ labels: { "shoal.canary": "0" } }, "expected a positive number"],
    [{ labels: { ...one, "shoal.exclusive": "wait" } }, "shoal.exclusive does not allow"],
    [{ mode: { kind: "global" } }, "mode global"],
    [{ endpointMode: "dnsrr" }, "needs a virtual IP"],
    [{ ports: [port] }, "host ports"],
    [{ task: { ...base.task, container: { ...base.task.container, mounts } } }, "volume db"],
  ])("%# with the reason $1", ([changes, reason]) => {
    expect(() => validateServiceSpec({ ...base, ...changes })).toThrow(reason);
  });
});

test("a refused abort advises a rollback only if the swarm accepts one", async () => {
  const { fixture, clock, control, rollBack, serving } = await startUpdate({}, 60_000);
  const abortWhileRestricted = () =>
    controlRollout(fixture.store.view(), "web", "abort", clock.now(), false);
  expect(abortWhileRestricted).toThrow(/are held, and no spec can change while .* restricted/);
  expect(() => control("abort")).toThrow('run "shoal service rollback web"');
  rollBack();
  await clock.advance(60_000);
  expect(serving()).toBe("v1 v1 v1");
  expect(() => control("abort")).toThrow(/it has no canaries that are held$/);
});
