/**
 * Verifies that a five-node swarm survives the loss of a worker and then of its leader. Powers off
 * network-namespace nodes while services run.
 */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { programs, run, until } from "../lib/command.ts";
import { webCommand } from "../lib/swarm.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("fail", 3, 2);

const quick = ["--restart-delay", "200ms", "--stop-signal", "KILL"];
const create = ["service", "create", "-d", "--no-resolve-image", ...quick];

test("a dead worker's tasks move as the simulation predicted, and the worker rejoins", async () => {
  const [m1 = ""] = swarm.managers;
  const [w1 = ""] = swarm.workers;
  await swarm.docker(m1, "network", "create", "-d", "overlay", "front");
  await swarm.docker(
    m1,
    ...create,
    "--name",
    "web",
    "--network",
    "front",
    "--replicas",
    "8",
    "busybox",
    ...webCommand,
  );
  await swarm.converged(m1, "web", 8);
  const before = new Set((await swarm.running(m1, "web")).map(({ ID }) => ID));
  const { out: foretold } = await run(join(programs, "shoal"), ["simulate", "--without", w1], {
    env: swarm.dockerEnvironment(m1),
  });
  await swarm.machine("kill", w1);
  const tasks = await swarm.converged(m1, "web", 8, { notOn: [w1] });
  const names = new Map((await swarm.nodes(m1)).map((one) => [one.ID, one.Description.Hostname]));
  const moved = tasks.filter(({ ID }) => !before.has(ID));
  expect(moved.length).toBeGreaterThan(0);
  for (const { Slot, Status } of moved) {
    const hostname = await swarm.docker(m1, "exec", `web.${Slot}`, "hostname");
    expect(hostname).toBe(Status.ContainerStatus?.ContainerID?.slice(0, 12));
  }
  expect(
    [...foretold.matchAll(/^(web\.\d+) +\S+ +(\S+) /gm)]
      .map(([, task, to]) => `${task} ${to}`)
      .sort(),
  ).toEqual(moved.map(({ Slot, NodeID }) => `web.${Slot} ${names.get(NodeID ?? "")}`).sort());
  const addresses = tasks.flatMap(
    (task) => task.NetworksAttachments?.flatMap((one) => one.Addresses) ?? [],
  );
  expect(new Set(addresses).size).toBe(8);
  await swarm.machine("start", w1);
  await swarm.allReady(m1);
  // The worker's tasks were replaced while it was down, so none of them may still run there.
  await until("the worker to hold no task of web that is not its own", async () => {
    const all = await swarm.tasks(m1, "web");
    const wanted = all.filter((task) => task.DesiredState === "running");
    const ids = new Set(wanted.map((task) => task.Status.ContainerStatus?.ContainerID ?? ""));
    const containers = await swarm.api<{ Id: string; State: string }[]>(w1, "/containers/json");
    return containers.every((container) => ids.has(container.Id)) ? true : null;
  });
  expect((await swarm.running(m1, "web")).length).toBe(8);
});

test("any manager can access a task's container on any node", async () => {
  const [, m2 = ""] = swarm.managers;
  const [, w2 = ""] = swarm.workers;
  const say = ["sh", "-c", "echo hello; exec sleep 1d"];
  const there = ["--name", "far", "--constraint", `node.hostname==${w2}`, "busybox", ...say];
  await swarm.docker(m2, ...create, ...there);
  const [task] = await swarm.converged(m2, "far", 1);
  const id = task?.Status.ContainerStatus?.ContainerID ?? "";
  for (const name of ["far.1", `far.1.${task?.ID}`, id, id.slice(0, 12)]) {
    expect(await swarm.docker(m2, "exec", name, "hostname")).toBe(id.slice(0, 12));
  }
  const piped = await swarm.dockerRun(m2, ["exec", "-i", "far.1", "sh", "-c", "cat; exit 3"], "in");
  expect([piped.code, piped.out]).toEqual([3, "in"]);
  expect(await swarm.docker(m2, "logs", "far.1")).toBe("hello");
  expect(await swarm.docker(m2, "top", "far.1")).toContain("sleep 1d");
  expect(await swarm.docker(m2, "inspect", "-f", "{{.Id}}", "far.1")).toBe(id);
  expect(await swarm.docker(m2, "stats", "--no-stream", "--format", "{{.ID}}", "far.1")).toBe(
    id.slice(0, 12),
  );
  await swarm.docker(m2, "cp", "/etc/hostname", "far.1:/tmp/copy");
  const copy = join(swarm.storage, "copy");
  await swarm.docker(m2, "cp", "far.1:/tmp/copy", copy);
  expect(await readFile(copy, "utf8")).toBe(await readFile("/etc/hostname", "utf8"));
  const { err } = await swarm.dockerRun(m2, ["exec", "far.2", "ls"]);
  expect(err).toContain("No such container: far.2");
  await swarm.docker(m2, "service", "rm", "far");
});

