/** Volumes with the label `shoal.volume.from`, against the real controllers. */

import { describe, expect, onTestFinished, test } from "vitest";
import { serve } from "../../../api/testing/serve.ts";
import { runCli } from "../../../cli/testing/fixture-engine.ts";
import { findVolumeLifetime } from "../../../manager/common/expiring-stacks.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import { findUser } from "../../access/control/users.ts";
import type { UserSpec } from "../../access/model/user.ts";
import { defineStack, noOptions } from "../../stacks/backend/testing/stack-fixture.ts";
import { withTimedEvents } from "../../stacks/cli/testing/stack-events.ts";
import { volumeAssignments } from "../control/assignments.ts";
import { initialCopiesPerNodeMax } from "../control/limits.ts";
import { displayState } from "../control/status.ts";
import { lineageOf } from "../model/managed-volume.ts";
import { CopySwarm, copyFile } from "./testing/copy-swarm.ts";

const step = "pre_start: [{command: [migrate]}]";
const state = (swarm: CopySwarm, name = "st_db") => displayState(swarm.volume(name), swarm.view);
const runsOn = (swarm: CopySwarm, name = "st_db") =>
  swarm.cluster.running(swarm.service(name).id).map(({ nodeId }) => nodeId);
const nodesWithSecret = ({ view }: CopySwarm) =>
  ["n1", "n2", "n3"].filter((id) =>
    JSON.stringify(volumeAssignments(view, id)).includes('"secret":'),
  );

test.for(["", step])("no task is assigned before the copy is ready (%s)", async (keys) => {
  const swarm = new CopySwarm();
  const source = swarm.volume("shop_db");
  const line =
    "volume st_db starts as a copy of snapshot aaaaaaaa of volume shop_db, which is 1h0m0s old; stack st does not expire, so the copy stays until it is removed";
  expect(await swarm.plan(copyFile(keys))).toMatchObject({ Fits: true, Warnings: [line] });
  swarm.restore = () => "hangs";
  expect((await swarm.deploy(copyFile(keys))).Warnings).toEqual([line]);
  const nodeId = swarm.volume().transfer?.nodeId;
  expect([swarm.assignedNodes(), nodesWithSecret(swarm)]).toEqual([[], [nodeId]]);
  swarm.restore = () => null;
  await swarm.settle();
  expect([runsOn(swarm), nodesWithSecret(swarm)]).toEqual([[nodeId], []]);
  expect(swarm.volume()).toMatchObject({ state: "ready", stack: "st" });
  expect(swarm.volume("shop_db")).toEqual({ ...source, sizeBytes: 1, meta: expect.anything() });
});

test("a later deployment keeps the data, even once the source is gone", async () => {
  const swarm = new CopySwarm();
  await swarm.deploy(copyFile());
  const { copyId } = swarm.volume();
  swarm.backUp("b");
  const { Warnings } = await swarm.deploy(copyFile("hostname: two"));
  expect(Warnings.join()).toContain("keeps its data, which began as a copy of snapshot aaaaaaaa");
  swarm.commit(removeRow("volumes", swarm.volume("shop_db")));
  await swarm.backend.services.remove("st_db");
  await swarm.deploy(copyFile());
  expect([swarm.volume().copyId, swarm.restores.size, runsOn(swarm).length]).toEqual([
    copyId,
    1,
    1,
  ]);
});

test.for(["managed", "removed", "ordinary"])(
  "the file of a preview is refused for a stack that has its own data (%s)",
  async (kind) => {
    const swarm = new CopySwarm();
    const own = copyFile().replace("volume.from: 'shop_db'", "volume: pinned");
    const list = { id: "n2", volumes: [{ name: "st_db", stack: "st" }], isTruncated: false };
    if (kind === "ordinary") swarm.commit(insertRow("nodeVolumes", list));
    else await swarm.deploy(own);
    if (kind === "removed") await swarm.backend.services.remove("st_db");
    const { index } = swarm.view;
    const file = copyFile().replace("services:", "services:\n  scrub: {image: a}");
    await expect(swarm.begin(file)).rejects.toThrow("already has data that is no copy");
    expect(swarm.view.index).toBe(index);
    await swarm.begin(file, "pr");
    await swarm.deploy(own);
    expect([runsOn(swarm).length, runsOn(swarm, "pr_db").length]).toEqual([1, 1]);
  },
);

