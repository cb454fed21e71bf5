/** Runs each command that `shoal service explain` advises, in the state that it explains. */

import { describe, expect, test } from "vitest";
import { withSchedule } from "../../features/volumes/control/backups/controller.ts";
import {
  chooseRestoreNode,
  startRestore,
} from "../../features/volumes/control/backups/requests.ts";
import {
  constrained,
  createCluster,
  follow,
  spec,
} from "../../features/volumes/control/testing/volume-cluster.ts";
import {
  testCopy,
  testVolumeMount,
} from "../../features/volumes/control/testing/volume-fixture.ts";
import {
  adoptVolume,
  forgetVolume,
  moveVolume,
  promoteStandby,
} from "../../features/volumes/control/volumes.ts";
import type { ManagedVolume } from "../../features/volumes/model/managed-volume.ts";
import { formatCommand } from "../../lib/advice.ts";
import { runToCompletion } from "../../lib/steps.ts";
import type { RolloutOperation, ServiceSpec } from "../../model/service.ts";
import type { Labels } from "../../model/stored.ts";
import { insertRow, updateRow } from "../../store/actions.ts";
import type { ActionGroup } from "../../store/types.ts";
import { controlRollout } from "../control/rollouts.ts";
import { updateService } from "../control/services.ts";
import { assessService } from "./service-health.ts";

/** Starts the service `db`. The commands call the operations that their API routes call. */
async function start(first: ServiceSpec) {
  const cluster = createCluster();
  const { fixture, random, run } = cluster;
  const { store, clock, proposer } = fixture;
  const snapshot = { id: "a".repeat(64), time: clock.now(), sizeBytes: 1, mode: "pause" } as const;
  const decide = ([, noun, verb, name = "", node = ""]: readonly string[]): ActionGroup => {
    const [view, now] = [store.view(), clock.now()];
    if (noun === "service") return controlRollout(view, name, verb as RolloutOperation, now).group;
    if (verb === "drain") {
      const row = fixture.node(node);
      return [updateRow("nodes", row, { spec: { ...row.spec, availability: "drain" } })];
    }
    if (verb === "adopt") return adoptVolume(view, name, node, random).group;
    if (verb === "forget") return forgetVolume(view, name, random).group;
    if (verb === "move") return moveVolume(view, name, node || null, now, random).group;
    if (verb === "promote") return promoteStandby(view, name, random).group;
    expect(verb).toBe("restore");
    const target = { name, nodeId: "n1", stack: undefined };
    return startRestore(view, target, { secretId: "s", snapshot }, now, random).group;
  };
  const explain = () =>
    runToCompletion(assessService(fixture.service("db"), store.view(), clock.now()));
  fixture.createService("db", first);
  await run(2_000);
  return {
    ...cluster,
    snapshot,
    explain,
    listCommands() {
      return explain().meaning.actions.map(formatCommand);
    },
    async execute(command: string) {
      proposer.commit(decide(command.replace("NODE", "n2").split(" ")));
      await run(20_000);
    },
    /** The nodes report nothing about volumes in the time that follows. */
    async update(next: ServiceSpec) {
      const { version } = fixture.service("db").meta;
      proposer.commit(updateService(store.view(), "db", version, next, clock.now()).group);
      await clock.advance(20_000);
    },
    listImages: () => fixture.running("db").map((task) => task.spec.container.image),
  };
}

function withImage(base: ServiceSpec, image: string): ServiceSpec {
  return { ...base, task: { ...base.task, container: { ...base.task.container, image } } };
}

