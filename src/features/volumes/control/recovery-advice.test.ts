/** Runs the commands that the notice of an unavailable volume advises, in every order. */

import { describe, expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { ShoalError } from "../../../lib/errors.ts";
import { runToCompletion } from "../../../lib/steps.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import { findImageHolders } from "../../../manager/control/image-holders.ts";
import { removeNode } from "../../../manager/control/nodes.ts";
import { assessService } from "../../../manager/health/service-health.ts";
import { healthyPlan } from "../../../manager/testing/cluster-fixture.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { insertRow } from "../../../store/actions.ts";
import type { ActionGroup } from "../../../store/types.ts";
import { isOwnVolumeName } from "../../access/control/names.ts";
import { reachableAt } from "../../mesh/model/addresses.ts";
import { newManagedVolume } from "../model/managed-volume.ts";
import { withSchedule } from "./backups/controller.ts";
import { chooseRestoreNode, startRestore } from "./backups/requests.ts";
import { doubtLocations } from "./locate.ts";
import { storeVolumeList } from "./node-lists.ts";
import { registerVolume } from "./register.ts";
import { describeRemoval, planRemoval } from "./removal.ts";
import { volumeNoticeText } from "./status.ts";
import { chooseTarget } from "./targets.ts";
import { constrained, createCluster, follow, spec } from "./testing/volume-cluster.ts";
import { testCopy, testVolumeMount } from "./testing/volume-fixture.ts";
import { adoptVolume, findPromotionObstacles, forgetVolume, promoteStandby } from "./volumes.ts";

const db = spec([testVolumeMount("db", follow)]);

/** Starts a service on n1, whose volume has a backup and a spare copy on n2. */
async function start(first: ServiceSpec = db) {
  const cluster = createCluster();
  const { fixture, random, volume } = cluster;
  const { clock, proposer } = fixture;
  const view = () => fixture.store.view();
  fixture.createService("db", constrained(first, "node.id==n1"));
  await cluster.run(1_000);
  const snapshot = { id: "a".repeat(64), time: clock.now(), sizeBytes: 1, mode: "pause" } as const;
  const secret = { name: "offsite", labels: {}, data: "", templating: null };
  proposer.commit([insertRow("secrets", { id: "s", spec: secret })]);
  const last = { jobId: "j", secretId: "s", snapshot, warning: null };
  const backup = { ...withSchedule(undefined, "off", clock.now()), last };
  cluster.setVolume("db", { backup, copies: [testCopy("fallback", "n2", "spare", clock.now())] });
  fixture.updateService("db", first);
  await cluster.run(1_000);
  const decide = ([, , verb, name = "", node = ""]: readonly string[]): ActionGroup => {
    if (verb === "rm") return removeNode(view(), name, false, clock.now()).group;
    if (verb === "adopt") return adoptVolume(view(), name, node, random).group;
    if (verb === "forget") return forgetVolume(view(), name, random).group;
    if (verb === "promote") return promoteStandby(view(), name, random).group;
    const target = { name, nodeId: "n3", stack: undefined };
    return startRestore(view(), target, { secretId: "s", snapshot }, clock.now(), random).group;
  };
  const notice = (name = "db") => volumeNoticeText(volume(name), view()) ?? "";
  return {
    ...cluster,
    view,
    notice,
    listCommands: () =>
      [...notice().matchAll(/"((?:shoal|docker) [^"]+)"/g)].map(([, line = ""]) => line),
    explain: () => runToCompletion(assessService(fixture.service("db"), view(), clock.now())),
    list(nodeId: string, name: string, stack = "") {
      const list = { volumes: [{ name, stack }], isTruncated: false };
      proposer.commit([present(storeVolumeList(list, nodeId, view()), "a list")]);
    },
    /** A refusal changes nothing. */
    execute(command: string) {
      try {
        proposer.commit(decide(command.split(" ")));
      } catch (error) {
        if (!(error instanceof ShoalError)) throw error;
      }
    },
    setCondition(nodeId: string, kind: string, effect: "block" | "avoid") {
      const { description } = fixture.node(nodeId);
      const conditions = [{ kind, effect, message: "it is broken" }];
      fixture.setNode(nodeId, { description: description && { ...description, conditions } });
    },
  };
}

describe("a volume whose node is down", () => {
  const commands = ["promote", "restore", "forget"].map((verb) => `shoal volume ${verb} db`);

  test("is explained at once, with what each command gives up", async () => {
    const { fixture, explain, notice, listCommands } = await start();
    fixture.setNode("n1", { state: "down" });
    await fixture.clock.advance(1_500);
    expect(explain()).toMatchObject({
      state: "waiting",
      error: notice(),
      advice: expect.stringMatching(/^Start or reconnect n1/),
    });
    expect(listCommands()).toEqual(commands);
    expect(notice().match(/which gives up all/g)).toHaveLength(3);
  });

  test.for(["012", "021", "102", "120", "201", "210"])(
    "ends with one writer after the commands %s",
    async (order) => {
      const { fixture, execute, run, volume } = await start();
      fixture.setNode("n1", { state: "down" });
      for (const position of order) {
        execute(commands[Number(position)] ?? "");
        await run(8_000);
      }
      const writers = fixture.running("db").filter(({ nodeId }) => nodeId !== "n1");
      expect(writers).toMatchObject([{ nodeId: volume("db").nodeId }]);
    },
  );

  test("is named when a node with one of its copies is removed", async () => {
    const { fixture, view, execute, run } = await start();
    const remove = (nodeId: string) => removeNode(view(), nodeId, false, fixture.clock.now());
    for (const nodeId of ["n1", "n2"]) fixture.setNode(nodeId, { state: "down" });
    expect(remove("n1").warnings.join()).toContain("has the valid copy of these volumes: db");
    expect(remove("n2").warnings.join()).toContain(
      "newest spare copy of these unavailable volumes: db",
    );
    fixture.setNode("n2", { state: "ready" });
    execute("shoal volume promote db");
    await run(8_000);
    expect(remove("n1").warnings.join()).toContain("has replaced data of these volumes");
  });

  test("is not advised to promote a copy on a node that is down too", async () => {
    const { fixture, notice, listCommands } = await start();
    for (const nodeId of ["n1", "n2"]) fixture.setNode(nodeId, { state: "down" });
    expect(listCommands()).toEqual(commands.slice(1));
    expect(notice()).toContain("can be promoted when n2 is ready again");
  });

  test.for(["n2", "n3"])(
    "is restored beside its standby copy on %s, which has the image",
    async (id) => {
      const { fixture, view, setVolume, setCondition } = await start();
      const choose = () =>
        chooseRestoreNode(view(), { name: "db", sourceName: "db" }, null, fixture.clock.now()).id;
      setVolume("db", { copies: [testCopy("standby", id, "spare")] });
      fixture.setNode("n1", { state: "down" });
      expect(choose()).toBe(id);
      expect(findImageHolders(view(), db.task.container.image, "n1")).toEqual([
        reachableAt(fixture.node(id)),
      ]);
      setCondition(id, "low-disk", "avoid");
      expect(choose()).not.toBe(id);
    },
  );

  test("warns of a promotion to a drained node", async () => {
    const { fixture, view, drain, random } = await start();
    expect(findPromotionObstacles(view(), "db", random).join()).toContain("is available on n1");
    fixture.setNode("n1", { state: "down" });
    expect(findPromotionObstacles(view(), "db", random)).toEqual([]);
    drain("n2");
    expect(findPromotionObstacles(view(), "db", random).join()).toContain("cannot start on n2");
  });
});

test.for([
  ["promote", db],
  ["forget", db],
  ["promote", { ...db, labels: { "shoal.exclusive": "wait" } }],
] as const)(
  "after the removal of a running node, %s lets the old task stop first",
  async ([verb, first]) => {
    const { fixture, view, execute, run } = await start(first);
    // A removed node reports nothing.
    fixture.plan = { ...healthyPlan, stopMs: () => 1e9 };
    const { group, warnings } = removeNode(view(), "n1", true, fixture.clock.now());
    expect(warnings.join()).toMatch(/has not confirmed that these tasks.*: db\.1\./);
    fixture.proposer.commit(group);
    execute(`shoal volume ${verb} db`);
    const listNew = () => fixture.running("db").filter(({ nodeId }) => nodeId !== "n1");
    await run(12_000);
    expect(listNew()).toEqual([]);
    await run(8_000);
    expect(listNew()).toHaveLength(1);
  },
);

test.for([
  ["promote", "", "n2"],
  ["promote", "1m", "n2"],
  ["restore", "1m", "n3"],
])(
  "after the removal of a running node, %s switches when the old task has stopped, with shoal.exclusive=%s",
  async ([verb, mode = "", target]) => {
    const labels = mode === "" ? {} : { "shoal.exclusive": mode };
    const { fixture, view, execute, run, volume } = await start({ ...db, labels });
    fixture.plan = { ...healthyPlan, stopMs: () => 1e9 };
    fixture.proposer.commit(removeNode(view(), "n1", true, fixture.clock.now()).group);
    execute(`shoal volume ${verb} db`);
    await run(12_000);
    expect(volume("db")).toMatchObject({ nodeId: "n1", transfer: { phase: "stopping" } });
    await run(3_000);
    expect(volume("db")).toMatchObject({ nodeId: target, state: "ready" });
  },
);

describe("a recovered swarm that waits for a lost node", () => {
  async function recover(lostNodeId: string) {
    const swarm = await start();
    swarm.list("n1", "db");
    swarm.fixture.setNode(lostNodeId, { state: "down" });
    swarm.fixture.proposer.commit(doubtLocations(swarm.view()));
    return swarm;
  }

  test.for([
    ["promote", "n2"],
    ["restore", "n3"],
  ])("advises %s, with the time of its data", async ([verb, nodeId]) => {
    const { fixture, notice, listCommands, execute, run } = await recover("n1");
    expect(listCommands()).toEqual([
      "shoal volume promote db",
      "shoal volume restore db",
      "shoal node rm n1",
    ]);
    expect(notice()).toMatch(
      /for the copy of \S+Z, which gives up.*for the backup of \S+Z, which gives up/,
    );
    execute(`shoal volume ${verb} db`);
    await run(8_000);
    expect(fixture.running("db").map((task) => task.nodeId)).toContain(nodeId);
  });

  test("names the recorded node first, and does not promise that it is enough", async () => {
    const { fixture, setVolume, notice, explain } = await recover("n1");
    setVolume("db", { nodeId: "n3", nodeName: "n3", copies: [testCopy("standby", "n1", "spare")] });
    fixture.setNode("n3", { state: "down" });
    await fixture.clock.advance(30_000);
    expect(notice()).toContain("n3 may have it, and is down (as is 1 other)");
    expect(notice()).toContain("can be promoted when n1 is ready again");
    expect(explain().advice).toMatch(/^Start or reconnect n3 and the other nodes that are down,/);
  });

  test("advises no older data if the recorded node still has the volume", async () => {
    const { listCommands, execute, run, volume } = await recover("n3");
    expect(listCommands()).toEqual(["shoal volume adopt db n1", "shoal node rm n3"]);
    execute("shoal volume adopt db n1");
    await run(2_000);
    expect(volume("db")).toMatchObject({ state: "ready", nodeId: "n1" });
  });
});

test("a kept copy is offered only while it and its volume are usable", async () => {
  const { fixture, view, notice, drain } = await start();
  const keptFrom = { name: "db", at: fixture.clock.now(), isSpare: true } as const;
  const fields = { id: "kept", name: "db-replaced-aaaaaaaa", labels: {}, copyId: "k", keptFrom };
  const kept = newManagedVolume({ ...fields, state: "ready", nodeId: "n3", nodeName: "n3" });
  fixture.proposer.commit([insertRow("volumes", kept)]);
  expect(notice()).toMatch(/^an earlier spare copy of volume db .*adopt --copy.*which gives up/);
  fixture.setNode("n3", { state: "down" });
  expect(notice()).toBe("");
  fixture.setNode("n3", { state: "ready" });
  drain("n1");
  expect(notice()).not.toContain("--copy");
  fixture.proposer.commit(removeNode(view(), "n3", true, fixture.clock.now()).group);
  expect(notice(kept.name)).toContain(
    `run "shoal volume forget ${kept.name}" to remove the record`,
  );
});

test("a read-only disk names its way out, and a move avoids a node with a condition", async () => {
  const { fixture, view, volume, setCondition, random } = await start();
  setCondition("n2", "disk-low", "avoid");
  expect(
    chooseTarget({ volumes: [volume("db")], tasks: [] }, () => true, view(), fixture.clock.now()),
  ).toBe("n3");
  setCondition("n1", "read-only-disk", "block");
  expect(() => promoteStandby(view(), "db", random)).toThrow("or power the node off and recover");
});

test("a removal says which ordinary volume it deleted, and which data it left", async () => {
  const { fixture, view, list } = await start();
  fixture.removeService("db");
  list("n2", "plain");
  list("n3", "db");
  const remove = (name: string) => {
    const request = { name, node: null, isForced: true };
    return describeRemoval(
      request,
      planRemoval(view(), request, () => true),
      view(),
      () => true,
    );
  };
  expect(remove("plain")).toEqual([
    expect.stringContaining("ordinary volume of this name on n2 was deleted"),
  ]);
  expect(remove("db")).toEqual(["an ordinary volume named db remains on n3"]);
  fixture.proposer.commit(
    removeNode(view(), lookUp(view(), "nodes", "n1").id, true, fixture.clock.now()).group,
  );
  expect(remove("db")[0]).toContain("any data on n1 is still there");
});

test("a deployer cannot mount an admin's volume that has its stack's prefix", async () => {
  const { fixture, view, list, random } = await start();
  const user = {
    name: "ana",
    role: "deployer",
    stacks: ["a"],
    shares: [],
    grants: [],
    ports: [],
  } as const;
  const mayMount = (source: string) =>
    isOwnVolumeName(source, { user, view: view(), name: "a_new", stack: "a" });
  list("n2", "a_admin1");
  list("n3", "a_own", "a");
  const announced = registerVolume({ name: "a_managed", labels: follow }, "n1", view(), random);
  fixture.proposer.commit([present(announced, "a row")]);
  expect(
    ["a_admin1", "a_admin{{.Task.Slot}}", "a_managed", "a_own", "a_unused"].filter(mayMount),
  ).toEqual(["a_own", "a_unused"]);
  const labels = { "com.docker.stack.namespace": "a" };
  fixture.createService(
    "a_old",
    spec([testVolumeMount("a_admin1", {})], { name: "a_old", labels }),
  );
  expect(mayMount("a_admin1")).toBe(true);
});