test("data that a node reports only after the deployment is adopted, and never replaced", async () => {
  const swarm = new CopySwarm();
  const list = { volumes: [{ name: "st_db", stack: "st" }], isTruncated: false };
  await swarm.begin(copyFile());
  swarm.commit(insertRow("nodeVolumes", { id: "n2", ...list }));
  await swarm.settle();
  expect([swarm.restores.size, runsOn(swarm)]).toEqual([0, ["n2"]]);
});

test("the copies of several stacks and slots spread out, and each has its own lineage", async () => {
  const swarm = new CopySwarm();
  swarm.restore = () => "hangs";
  const file = copyFile(
    "deploy: {replicas: 3}",
    "shop_db",
    "name: '{{.Service.Name}}-{{.Task.Slot}}'",
  );
  for (const name of ["a", "b", "c", "d", "e"]) await swarm.begin(file, name);
  await swarm.settle();
  expect([...swarm.restores.values()].sort()).toEqual(
    ["n1", "n2", "n3"].flatMap((id) => Array(initialCopiesPerNodeMax).fill(id)),
  );
  swarm.restore = () => null;
  await swarm.settle();
  expect(new Set([...swarm.view.table("volumes").all()].map(lineageOf)).size).toBe(16);
  expect([swarm.restores.size, swarm.assignedNodes().length]).toEqual([15, 15]);
});

test("volumes that services mount together end up on one node", async () => {
  const swarm = new CopySwarm();
  await swarm.deploy(`services:
  files: {image: a, volumes: ['plain:/a']}
  db: {image: a, volumes: ['plain:/a', 'db:/b', 'other:/c']}
volumes:
  plain: {labels: {shoal.volume: pinned}}
  db: {labels: {shoal.volume.from: shop_db}}
  other: {labels: {shoal.volume.from: shop_db}}`);
  const { nodeId } = swarm.volume();
  expect([runsOn(swarm), runsOn(swarm, "st_files")]).toEqual([[nodeId], [nodeId]]);
});

describe("the node", () => {
  test("is the one that wrote the backup, if the repository is a directory", async () => {
    const swarm = new CopySwarm("/backups");
    await swarm.deploy(copyFile());
    expect(runsOn(swarm)).toEqual(["n3"]);
  });

  test("meets the constraints of a service without tasks, and runs this release", async () => {
    const swarm = new CopySwarm();
    swarm.setLevel("n2", featureLevels.previews - 1);
    await swarm.deploy(copyFile("deploy: {replicas: 0, placement: {constraints: [node.id==n2]}}"));
    expect(swarm.restores.size).toBe(0);
    swarm.setLevel("n2");
    await swarm.settle();
    expect(swarm.volume()).toMatchObject({ state: "ready", nodeId: "n2" });
  });

  test("is replaced by another one if it has no room or goes down", async () => {
    const swarm = new CopySwarm();
    swarm.restore = () => (swarm.restores.size === 1 ? "no space left" : "hangs");
    await swarm.deploy(copyFile());
    swarm.cluster.setNode(swarm.volume().transfer?.nodeId ?? "", { state: "down" });
    swarm.restore = () => null;
    await swarm.settle();
    const tried = [...swarm.restores.values()];
    expect([new Set(tried).size, runsOn(swarm)]).toEqual([3, tried.slice(-1)]);
  });
});