test("a worker fetches an image whose name only a follower knows", async () => {
  const [m1 = ""] = swarm.managers;
  const [, w2 = ""] = swarm.workers;
  const leader = await until("a leader", () => swarm.leader(m1));
  const [follower = ""] = swarm.managers.filter((machine) => machine !== leader);
  await swarm.docker(follower, "tag", "busybox", "rare:1");
  const there = ["--constraint", `node.hostname==${w2}`, "rare:1", "sleep", "1d"];
  await swarm.docker(leader, ...create, "--name", "rare", ...there);
  await swarm.converged(leader, "rare", 1);
  const idOn = (machine: string) => swarm.docker(machine, "images", "-q", "rare:1");
  expect(await idOn(w2)).toBe(await idOn(follower));
  await swarm.docker(leader, "service", "rm", "rare");
});

test("after the leader dies, another is elected, writes succeed, tasks keep running, and the old leader rejoins", async () => {
  const [m1 = ""] = swarm.managers;
  const leader = await until("a leader", () => swarm.leader(m1));
  const [witness = "", other = ""] = swarm.managers.filter((machine) => machine !== leader);
  const before = new Set((await swarm.running(witness, "web")).map((task) => task.ID));
  await swarm.machine("kill", leader);
  await swarm.docker(
    witness,
    ...create,
    "--name",
    "after",
    "--replicas",
    "2",
    "busybox",
    "sleep",
    "1d",
  );
  const next = await until("a new leader", () => swarm.leader(other));
  expect(next).not.toBe(leader);
  await swarm.converged(other, "after", 2, { notOn: [leader] });
  await swarm.converged(witness, "web", 8, { notOn: [leader] });
  const now = await swarm.running(witness, "web");
  const nodes = await swarm.nodes(witness);
  const dead = nodes.find((node) => node.Description.Hostname === leader)?.ID;
  // Tasks on the surviving nodes were not restarted.
  const kept = now.filter((task) => before.has(task.ID) && task.NodeID !== dead).length;
  expect(kept).toBeGreaterThanOrEqual(6);
  await swarm.machine("start", leader);
  await until("all managers reachable", async () => {
    const managers = (await swarm.nodes(witness)).filter((node) => node.Spec.Role === "manager");
    return managers.length === 3 &&
      managers.every(
        (node) => node.ManagerStatus?.Reachability === "reachable" && node.Status.State === "ready",
      )
      ? true
      : null;
  });
});

test("a promoted node can become the leader, and demotion makes it a worker again", async () => {
  const [m1 = ""] = swarm.managers;
  const [w2 = ""] = swarm.workers.slice(1);
  await swarm.docker(m1, "node", "promote", w2);
  await until("the promoted node to answer as a manager", async () => {
    const { code, out } = await swarm.dockerRun(w2, [
      "node",
      "ls",
      "--format",
      "{{.Hostname}} {{.ManagerStatus}}",
    ]);
    return code === 0 && out.includes(`${w2} Reachable`) ? true : null;
  });
  await swarm.docker(m1, "node", "demote", w2);
  await until("the demoted node to be a worker", async () => {
    const { code, err } = await swarm.dockerRun(w2, ["node", "ls"]);
    return code === 1 && err.includes("This node is not a swarm manager") ? true : null;
  });
  await until("the demoted node to stay a ready worker", async () => {
    const node = (await swarm.nodes(m1)).find((one) => one.Description.Hostname === w2);
    return node?.Spec.Role === "worker" &&
      node.ManagerStatus === undefined &&
      node.Status.State === "ready"
      ? true
      : null;
  });
  expect((await swarm.running(m1, "web")).length).toBe(8);
});

