/** Produces the states in which Shoal advises a command about a volume, and runs that command. */
import { existsSync } from "node:fs";
import { appendFile, mkdir, readdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { must, programs, run, until } from "../lib/command.ts";
import { ManagedVolumes, managedMount } from "../lib/managed-volumes.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("vrec", 1, 2);
const services = new Services(swarm);
const volumes = new ManagedVolumes(swarm);
const [manager = "", first = "", second = ""] = swarm.machines;
const follow = "shoal.volume=follow";
const onNode = (machine: string) => ["--constraint", `node.hostname==${machine}`];
const quickRestart = ["--restart-delay", "100ms"];

const addRow = (machine: string, name: string, row: string) =>
  appendFile(join(volumes.dataDirectory(machine, name), "rows"), `${row}\n`);
const readRows = async (machine: string, name: string) =>
  (await readFile(join(volumes.dataDirectory(machine, name), "rows"), "utf8")).trim().split("\n");

/** Starts a service with one row on `first`, and then allows it on both workers. */
async function startOnFirst(name: string, ...labels: string[]): Promise<void> {
  const placement = [...onNode(first), "--constraint", "node.role==worker"];
  await services.create(name, [...placement, ...quickRestart, ...managedMount(name, ...labels)]);
  await services.placedOn(name, [first]);
  await services.update(name, "--constraint-rm", `node.hostname==${first}`);
  await addRow(first, name, "one");
}

async function refusal(...args: string[]): Promise<string> {
  const { code, err } = await volumes.run(...args);
  expect(code, err).toBe(1);
  return err;
}

async function removeWithData(name: string): Promise<void> {
  await services.remove(name);
  await volumes.shoal("volume", "rm", "--force", name);
}

test("after the directory has vanished, forget starts the task with an empty volume", async () => {
  await startOnFirst("van", follow);
  const vanish = () => rm(volumes.dataDirectory(first, "van"), { recursive: true });
  await services.update("van", "--constraint-add", `node.hostname==${first}`);
  await vanish();
  await services.update("van", "--force");
  const missing = await volumes.explained("van", /is missing/);
  const before = await volumes.get("van");
  expect(await refusal("volume", "adopt", "van", second)).toContain("has no data under this name");
  expect(await volumes.get("van")).toEqual(before);
  await volumes.follow(missing, /forget/);
  await services.placedOn("van", [first]);
  expect(await readdir(volumes.dataDirectory(first, "van"))).toEqual([]);

  await services.remove("van");
  await services.containersGone("van");
  await vanish();
  await volumes.shoal("volume", "forget", "van");
  await swarm.docker(first, "volume", "rm", "-f", "van");
  await services.create("van", [...onNode(first), ...managedMount("van", follow)]);
  await services.placedOn("van", [first]);
  await services.remove("van");
  await volumes.shoal("volume", "rm", "van");
});

test("while a node is down its data is waited for, and its copy is kept when it returns", async () => {
  await startOnFirst("log", follow, "shoal.volume.standby=5s");
  const mounts = ["-v", "late:/data", "-v", "unwanted:/other"];
  await swarm.docker(first, "run", "--rm", ...mounts, "busybox", "touch", "/data/file");
  const writtenAt = Date.now();
  const { Lineage } = await volumes.until(
    "log",
    ({ Standby }) => Date.parse(Standby?.TakenAt ?? "") > writtenAt,
  );
  await swarm.machine("kill", first);
  await addRow(first, "log", "only here");
  await volumes.follow(await volumes.explained("log", /which is down/), /promote/);
  await services.placedOn("log", [second]);
  await addRow(second, "log", "after the promotion");

  await services.create("late", managedMount("late", follow));
  await services.create("fresh", managedMount("fresh", follow));
  await volumes.explained("late", /vrec-w1 may have it, and is down/);
  await services.settled("fresh", 1);
  await services.create("unwanted", [...onNode(second), ...managedMount("unwanted", follow)]);
  await volumes.follow(await volumes.explained("unwanted", /may have it/), /forget/);
  await services.placedOn("unwanted", [second]);
  await swarm.machine("start", first);
  await services.placedOn("late", [first]);
  expect(await readdir(volumes.dataDirectory(first, "late"))).toEqual(["file"]);

  const advice = await volumes.explained("log", /is kept on vrec-w1/);
  const [kept = ""] = (await volumes.get("log")).KeptCopies;
  await volumes.until(kept, ({ State }) => State === "kept");
  expect(await volumes.shoal("volume", "ls")).toMatch(/log-replaced-\w+ +pinned +vrec-w1 +kept/);
  const cat = ["run", "--rm", "-v", `${kept}:/d:ro`, "busybox", "cat", "/d/rows"];
  expect(await swarm.docker(first, ...cat)).toBe("one\nonly here");
  expect(await swarm.docker(first, "volume", "prune", "-af")).not.toContain(kept);
  expect((await swarm.dockerRun(first, ["volume", "rm", kept])).err).toContain("no other copy has");
  expect(await refusal("volume", "adopt", "log", first)).toContain(`--copy ${kept} log`);

  await volumes.follow(advice, /adopt --copy/);
  await services.placedOn("log", [first]);
  expect(await readRows(first, "log")).toEqual(["one", "only here"]);
  const switched = await volumes.until("log", ({ Notice }) =>
    Notice.includes("is kept on vrec-w2"),
  );
  const [other = ""] = switched.KeptCopies;
  expect([switched.Lineage, await readRows(second, other)]).toEqual([
    Lineage,
    ["one", "after the promotion"],
  ]);
  await volumes.until(other, ({ State }) => State === "kept");
  await volumes.follow(await refusal("volume", "rm", other), /rm --force/);
  expect(existsSync(volumes.dataDirectory(second, other))).toBe(false);
  await Promise.all(["log", "late", "fresh", "unwanted"].map(removeWithData));
  expect(await volumes.shoal("volume", "ls", "-q")).toBe("");
});

test("pinned volumes on two nodes are moved together, and away from a drained node", async () => {
  for (const [machine, name] of [
    [first, "left"],
    [second, "right"],
  ] as const) {
    await swarm.docker(machine, "volume", "create", "--label", "shoal.volume=pinned", name);
    await volumes.until(name, ({ State }) => State === "ready");
  }
  await services.create("both", [...managedMount("left"), "--mount", "source=right,target=/right"]);
  await volumes.follow(await volumes.explained("both", /but volume right is on/), /move/);
  await services.placedOn("both", [first]);
  await volumes.follow(await refusal("volume", "adopt", "left", second), /move/, { NODE: second });
  await services.placedOn("both", [second]);
  await services.docker("node", "update", "--availability", "drain", second);
  await volumes.follow(await volumes.explained("both", /is pinned to/), /move/, { NODE: first });
  await services.placedOn("both", [first]);
  await services.docker("node", "update", "--availability", "active", second);
  await services.remove("both");
  await volumes.shoal("volume", "rm", "left", "right");
});

test("an ordinary volume is removed on any node", async () => {
  for (const machine of [first, second]) {
    await swarm.docker(machine, "run", "--rm", "-v", "plain:/data", "busybox", "touch", "/data/f");
  }
  const several = await until("both nodes to list the volume", async () => {
    const text = await refusal("volume", "rm", "plain");
    return text.includes("2 nodes") ? text : null;
  });
  expect((await swarm.dockerRun(manager, ["volume", "rm", "plain"])).err).toContain(
    'run "shoal volume rm plain"',
  );
  const loss = await volumes.follow(several, /--node/, { NODE: first }).catch(String);
  expect(loss).toContain("is the only copy");
  await volumes.follow(loss, /--force/);
  expect([first, second].map((node) => existsSync(volumes.dataDirectory(node, "plain")))).toEqual([
    false,
    true,
  ]);
  expect(await refusal("volume", "rm", "nothing")).toContain("volume nothing not found");
});

test("data that a task left behind before its volume was managed can be chosen", async () => {
  await startOnFirst("ov");
  await services.update("ov", "--constraint-add", `node.hostname==${second}`);
  await services.placedOn("ov", [second]);
  await addRow(second, "ov", "started empty");
  const mount = `source=ov,target=/data,volume-label=${follow},volume-label=shoal.volume.writers=one`;
  await services.update("ov", "--mount-add", mount);
  await services.update("ov", "--constraint-rm", `node.hostname==${second}`);
  const { Notice } = await volumes.until("ov", ({ Notice }) => Notice.includes("another volume"));
  expect(await refusal("volume", "move", "ov", first)).toContain("may have data that you need");
  expect(await refusal("volume", "adopt", "ov", first)).toContain(`adopt --force ov ${first}`);
  expect(await refusal("volume", "adopt", "-f", "ov", second)).toContain("its data is available");
  expect(await refusal("volume", "promote", "ov")).toContain("its data is available");
  await volumes.follow(Notice, /adopt --force/);
  await services.placedOn("ov", [first]);
  const { KeptCopies } = await volumes.until("ov", ({ KeptCopies }) => KeptCopies.length === 1);
  const [kept = ""] = KeptCopies;
  expect([await readRows(first, "ov"), await readRows(second, kept)]).toEqual([
    ["one"],
    ["started empty"],
  ]);
  const { Labels } = await volumes.until(kept, ({ State }) => State === "kept");
  expect(Labels).toMatchObject({ "shoal.volume.writers": "one" });

  await swarm.docker(manager, "volume", "create", "ov");
  const stray = await volumes.until("ov", ({ Notice }) =>
    Notice.includes(`${manager} has another`),
  );
  await volumes.follow(stray.Notice, /rm --node/);
  await volumes.until("ov", ({ Notice }) => !Notice.includes(`${manager} has another`));
  await removeWithData("ov");
  const switchBack = ["volume", "adopt", "--copy", kept, "ov"];
  expect(await refusal(...switchBack)).toContain("deploy its service again first");
  await services.create("ov", managedMount("ov", follow));
  await services.settled("ov", 1);
  await volumes.shoal(...switchBack);
  await services.placedOn("ov", [second]);
  expect(await readRows(second, "ov")).toEqual(["started empty"]);
  await removeWithData("ov");
});

test("docker volume rm needs force for a managed volume with data", async () => {
  for (const name of ["idle", "gone"]) {
    await startOnFirst(name, follow);
    await services.docker("service", "scale", "-d", `${name}=0`);
    await services.containersGone(name);
    const { err } = await swarm.dockerRun(first, ["volume", "rm", name]);
    expect(err).toContain(`in use by service ${name}, which would lose its data`);
    expect(err).toContain(`"docker volume rm --force ${name}"`);
    expect(await readRows(first, name)).toEqual(["one"]);
  }
  await swarm.docker(first, "volume", "rm", "--force", "idle");
  await volumes.until("idle", ({ State }) => State === "missing");
  await removeWithData("idle");
  await services.remove("gone");
  await expect
    .poll(async () => (await swarm.dockerRun(first, ["volume", "rm", "gone"])).err)
    .toContain("it is a managed volume, and has data");
  await swarm.docker(first, "volume", "rm", "--force", "gone");
});

test("a deployer removes its own volumes, and cannot mount those of a removed stack", async () => {
  await volumes.shoal("user", "create", "ana", "--role", "deployer", "--stack", "shop");
  const directory = join(swarm.storage, "ana");
  await mkdir(directory);
  const shoal = join(programs, "shoal");
  await must("sh", ["-c", '"$0" user context ana | tar -x -C "$1"', shoal, directory], {
    env: swarm.dockerEnvironment(manager),
  });
  const env = {
    DOCKER_HOST: `tcp://${(await swarm.addresses()).get(manager)}:2378`,
    DOCKER_TLS_VERIFY: "1",
    DOCKER_CERT_PATH: join(directory, "tls/docker"),
    DOCKER_CONFIG: directory,
  };
  const create = (name: string, ...flags: string[]) => {
    const head = ["service", "create", "-d", "--no-resolve-image", "--stop-signal", "KILL"];
    const owner = ["--name", name, "--label", "com.docker.stack.namespace=shop", ...onNode(first)];
    return run("docker", [...head, ...owner, ...flags, "busybox", "sleep", "1d"], { env });
  };
  // This service names the volume before it exists, so only its node can refuse it later.
  expect(
    await create("shop_early", "--replicas", "0", ...managedMount("shop_admin_plain")),
  ).toMatchObject({ code: 0 });
  const placement = { constraints: [`node.hostname==${first}`] };
  const mounts = ["plain:/plain", "managed:/managed"];
  await volumes.deploy("shop_admin", {
    services: {
      x: {
        image: "busybox",
        command: "sleep 1d",
        stop_signal: "KILL",
        volumes: mounts,
        deploy: { placement },
      },
    },
    volumes: { plain: {}, managed: { labels: { "shoal.volume": "pinned" } } },
  });
  await services.settled("shop_admin_x", 1);
  await services.docker("stack", "rm", "shop_admin");
  await services.containersGone("shop_admin_x");
  // A node announces a new volume after a short delay. Until then, only the node can refuse it.
  await until("the managers to know the ordinary volume", async () => {
    const flags = ["--replicas", "0", ...managedMount("shop_admin_plain")];
    const isAccepted = (await create("shop_probe", ...flags)).code === 0;
    if (isAccepted) await services.remove("shop_probe");
    return !isAccepted;
  });

  for (const name of ["shop_admin_plain", "shop_admin_managed"]) {
    expect((await create("shop_x", ...managedMount(name))).err).toContain(
      "must not belong to another stack",
    );
    expect((await run(shoal, ["volume", "rm", "-f", name], { env })).err).toContain("not found");
  }
  await services.docker("service", "scale", "-d", "shop_early=1");
  await services.until(
    "shop_early",
    "a refused task",
    (rows) =>
      rows.some(({ Status }) => Status.Err?.includes("has the data of another stack")) || null,
  );
  await services.remove("shop_early");

  expect(await create("shop_db", ...managedMount("shop_db", follow))).toMatchObject({ code: 0 });
  await services.settled("shop_db", 1);
  await addRow(first, "shop_db", "one");
  expect((await run(shoal, ["volume", "rm", "-f", "shop_db"], { env })).err).toContain(
    "in use by service shop_db",
  );
  await must("docker", ["service", "rm", "shop_db"], { env });
  for (const flags of [[], ["--force"]]) {
    expect(await run("docker", ["volume", "rm", ...flags, "shop_db"], { env })).toMatchObject({
      code: 1,
      err: expect.stringContaining('it is on vrec-w1, so run "shoal volume rm shop_db"'),
    });
  }
  expect((await run(shoal, ["volume", "rm", "shop_db"], { env })).err).toContain("--force shop_db");
  await must(shoal, ["volume", "rm", "--force", "shop_db"], { env });
  expect(existsSync(volumes.dataDirectory(first, "shop_db"))).toBe(false);
});

test("a swarm that is restored from a backup older than a move finds the volume", async () => {
  await startOnFirst("db", follow);
  const file = join(swarm.storage, "swarm.shoal");
  await volumes.shoal("swarm", "backup", file);
  await volumes.shoal("volume", "move", "db", second);
  await services.placedOn("db", [second]);
  await addRow(second, "db", "after the move");
  const { Lineage } = await volumes.get("db");
  await startOnFirst("newer", follow);

  await swarm.machine("kill", second);
  await services.docker("swarm", "leave", "--force");
  const address = await swarm.machine("ip", manager);
  await volumes.shoal("swarm", "restore", "--advertise-addr", address, file);
  await until(
    "the search",
    async () => (await volumes.get("db")).Notice.includes("vrec-w2 may have it") || null,
    90_000,
  );
  await swarm.machine("start", second);
  await services.placedOn("db", [second], 60_000);
  expect(await readRows(second, "db")).toEqual(["one", "after the move"]);
  expect(await volumes.get("db")).toMatchObject({ State: "ready", Lineage });

  await services.containersGone("newer");
  expect(await swarm.docker(first, "volume", "prune", "-af")).not.toContain("newer");
  await services.create("newer", managedMount("newer", follow));
  await services.placedOn("newer", [first]);
  expect(await readRows(first, "newer")).toEqual(["one"]);
  await removeWithData("newer");
});

test("a node that has left and joined again gives its volume back", async () => {
  await swarm.docker(second, "swarm", "leave");
  const advice = await volumes.explained("db", /has left the swarm/);
  await until("the removal of the task", async () =>
    (await swarm.docker(second, "ps", "-aq")) === "" ? true : null,
  );
  expect(await swarm.docker(second, "volume", "prune", "-af")).not.toContain("db");
  const token = await services.docker("swarm", "join-token", "-q", "worker");
  await swarm.docker(second, "swarm", "join", "--token", token, await swarm.machine("ip", manager));
  await volumes.follow(advice, /node rm/);
  await swarm.nodeIs(manager, second, "ready");
  await volumes.follow(advice, /adopt/, { NODE: second });
  await services.placedOn("db", [second]);
  expect(await readRows(second, "db")).toEqual(["one", "after the move"]);
});

test("a forced new cluster stops waiting when its lost node is removed", async () => {
  await services.docker("service", "scale", "-d", "db=0");
  await services.containersGone("db");
  await swarm.machine("kill", first);
  const address = await swarm.machine("ip", manager);
  await services.docker("swarm", "init", "--force-new-cluster", "--advertise-addr", address);
  await services.docker("service", "scale", "-d", "db=1");
  await volumes.follow(await volumes.explained("db", /vrec-w1 may have it/), /node rm/);
  await services.placedOn("db", [second]);
  expect(await readRows(second, "db")).toEqual(["one", "after the move"]);
});
