/**
 * Verifies that DNS names on overlay networks promptly reflect the running tasks on every node.
 * Tasks on three network-namespace nodes query their resolver while other tasks start, fail and
 * stop.
 */
import { beforeAll, describe, expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { addressesOf, at, isRunning, Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("names", 1, 2);
const services = new Services(swarm);
const [m1 = "", w1 = "", w2 = ""] = swarm.machines;

beforeAll(async () => {
  await services.docker("network", "create", "-d", "overlay", "front");
  await services.docker("network", "create", "-d", "overlay", "--internal", "back");
}, 120_000);

const once = ["--restart-condition", "none"];

/**
 * Returns the command for a task that repeatedly resolves `name` and prints the distinct addresses.
 */
function asksFor(name: string): readonly string[] {
  const ask = `nslookup -type=a ${name} 2>/dev/null | grep '^Address: [0-9.]*$' | cut -d' ' -f2 | sort`;
  return ["sh", "-c", `while :; do echo "at" $(${ask}) "end"; sleep 0.1; done`];
}

describe("names and addresses", () => {
  test("service names, tasks.NAME, aliases and container names resolve on every node, but only on their networks", async () => {
    await services.create("web", ["--replicas", "3", "--network", "name=front,alias=www"]);
    const rows = await services.settled("web", 3);
    const addresses = rows.flatMap(addressesOf).sort();
    expect(new Set(addresses).size).toBe(3);
    const [first] = rows;
    const names = ["tasks.web", "tasks.www", "web", "www", "WEB"];
    const ask = names.map(
      (name) =>
        `nslookup -type=a ${name} | grep '^Address: [0-9.]*$' | cut -d' ' -f2 | sort | tr '\\n' ' '; echo ${name}`,
    );
    const container = `nslookup -type=a web.1.${first?.ID} | grep '^Address: [0-9.]*$' | cut -d' ' -f2; echo done`;
    await services.create(
      "asks",
      [...once, "--mode", "global", "--network", "front"],
      "sh",
      "-c",
      [...ask, container].join("; "),
    );
    const printed = await until("all three to have asked", async () => {
      const text = await services.docker("service", "logs", "--raw", "asks");
      return (text.match(/^done$/gm)?.length ?? 0) === 3 ? text : null;
    });
    const all = [...addresses].sort().join(" ");
    for (const name of names) {
      const lines = printed.split("\n").filter((line) => line.endsWith(` ${name}`));
      const given = lines.map((line) => line.slice(0, -name.length).trim());
      if (name.startsWith("tasks.")) expect(given).toEqual([all, all, all]);
      // The service has one virtual IP, which is the same on every node and differs from all task
      // addresses.
      else expect([new Set(given).size, addresses.includes(given[0] ?? "")]).toEqual([1, false]);
    }
    const own = addressesOf(first ?? rows[0] ?? ({} as never))[0] ?? "";
    expect(printed.split("\n").filter((line) => line === own).length).toBe(3);
    // The names do not resolve on another network.
    await services.create(
      "stranger",
      [...once, "--network", "back"],
      "sh",
      "-c",
      "nslookup web; echo code $?; ip route | grep -c default; echo done",
    );
    const strange = await services.printed("stranger", /^done$/m);
    expect(strange).toMatch(/NXDOMAIN|can't find/);
    expect(strange).toContain("code 1");
    // An internal network has no external route.
    expect(strange.split("\n")).toContain("0");
    await services.remove("asks", "stranger");
  });

  test("a task on two networks has an interface on each, and resolves to its address on each", async () => {
    await services.create("both", ["--network", "front", "--network", "back"]);
    const [row] = await services.settled("both", 1);
    const addresses = addressesOf(row ?? ({} as never));
    expect(addresses).toHaveLength(2);
    await services.create("on-front", ["--network", "front"], ...asksFor("tasks.both"));
    await services.create("on-back", ["--network", "back"], ...asksFor("tasks.both"));
    const front = await services.printed("on-front", /^at [0-9.]+ end$/m);
    const back = await services.printed("on-back", /^at [0-9.]+ end$/m);
    const last = (text: string) => text.split("\n").at(-1);
    expect([last(front), last(back)].sort()).toEqual(
      [...addresses].map((address) => `at ${address} end`).sort(),
    );
    await services.remove("both", "on-front", "on-back");
  });

  test("a dead task is removed from DNS within seconds, and no address is used twice", async () => {
    await services.create(
      "probe",
      ["--constraint", `node.hostname==${w2}`, "--network", "front"],
      ...asksFor("tasks.flock"),
    );
    await services.create(
      "flock",
      [
        "--replicas",
        "4",
        "--constraint",
        "node.role==worker",
        "--restart-delay",
        "1h",
        "--network",
        "front",
      ],
      "sh",
      "-c",
      "sleep 1d & wait",
    );
    const rows = await services.settled("flock", 4);
    const knows = async (count: number) =>
      await until(`the probe to see ${count} tasks`, async () => {
        const text = await services.docker("service", "logs", "--raw", "--tail", "1", "probe");
        const seen = text.trim().split(" ").slice(1, -1);
        return seen.length === count ? seen : null;
      });
    expect([...(await knows(4))].sort()).toEqual(rows.flatMap(addressesOf).sort());
    const hosts = await services.hosts();
    const victim = rows.find((row) => hosts.get(row.NodeID ?? "") === w1);
    await swarm.machine("ssh", w1, "kill", "-9", String(victim?.Status.ContainerStatus?.PID));
    const failed = await services.until("flock", "the failure", (now) => {
      return now.find((row) => row.ID === victim?.ID && row.Status.State === "failed") ?? null;
    });
    expect(failed.Status.Err).toBe("task: non-zero exit (137)");
    const survivors = rows.filter((row) => row !== victim).flatMap(addressesOf);
    expect([...(await knows(3))].sort()).toEqual(survivors.sort());
    const lines = (await services.docker("service", "logs", "--raw", "-t", "probe")).split("\n");
    const gone = lines.find(
      (line) =>
        line.split(" ").length === 6 &&
        at(line.split(" ")[0] ?? "") >= at(failed.Status.Timestamp) - 50,
    );
    expect(at(gone?.split(" ")[0] ?? "") - at(failed.Status.Timestamp)).toBeLessThan(5_000);
    await services.docker("service", "scale", "-d", "flock=5");
    await services.settled("flock", 4);
    await knows(4);
    await services.remove("flock", "probe");
  });

  test("two live tasks never share an address under churn", async () => {
    await services.docker(
      "network",
      "create",
      "-d",
      "overlay",
      "--subnet",
      "10.199.0.0/28",
      "small",
    );
    await services.create("churn", [
      "--replicas",
      "6",
      "--network",
      "small",
      "--restart-delay",
      "0s",
      "--update-parallelism",
      "3",
      "--update-monitor",
      "10ms",
    ]);
    await services.settled("churn", 6);
    const looks = services.watch("churn");
    for (const turn of ["1", "2", "3"]) {
      await services.update("churn", "--env-add", `TURN=${turn}`);
      await services.updated("churn", "completed");
    }
    await services.docker("service", "scale", "-d", "churn=2");
    await services.docker("service", "scale", "-d", "churn=8");
    await services.settled("churn", 8);
    for (const look of await looks()) {
      const used = look.filter(isRunning).flatMap(addressesOf);
      expect(new Set(used).size).toBe(used.length);
    }
    const refused = await swarm.dockerRun(m1, ["network", "rm", "small"]);
    expect([refused.code, refused.err]).toEqual([
      1,
      expect.stringMatching(/network \w{25} is in use by service \w{25}/),
    ]);
    await services.remove("churn");
    await services.containersGone("churn");
    await until("the network to be free", async () => {
      const { code } = await swarm.dockerRun(m1, ["network", "rm", "small"]);
      return code === 0 ? true : null;
    });
  });
});

test("standalone containers join an attachable network on every node, and stay attached when daemons die", async () => {
  await services.docker("network", "create", "-d", "overlay", "--attachable", "open");
  await services.create("shop", ["--network", "open"], "httpd", "-f", "-p", "80");
  await services.settled("shop", 1);
  const run = async (machine: string, name: string) =>
    await swarm.docker(
      machine,
      ...["run", "-d", "--name", name, "--hostname", `host-${name}`],
      ...["--restart", "always", "--network", "open", "--network-alias", `alias-${name}`],
      ...["busybox", "sh", "-c", "trap 'exit 3' TERM; sleep 1d & wait"],
    );
  const ids = new Map([
    ["one", await run(m1, "one")],
    ["two", await run(w1, "two")],
  ]);
  const namesOf = (name: string) => [
    ...[name, `alias-${name}`, `host-${name}`],
    (ids.get(name) ?? "").slice(0, 12),
  ];
  const reaches = async (machine: string, container: string, names: readonly string[]) => {
    for (const name of names) {
      await until(`${container} to reach ${name}`, async () => {
        const ping = ["exec", container, "ping", "-c", "1", "-W", "1", name];
        return (await swarm.dockerRun(machine, ping)).code === 0 ? true : null;
      });
    }
  };
  const reachEachOther = async () => {
    await reaches(m1, "one", [...namesOf("two"), "tasks.shop"]);
    await reaches(w1, "two", [...namesOf("one"), "tasks.shop"]);
  };
  const addressOf = async (machine: string, name: string) =>
    await swarm.docker(
      machine,
      ...["inspect", "-f", "{{.NetworkSettings.Networks.open.IPAddress}}", name],
    );
  await reachEachOther();
  // The managers' attachment records are not listed as tasks.
  const tasks = await services.docker("node", "ps", "--format", "{{.Name}}", m1, w1, w2);
  expect(tasks).toContain("shop.1");
  expect(tasks).not.toMatch(/^\./m);
  expect(await swarm.docker(w1, "network", "inspect", "open")).toContain('"Name": "two"');
  expect((await swarm.dockerRun(m1, ["network", "rm", "open"])).err).toContain("is in use by");

  const before = [await addressOf(m1, "one"), await addressOf(w1, "two")];
  for (const machine of [w1, m1]) {
    kill(await pidsOf(swarm.storage, machine, "shoald"));
    await until(`${machine} to answer`, async () => {
      return (await swarm.dockerRun(machine, ["version"])).code === 0 ? true : null;
    });
  }
  await services.settled("shop", 1);
  await reachEachOther();
  expect([await addressOf(m1, "one"), await addressOf(w1, "two")]).toEqual(before);

  // The restart policy restarts the container. The exec command may die with it.
  await swarm.dockerRun(w1, ["exec", "two", "kill", "1"]);
  await until("the restart", async () => {
    const count = await swarm.docker(w1, "inspect", "-f", "{{.RestartCount}}", "two");
    return count === "1" ? true : null;
  });
  await reachEachOther();
  await swarm.docker(m1, "rm", "-f", "one");
  await swarm.docker(w1, "rm", "-f", "two");
  await services.remove("shop");
  await services.containersGone("shop");
  await until("the network to be free", async () => {
    return (await swarm.dockerRun(m1, ["network", "rm", "open"])).code === 0 ? true : null;
  });
});

test("a worker that leaves removes its tasks and networks", async () => {
  await services.create("here", ["--mode", "global", "--network", "front"]);
  await services.settled("here", 3);
  const sandboxes = async () =>
    (await swarm.machine("ssh", w2, "ls", "/run/shoal/netns").catch(() => ""))
      .split("\n")
      .filter((name) => name.startsWith("ov-"));
  expect(await sandboxes()).toHaveLength(1);
  expect(await swarm.docker(w2, "swarm", "leave")).toContain("Node left the swarm.");
  expect(await services.containers(w2)).toEqual([]);
  expect(await sandboxes()).toEqual([]);
  await services.placedOn("here", [m1, w1]);
});