describe("a failed copy", () => {
  const forceUpdate = (swarm: CopySwarm) =>
    swarm.update("st_db", (spec) => ({ ...spec, task: { ...spec.task, forceUpdate: 1 } }));

  test.for<[string, (swarm: CopySwarm) => unknown, string]>([
    ["a deployment", (swarm) => swarm.deploy(copyFile()), "a"],
    ["a forced update", forceUpdate, "a"],
    [
      "a new backup, as after retention has removed the snapshot",
      (swarm) => swarm.backUp("b"),
      "b",
    ],
  ])("starts no task, and is tried again after %s", async ([, act, digit]) => {
    const swarm = new CopySwarm();
    swarm.restore = () => "no matching ID in /secret/path";
    await swarm.deploy(copyFile());
    expect([state(swarm), swarm.restores.size, swarm.assignedNodes()]).toEqual(["failed", 3, []]);
    const { error } = swarm.liveTasks()[0]?.status ?? {};
    expect(error).toContain("st_db was not copied from shop_db: the restore has failed 3 times");
    expect(error).not.toContain("/secret/path");
    swarm.restore = () => null;
    await act(swarm);
    await swarm.settle();
    expect([runsOn(swarm).length, swarm.volume().initialCopy?.snapshot.id[0]]).toEqual([1, digit]);
  });

  test("stays canceled, and the volume starts empty only without the label", async () => {
    const swarm = new CopySwarm();
    swarm.restore = () => "hangs";
    await swarm.deploy(copyFile());
    await swarm.backend.managedVolumes.cancel("st_db");
    await swarm.settle();
    expect([state(swarm), swarm.restores.size, swarm.assignedNodes()]).toEqual(["failed", 1, []]);
    await swarm.deploy(copyFile().replace("shoal.volume.from: 'shop_db'", ""));
    expect([runsOn(swarm).length, swarm.restores.size]).toEqual([1, 1]);
  });

  test("does not stop the task that an update would replace", async () => {
    const swarm = new CopySwarm();
    await swarm.deploy("services: {db: {image: 'db:1'}}");
    const [old] = swarm.liveTasks();
    swarm.restore = () => "broken";
    await swarm.deploy(copyFile());
    expect(swarm.liveTasks()).toMatchObject([{ id: old?.id, status: { state: "running" } }]);
    swarm.restore = () => null;
    swarm.backUp("b");
    await swarm.settle();
    expect(swarm.liveTasks()).toMatchObject([
      { volumes: [{ name: "st_db" }], status: { state: "running" } },
    ]);
  });

  test("fails an atomic deployment", async () => {
    const swarm = new CopySwarm();
    swarm.restore = () => "broken";
    const options = { ...noOptions, atomic: { wantsBackup: false } };
    await swarm.backend.stacks.deploy(defineStack(copyFile(step)), options);
    await swarm.settle();
    const [first] = await swarm.backend.stacks.history("st");
    expect(first?.Rollout?.Message).toContain("volume st_db was not copied from shop_db");
    swarm.restore = () => null;
    await swarm.backend.stacks.deploy(defineStack(copyFile(step)), options);
    await swarm.settle();
    expect((await swarm.backend.stacks.history("st")).at(-1)?.Rollout?.Phase).toBe("succeeded");
  });

  test("ends `stack deploy --wait`, which shows the progress before", async () => {
    const swarm = new CopySwarm();
    const { services, tasks, stacks, networks, secrets, configs, managedVolumes } = swarm.backend;
    const list: typeof services.list = async (...args) => {
      await swarm.cluster.clock.advance(4_000);
      return await services.list(...args);
    };
    const parts = {
      tasks,
      stacks: withTimedEvents(stacks),
      networks,
      secrets,
      configs,
      managedVolumes,
    };
    const server = await serve(undefined, (all) => ({
      ...all,
      ...parts,
      services: { ...services, list },
    }));
    onTestFinished(() => server.close());
    const failsAt = swarm.cluster.clock.now() + 10_000;
    swarm.restore = () => (swarm.cluster.clock.now() < failsAt ? "hangs" : "wrong password");
    const args = ["stack", "deploy", "--resolve-image=never", "--wait", "-c", "-", "st"];
    const env = { DOCKER_HOST: `unix://${server.socketPath}` };
    const { code, out, err } = await runCli(args, env, copyFile(step));
    expect(out).toContain("st_db: volume st_db is being copied from shop_db on n");
    expect(err).toMatch(/starts as a copy.*stack st failed: .*was not copied.*wrong password/s);
    expect(code).toBe(1);
  });
});

test("the removal of its service ends a copy", async () => {
  const swarm = new CopySwarm();
  swarm.restore = () => "hangs";
  await swarm.deploy(copyFile());
  await swarm.backend.services.remove("st_db");
  await swarm.settle();
  expect([swarm.volume().transfer, nodesWithSecret(swarm)]).toEqual([null, []]);
  await swarm.backend.managedVolumes.remove({ name: "st_db", node: null, isForced: false });
  expect(swarm.view.table("volumes").size).toBe(1);
});

test("a copy whose node is lost starts again from the newest backup once it is forgotten", async () => {
  const swarm = new CopySwarm();
  await swarm.deploy(copyFile());
  const lost = swarm.volume();
  swarm.cluster.offlineNodes.add(lost.nodeId ?? "");
  swarm.cluster.setNode(lost.nodeId ?? "", { state: "down" });
  swarm.backUp("b");
  expect((await swarm.backend.managedVolumes.get("st_db")).notice).toContain(
    '"shoal volume forget st_db" to start with a new copy of shop_db',
  );
  await swarm.backend.managedVolumes.forget("st_db", false);
  await swarm.settle();
  expect(swarm.volume()).toMatchObject({
    state: "ready",
    initialCopy: { snapshot: { id: "b".repeat(64) } },
  });
  expect(swarm.volume().lineage).not.toBe(lost.lineage);
});