describe("a missing volume", () => {
  const commands = [
    ["shoal volume adopt db NODE", "n2"],
    ["shoal volume promote db", "n3"],
    ["shoal volume restore db", "n1"],
    ["shoal volume forget db", expect.any(String)],
  ] as const;

  test.for(commands)("is available again after %s", async ([command, nodeId]) => {
    const db = spec([testVolumeMount("db", follow)]);
    const { fixture, volume, setVolume, snapshot, ...swarm } = await start(db);
    const now = fixture.clock.now();
    const secret = { name: "offsite", labels: {}, data: "", templating: null };
    fixture.proposer.commit([insertRow("secrets", { id: "s", spec: secret })]);
    const last = { jobId: "j", secretId: "s", snapshot, warning: null };
    const lost: Partial<ManagedVolume> = {
      state: "missing",
      problem: "its directory does not exist",
      copies: [testCopy("fallback", "n3", "spare", now)],
      backup: { ...withSchedule(undefined, "off", now), last },
    };
    setVolume("db", lost);
    const { copyId } = volume("db");
    await swarm.update(withImage(db, "v2"));
    expect(swarm.explain()).toMatchObject({ state: "waiting", running: 0 });
    expect(swarm.listCommands()).toEqual(commands.map(([advised]) => advised));
    await swarm.execute(command);
    expect(volume("db")).toMatchObject({ state: "ready", nodeId });
    expect(volume("db").copyId).not.toBe(copyId);
    expect(fixture.running("db")).toMatchObject([{ nodeId: volume("db").nodeId }]);
    expect(swarm.explain().state).toBe("healthy");
  });
});

test("a task whose volume is on a node that is down continues when that node returns", async () => {
  const { fixture, volume, run, explain } = await start(spec([testVolumeMount("db", follow)]));
  const { copyId } = volume("db");
  fixture.setNode("n1", { state: "down" });
  await run(60_000);
  expect(explain()).toMatchObject({
    state: "waiting",
    advice: expect.stringMatching(/^Start or reconnect .*n1\./),
  });
  fixture.setNode("n1", { state: "ready" });
  await run(20_000);
  expect(fixture.running("db")).toMatchObject([{ nodeId: "n1" }]);
  expect([volume("db").copyId, explain().state]).toEqual([copyId, "healthy"]);
});

describe("a pinned volume on a node that cannot run its task", () => {
  const db = spec([testVolumeMount("db", { "shoal.volume": "pinned" })]);

  test("moves to a node that can with the advised command", async () => {
    const { fixture, ...swarm } = await start(db);
    await swarm.update(constrained(db, "node.id==n3"));
    expect(swarm.listCommands()).toEqual(["shoal volume move db"]);
    await swarm.execute("shoal volume move db");
    expect(fixture.running("db")).toMatchObject([{ nodeId: "n3" }]);
  });

  test("is not advised to move if no node can", async () => {
    const swarm = await start(db);
    await swarm.update(constrained(db, "node.labels.typo==a"));
    expect([swarm.explain().state, swarm.listCommands()]).toEqual(["waiting", []]);
  });
});

describe("a volume on a node with a condition", () => {
  const mount = testVolumeMount("db", follow);
  const db = spec([mount]);

  async function startBlocked(first: ServiceSpec, kind = "disk-full", nodeIds = ["n1"]) {
    const swarm = await start(first);
    const { fixture } = swarm;
    expect(swarm.volume("db").nodeId).toBe("n1");
    const conditions = [{ kind, effect: "block", message: "it is broken" } as const];
    for (const id of nodeIds) {
      const { description } = fixture.node(id);
      fixture.setNode(id, { description: description && { ...description, conditions } });
    }
    const chooseNode = (node: string | null) =>
      chooseRestoreNode(
        fixture.store.view(),
        { name: "db", sourceName: "db" },
        node,
        fixture.clock.now(),
      );
    return { ...swarm, chooseNode };
  }

  test.for(["an update", "a new task"])("moves with a drain if %s waits", async (waiting) => {
    const swarm = await startBlocked(db);
    if (waiting === "a new task") {
      await swarm.update({ ...db, mode: { kind: "replicated", replicas: 0 } });
    }
    await swarm.update(withImage(db, "v2"));
    expect(swarm.explain().summary).toMatch(
      waiting === "an update" ? /^an update/ : /^a task waits/,
    );
    expect(swarm.explain().advice).toMatch(/^Node n1 has the condition disk-full.*ask an admin/);
    expect(swarm.listCommands()).toEqual(["shoal info", "shoal node drain --wait n1"]);
    await swarm.execute("shoal node drain --wait n1");
    const { nodeId } = swarm.volume("db");
    expect(nodeId).not.toBe("n1");
    expect(swarm.fixture.running("db")).toMatchObject([{ nodeId }]);
    expect([swarm.explain().state, swarm.listImages()]).toEqual(["healthy", ["v2"]]);
  });

  test.for<[string, ServiceSpec, string?, string[]?]>([
    ["it is pinned", spec([testVolumeMount("db", { "shoal.volume": "pinned" })])],
    ["other data would stay", spec([mount, testVolumeMount("plain", {})])],
    ["a constraint excludes the other nodes", constrained(db, "node.id==n1")],
    ["the disk is read-only", db, "read-only-disk"],
    ["all nodes are blocked", db, "disk-full", ["n1", "n2", "n3"]],
  ])("gets no advice to drain if %s", async ([, first, kind, nodeIds]) => {
    const swarm = await startBlocked(first, kind, nodeIds);
    await swarm.update(withImage(first, "v2"));
    expect(swarm.explain().advice).toMatch(/^Node n1 has the condition/);
    expect(swarm.listCommands()).toEqual(["shoal info"]);
  });

  test("is restored on the node that the refusal names", async () => {
    const { chooseNode, fixture, random, snapshot, run, volume } = await startBlocked(db);
    expect(() => chooseNode(null)).toThrow(/on n1: .* disk-full; .* add --node n2$/);
    const target = { name: "db", nodeId: chooseNode("n2").id, stack: undefined };
    const [view, now] = [fixture.store.view(), fixture.clock.now()];
    fixture.proposer.commit(
      startRestore(view, target, { secretId: "s", snapshot }, now, random).group,
    );
    await run(20_000);
    expect([volume("db"), ...fixture.running("db")]).toMatchObject([
      { nodeId: "n2" },
      { nodeId: "n2" },
    ]);
  });

  test("gets no advice to restore elsewhere if no other node can take it", async () => {
    const { chooseNode } = await startBlocked(constrained(db, "node.id==n1"));
    expect(() => chooseNode(null)).toThrow(/disk-full$/);
  });
});