test("a worker that leaves has its tasks moved, is marked down, and can be removed", async () => {
  const [m1 = ""] = swarm.managers;
  const [w1 = ""] = swarm.workers;
  expect(await swarm.docker(w1, "swarm", "leave")).toContain("Node left the swarm.");
  await swarm.converged(m1, "web", 8, { notOn: [w1] });
  await swarm.nodeIs(m1, w1, "down");
  await swarm.docker(m1, "node", "rm", w1);
  expect((await swarm.nodes(m1)).some((node) => node.Description.Hostname === w1)).toBe(false);
  expect(await swarm.api<unknown[]>(w1, "/containers/json?all=true")).toEqual([]);
});

test("after two of three managers are lost, the third continues alone and returning nodes find it", async () => {
  const [m1 = "", m2 = "", m3 = ""] = swarm.managers;
  const [, w2 = ""] = swarm.workers;
  await swarm.docker(m1, "secret", "create", "kept", "/etc/hostname");
  await swarm.docker(m1, "node", "update", "--label-add", "place=attic", m2);
  const survivors = (await swarm.nodes(m1)).filter(
    ({ Description }) => ![m2, m3].includes(Description.Hostname),
  );
  const running = await swarm.running(m1, "web");
  const kept = running.filter(({ NodeID }) => survivors.some(({ ID }) => ID === NodeID));
  const token = await swarm.docker(m1, "swarm", "join-token", "-q", "worker");
  await Promise.all([swarm.machine("kill", m2), swarm.machine("kill", m3)]);
  await until("writes to fail", async () => {
    const { code } = await swarm.dockerRun(m1, ["service", "scale", "-d", "after=1"]);
    return code === 0 ? null : true;
  });
  const environment = swarm.dockerEnvironment(m1);
  const shoal = (...args: string[]) =>
    run(join(programs, "shoal"), ["swarm", "recover", ...args], { env: environment });
  const preview = await shoal("--dry-run");
  for (const lost of [m2, m3]) expect(preview.out).toMatch(new RegExp(`${lost} +\\S+ +no\\b`));
  expect((await shoal()).code).toBe(1);

  const worker = await swarm.dockerRun(w2, ["swarm", "init", "--force-new-cluster"]);
  expect(worker.err).toContain("This node is not a swarm manager. Worker nodes can't be used");
  const done = await swarm.docker(m1, "swarm", "init", "--force-new-cluster");
  expect(done).toContain("is now a manager.");
  expect(await swarm.docker(m1, "info", "--format", "{{.Swarm.Managers}}")).toBe("1");
  const { err } = await swarm.dockerRun(m1, ["info"]);
  const copy = /WARNING: (\S+) holds the swarm's state/.exec(err)?.[1] ?? "";
  expect(await readdir(copy)).toEqual(expect.arrayContaining(["certificates", "state.json"]));
  expect(await swarm.docker(m1, "secret", "ls", "--format", "{{.Name}}")).toBe("kept");
  expect(await swarm.docker(m1, "swarm", "join-token", "-q", "worker")).toBe(token);
  const web = await swarm.converged(m1, "web", 8, { notOn: [m2, m3] });
  // Containers on the surviving nodes kept running.
  expect(web.map(({ ID }) => ID)).toEqual(expect.arrayContaining(kept.map(({ ID }) => ID)));

  // Start them one at a time, because together they would form a majority of the old swarm.
  for (const lost of [m2, m3]) {
    await swarm.machine("start", lost);
    await until("a lost manager to be a worker of the new cluster", async () => {
      const node = (await swarm.nodes(m1)).find((one) => one.Description.Hostname === lost);
      return node?.Status.State === "ready" && node.Spec.Role === "worker" ? true : null;
    });
  }
  await swarm.docker(m1, "node", "promote", m2);
  await until("one of them to be a manager again", async () => {
    const { code, out } = await swarm.dockerRun(m2, [
      "node",
      "ls",
      "--filter",
      "node.label=place=attic",
      "--format",
      "{{.Hostname}} {{.ManagerStatus}}",
    ]);
    return code === 0 && out.trim() === `${m2} Reachable` ? true : null;
  });
});