test("any lost volume of a stack that expires gets advice that a deployer may follow", async () => {
  const swarm = new CopySwarm();
  const file = copyFile().replace("volume.from: 'shop_db'", "volume: pinned");
  await swarm.backend.stacks.deploy({ ...defineStack(file), expires: 3_600_000 }, noOptions);
  await swarm.settle();
  swarm.cluster.setNode(swarm.volume().nodeId ?? "", { state: "down" });
  expect((await swarm.backend.managedVolumes.get("st_db")).notice).toContain(
    'run "shoal stack rm --volumes st" and deploy the stack again',
  );
});

test.for<[number | "never", string]>([
  ["never", '"shoal stack rm st" and deploy'],
  [3_600_000, '"shoal stack rm --volumes st" and deploy'],
])(
  "a stack with a release step gets a second copy only as a whole (%s)",
  async ([expires, advice]) => {
    const swarm = new CopySwarm();
    const deploy = async () => {
      await swarm.backend.stacks.deploy({ ...defineStack(copyFile(step)), expires }, noOptions);
      await swarm.settle();
    };
    await deploy();
    const nodeId = swarm.volume().nodeId ?? "";
    swarm.cluster.offlineNodes.add(nodeId);
    swarm.cluster.setNode(nodeId, { state: "down" });
    expect((await swarm.backend.managedVolumes.get("st_db")).notice).toContain(advice);
    await swarm.backend.managedVolumes.forget("st_db", false);
    await swarm.settle();
    await deploy();
    expect([state(swarm), swarm.restores.size]).toEqual(["failed", 1]);
    expect((await swarm.backend.managedVolumes.get("st_db")).notice).toContain(advice);
    await swarm.backend.services.remove("st_db");
    await swarm.settle();
    await deploy();
    expect([state(swarm), swarm.restores.size]).toEqual(["ready", 2]);
  },
);

test.for<[string, string, ((swarm: CopySwarm) => void)?]>([
  [copyFile("", "shop_x"), "the swarm has no managed volume shop_x"],
  [copyFile("", "shop_db", "name: shop_db"), "a volume cannot be a copy of itself"],
  [copyFile("", "shop_{{.Task.Slot}}"), "the source cannot be a template"],
  [copyFile("deploy: {mode: global}"), "a global service has a separate volume on every node"],
  [
    copyFile(),
    'no backup yet; make one with "shoal volume backup shop_db"',
    (swarm) => swarm.setVolume("shop_db", { backup: undefined }),
  ],
  [
    copyFile(),
    "give it the label shoal.backup=SECRET",
    (swarm) => swarm.setVolume("shop_db", { labels: {}, backup: undefined }),
  ],
  [
    copyFile(),
    "does not support the label shoal.volume.from",
    (swarm) => {
      swarm.setLevel("n1", featureLevels.previews - 1);
      swarm.cluster.setNode("n1", { manager: { raftId: "r", address: "192.0.2.2:2377" } });
    },
  ],
])("refusal %#", async ([file, reason, arrange]) => {
  const swarm = new CopySwarm();
  arrange?.(swarm);
  await expect(swarm.deploy(file)).rejects.toThrow(reason);
  expect(swarm.view.table("services").size).toBe(0);
});