const withCanary = (image: string, labels: Labels = {}) =>
  withImage(spec([], { labels: { "shoal.canary": "1", ...labels } }), image);

describe("a canary that fits on no node", () => {
  async function startUpdate() {
    const swarm = await start(withCanary("v1"));
    const stable = swarm.fixture.running("db");
    await swarm.update(constrained(withCanary("v2"), "node.labels.typo==a"));
    expect(swarm.explain().state).toBe("waiting");
    expect(swarm.listCommands()).toEqual(["shoal service abort db"]);
    return { ...swarm, stable };
  }

  test("ends with an abort, which keeps the running task", async () => {
    const { execute, explain, fixture, stable } = await startUpdate();
    await execute("shoal service abort db");
    expect([explain().state, fixture.running("db")]).toEqual(["healthy", stable]);
  });

  test("starts when the spec is corrected", async () => {
    const { update, explain, listImages } = await startUpdate();
    await update(withCanary("v2"));
    expect([explain().state, listImages().sort()]).toEqual(["held", ["v1", "v2"]]);
  });
});

describe("a task of an earlier spec that fits on no node while canaries are held", () => {
  const commands = [
    ["shoal service promote db", "v3"],
    ["shoal service abort db", "v1"],
  ] as const;

  test.for(commands)("is replaced after %s", async ([command, image]) => {
    const mode = { kind: "replicated", replicas: 2 } as const;
    const first = withImage(spec([], { mode }), "v1");
    const swarm = await start(first);
    await swarm.update(constrained(withImage(first, "v2"), "node.labels.typo==a"));
    await swarm.update({ ...withCanary("v3"), mode });
    expect(swarm.explain()).toMatchObject({ state: "waiting", running: 1 });
    expect(swarm.listCommands()).toContain(command);
    await swarm.execute(command);
    await swarm.run(30_000);
    expect([swarm.explain().state, swarm.listImages()]).toEqual(["healthy", [image, image]]);
  });
});

describe("canaries whose check job is missing", () => {
  const commands = [
    ["shoal service promote db", "v2"],
    ["shoal service abort db", "v1"],
  ] as const;

  test.for(commands)("end with %s", async ([command, image]) => {
    const check = { "shoal.canary.check": "smoke" };
    const swarm = await start(withCanary("v1", check));
    await swarm.update(withCanary("v2", check));
    expect(swarm.explain().summary).toContain("smoke is not a job, or does not exist");
    expect(swarm.listCommands()).toEqual(commands.map(([advised]) => advised));
    await swarm.execute(command);
    await swarm.run(30_000);
    expect([swarm.explain().state, swarm.listImages()]).toEqual(["healthy", [image]]);
  });
});