describe("a deployer", () => {
  const addUser = (swarm: CopySwarm, rights: Partial<UserSpec>) =>
    swarm.addUser({
      name: "ci",
      role: "deployer",
      stacks: ["st"],
      shares: [],
      ports: [],
      grants: ["managers"],
      ...rights,
    });
  const advice = "`shoal user update ci --share-add copy:shop_db`";

  test.for<[Partial<UserSpec>]>([[{ shares: ["copy:shop_db"] }], [{ stacks: ["st", "shop"] }]])(
    "copies with %j",
    async ([rights]) => {
      const swarm = new CopySwarm();
      await swarm.begin(copyFile(), "st", addUser(swarm, rights));
      await swarm.settle();
      expect(runsOn(swarm)).toHaveLength(1);
    },
  );

  test("sees that a copy waits for a node, although it sees neither the source nor the users", async () => {
    const swarm = new CopySwarm();
    const backend = addUser(swarm, { shares: ["copy:shop_db"] });
    const keys = "deploy: {placement: {constraints: [node.labels.a==b]}}";
    await swarm.begin(copyFile(keys), "st", backend);
    await swarm.settle();
    expect((await backend.managedVolumes.get("st_db")).state).toBe("unplaced");
  });

  test("is not advised to get production's host name for a stack that expires", async () => {
    const swarm = new CopySwarm();
    const { stacks } = addUser(swarm, {
      shares: ["copy:shop_db"],
      grants: ["managers", "domain:*.pr.test"],
    });
    const deploy = (host: string) =>
      stacks.deploy(
        {
          ...defineStack(copyFile(`deploy: {labels: {shoal.http: "${host}:80"}}`)),
          expires: 3_600_000,
        },
        noOptions,
      );
    await expect(deploy("shop.test")).rejects.toThrow(
      /a name of its own that matches \*\.pr\.test;[^`]*$/,
    );
    expect((await deploy("st.pr.test")).ExpiresAt).toBeDefined();
  });

  test.for([
    [copyFile("ports: ['8080:80']"), "remove the port"],
    [copyFile("", "shop_db", "name: shop_files"), "a volume of its own"],
  ])(
    "is first advised to keep a preview apart from production (%#)",
    async ([file = "", advice]) => {
      const { stacks } = addUser(new CopySwarm(), { shares: ["copy:shop_db"] });
      const deployment = stacks.deploy({ ...defineStack(file), expires: 3_600_000 }, noOptions);
      await expect(deployment).rejects.toThrow(advice);
    },
  );

  test("inherits the backup labels of production only in a stack that expires, where they are dropped", async () => {
    const swarm = new CopySwarm();
    const { stacks } = addUser(swarm, { shares: ["copy:shop_db"] });
    const file = copyFile().replace(
      "{shoal.",
      "{shoal.backup: offsite, shoal.backup.keep: 7d, shoal.",
    );
    const deploy = (expires: number | "never") =>
      stacks.deploy({ ...defineStack(file), expires }, noOptions);
    await expect(deploy("never")).rejects.toThrow(/with --expires.*--share-add backup:offsite/);
    const options = { showValues: false, signal: new AbortController().signal };
    const plan = await stacks.plan({ ...defineStack(file), expires: 3_600_000 }, options);
    expect(plan).toMatchObject({ Fits: true, Warnings: [expect.stringMatching(/old$/)] });
    await deploy(3_600_000);
    await swarm.settle();
    expect(runsOn(swarm)).toHaveLength(1);
    expect(Object.keys(swarm.volume().labels).join()).not.toContain("shoal.backup");
    expect(findVolumeLifetime(swarm.view, swarm.volume())?.stack).toBe("st");
    expect((await deploy(3_600_000)).Steps.map(({ Action }) => Action)).toEqual(["none", "none"]);
    await expect(deploy("never")).rejects.toThrow("--share-add backup:offsite");
  });

  test("gets the same refusal for another stack's volume, a shared one and none", async () => {
    const swarm = new CopySwarm();
    const backend = addUser(swarm, { shares: ["volume:shop_db", "backup:offsite"] });
    const refusal = () => swarm.begin(copyFile(), "st", backend).catch(String);
    const existing = await refusal();
    swarm.commit(removeRow("volumes", swarm.volume("shop_db")));
    expect([existing, await refusal()]).toEqual([expect.stringContaining(advice), existing]);
  });

  test("cannot copy a backup that was taken while its volume belonged to another stack", async () => {
    const swarm = new CopySwarm();
    swarm.backUp("b", "blog");
    const backend = addUser(swarm, { stacks: ["st", "shop"] });
    await expect(swarm.begin(copyFile(), "st", backend)).rejects.toThrow(advice);
  });

  test("cannot mount the source with the right to copy it", async () => {
    const swarm = new CopySwarm();
    const file =
      "services: {db: {image: a, volumes: ['shop_db:/a']}}\nvolumes: {shop_db: {external: true}}";
    const backend = addUser(swarm, { shares: ["copy:shop_db"] });
    await expect(swarm.begin(file, "st", backend)).rejects.toThrow("may not mount volume shop_db");
  });

  test("gets no copy for a new slot while the share is removed", async () => {
    const swarm = new CopySwarm();
    const file = copyFile("", "shop_db", "name: 'st_db-{{.Task.Slot}}'");
    await swarm.begin(file, "st", addUser(swarm, { shares: ["copy:shop_db"] }));
    await swarm.settle();
    const share = (shares: readonly string[]) => {
      const user = findUser(swarm.view, "ci");
      swarm.commit(updateRow("users", user, { spec: { ...user.spec, shares } }));
    };
    share([]);
    await swarm.update("st_db", (spec) => ({ ...spec, mode: { kind: "replicated", replicas: 2 } }));
    expect([state(swarm, "st_db-2"), runsOn(swarm).length]).toEqual(["failed", 1]);
    share(["copy:shop_db"]);
    await swarm.settle();
    expect(runsOn(swarm)).toHaveLength(2);
  });
});
