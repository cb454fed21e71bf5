/** Breaks the paths of the mesh under an open connection. The tests run in order. */

import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { isLong, programs, run, until } from "../lib/command.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { Services } from "../lib/services.ts";
import { Swarm } from "../lib/swarm.ts";
import { checksOn, runShoal, Stream } from "./site.ts";

const resumeMsMax = 5_000;

describe.runIf(isLong)("faults of the mesh", { timeout: 180_000 }, () => {
  const swarm = new Swarm("paths", 3, 3);
  const [manager = ""] = swarm.managers;
  const [home = "", office = "", mobile = ""] = swarm.workers;
  const checks = checksOn(swarm, [manager, ...swarm.workers]);
  const ssh = (machine: string, script: string) => swarm.machine("ssh", machine, script);
  const listContainers = () =>
    Promise.all(swarm.workers.map((node) => swarm.docker(node, "ps", "-aq")));
  let containers: readonly string[];
  let direct: Stream;
  let relayed: Stream;

  async function findPath(from: string, to: string) {
    const [node] = await checks.paths(from);
    return node?.Paths.find(({ Hostname }) => Hostname === to);
  }
  const pathIs = (from: string, to: string, type: string) =>
    until(
      `a ${type} path from ${from} to ${to}`,
      async () => (await findPath(from, to))?.Type === type || null,
      60_000,
    );

  async function joinAs(role: string, node: string) {
    const token = await swarm.docker(manager, "swarm", "join-token", "-q", role);
    return await swarm.dockerRun(node, [
      "swarm",
      "join",
      "--token",
      token,
      await swarm.machine("ip", manager),
    ]);
  }

  async function expectResumed(): Promise<void> {
    const pauses = await Promise.all([direct.longestPauseMs(), relayed.longestPauseMs()]);
    process.stdout.write(`${expect.getState().currentTestName}: ${pauses.join(" and ")} ms\n`);
    expect(Math.max(...pauses)).toBeLessThan(resumeMsMax);
    expect(await listContainers()).toEqual(containers);
  }

  beforeAll(async () => {
    await swarm.make("--mesh", "--behind", "nat,nat,random-nat");
    await swarm.loadBusybox();
    await checks.deploy({ hasRoutes: false });
    await pathIs(home, office, "direct");
    direct = await Stream.open(swarm, checks, home, office);
    relayed = await Stream.open(swarm, checks, mobile, home);
    containers = await listContainers();
  }, 300_000);
  afterEach(() => swarm.machine("heal"));
  afterAll(() => swarm.destroy(), 180_000);

  test("a direct path is blocked, and returns", async () => {
    await swarm.machine("fault", "--between", `${home},${office}`, "no-udp");
    await pathIs(home, office, "relayed");
    await expectResumed();
    await swarm.machine("heal");
    await pathIs(home, office, "direct");
    await expectResumed();
  });

  test.each([home, mobile])("the router of %s gets a new address", async (node) => {
    await swarm.machine("fault", node, "new-address");
    const address = await swarm.publicAddress(node);
    await expect
      .poll(async () => (await findPath(node === home ? office : manager, node))?.Via, {
        timeout: 60_000,
      })
      .toContain(`${address}:`);
    await swarm.allReady(manager);
    await expectResumed();
  });

  test("each relay loses power", async () => {
    for (const relay of swarm.managers) {
      await swarm.machine("kill", relay);
      await expectResumed();
      await swarm.machine("start", relay);
      await swarm.allReady(manager);
      for (const node of [home, mobile]) await pathIs(node, relay, "direct");
    }
  });

  test("a daemon and a core crash", async () => {
    kill([
      ...(await pidsOf(swarm.storage, home, "core")),
      ...(await pidsOf(swarm.storage, home, "shoald")),
    ]);
    await swarm.answers(home);
    await swarm.allReady(manager);
    await expectResumed();
  });

  test.each([
    ["wireguard-go is killed", 'kill -9 $(pgrep -fx "wireguard-go --foreground $device")'],
    ["the ruleset is flushed", "nft flush ruleset"],
    ["the interface is set down", "ip link set $device down"],
  ])("%s", async (_, script) => {
    await ssh(home, `device=$(ip -br link | grep -o '^wg-shoal-[a-z0-9]*'); ${script}`);
    await expectResumed();
  });

  test("keys are replaced together with the certificates", async () => {
    const readKeys = () =>
      Promise.all(
        swarm.machines.map((node) =>
          ssh(
            node,
            `grep -o '"publicKey":"[0-9a-f]*' ${swarm.storage}/machines/${node}/data/swarm/mesh.json`,
          ),
        ),
      );
    const before = await readKeys();
    await swarm.docker(manager, "swarm", "ca", "--rotate", "--quiet");
    await until("each node to have only a new key", async () => {
      const keys = await readKeys();
      return keys.every((key, index) => !key.includes(before[index] ?? "")) || null;
    });
    await expectResumed();
  });

  test("a path that drops large packets lowers the MTU", async () => {
    await swarm.machine("fault", office, "mtu", "1300");
    await expect
      .poll(async () => (await findPath(home, office))?.MTU, { timeout: 60_000 })
      .toBe(1200);
    // Each node measures each of its paths at a time of its own.
    for (const other of [...swarm.managers, home, mobile]) {
      const isLowered = async () => {
        const paths = await Promise.all([findPath(other, office), findPath(office, other)]);
        return paths.every((path) => (path?.MTU ?? Number.POSITIVE_INFINITY) <= 1200) || null;
      };
      await until(`a lower MTU between ${office} and ${other}`, isLowered, 60_000);
    }
    await checks.checkVirtualIpsAndExec();
    await checks.checkLogs();
    // A large assignment must pass too, although the session runs outside the mesh.
    const flags = [
      "--constraint",
      `node.hostname==${office}`,
      "--env",
      `LARGE=${"x".repeat(9_000)}`,
    ];
    await new Services(swarm).create("large", flags);
    await checks.container("large", office);
    await swarm.docker(manager, "service", "rm", "large");
    await expect.poll(listContainers, { timeout: 30_000 }).toEqual(containers);
    expect(await runShoal(swarm, "network", "doctor")).toMatchObject({ code: 0 });
    await expectResumed();
  });

  test("a node whose UDP is blocked is reported, with a remedy", async () => {
    await swarm.machine("fault", office, "no-udp");
    await expect
      .poll(async () => (await swarm.dockerRun(manager, ["info"])).err, { timeout: 60_000 })
      .toMatch(
        new RegExp(
          `Node ${office} has the condition mesh: it has no path to .*\n.*fit nowhere else. Run "shoal network doctor"`,
        ),
      );
    const { code, out } = await runShoal(swarm, "network", "doctor");
    expect([code, out]).toEqual([1, expect.stringContaining(`let ${office} send UDP`)]);
    expect(out.match(/no path/g)).toHaveLength(1);
    await swarm.machine("heal");
    await checks.checkVirtualIpsAndExec();
    expect(await listContainers()).toEqual(containers);
  });

  test("a node that ignores pings says so, and the advised command helps", async () => {
    await ssh(office, "sysctl -w net.ipv4.icmp_echo_ignore_all=1");
    const { out } = await runShoal(swarm, "network", "doctor");
    await ssh(office, /run "(sysctl [^"]+)"/.exec(out)?.[1] ?? expect.fail(out));
    await expect
      .poll(() => runShoal(swarm, "network", "doctor"), { timeout: 60_000 })
      .toMatchObject({ code: 0 });
  });

  test("after a reboot, a node restores the mesh without a manager", async () => {
    const [{ Address: address = "" } = {}] = await checks.paths(manager);
    await swarm.machine("kill", office);
    for (const node of swarm.managers) {
      await ssh(
        node,
        `nft 'table ip cut { chain input { type filter hook input priority 0; ip saddr ${await swarm.publicAddress(office)} tcp dport 2377 drop; }; }'`,
      );
    }
    await swarm.machine("start", office);
    await until("the manager's kernel to answer", () =>
      ssh(office, `busybox ping -c 1 -W 1 ${address}`),
    );
    for (const node of swarm.managers) await ssh(node, "nft delete table ip cut");
  });

  test("a removed node reaches nothing", async () => {
    const addresses = (await checks.paths(manager, home)).map(({ Address }) => Address);
    const container = await checks.container(`web-${mobile}`, mobile);
    const fetch = `timeout 2 wget -qO /dev/null http://web-${home}/`;
    const reach = async () => {
      const pings = addresses.map((address) => ssh(mobile, `busybox ping -c 1 -W 1 ${address}`));
      const attempts = [...pings, swarm.docker(mobile, "exec", container, "sh", "-c", fetch)];
      return (await Promise.allSettled(attempts)).filter(({ status }) => status === "fulfilled")
        .length;
    };
    expect(await reach()).toBe(2);
    await swarm.docker(manager, "node", "rm", "--force", mobile);
    await expect.poll(reach, { timeout: 10_000 }).toBe(0);
    expect(await swarm.docker(mobile, "ps", "-q")).toBe(container);
    expect((await joinAs("worker", mobile)).err).toContain("was removed from the swarm");
    await swarm.docker(mobile, "swarm", "leave");
    expect(await ssh(mobile, "ip link; nft list tables; ps -e")).not.toMatch(/wg-shoal|shoal-mesh/);
  });

  test("a node behind NAT cannot be a manager, and the advised commands undo its join", async () => {
    const { err } = await joinAs("manager", mobile);
    const commands = [...err.matchAll(/"docker ([^"]+)"/g)].map(([, line = ""]) => line.split(" "));
    expect(commands, err).toHaveLength(2);
    for (const args of commands) await swarm.docker(manager, ...args);
    expect(await swarm.nodes(manager)).toHaveLength(5);
    const env = swarm.dockerEnvironment(mobile);
    const init = await run(
      join(programs, "shoal"),
      ["swarm", "init", "--mesh", "--data-path-port", "2377"],
      { env },
    );
    expect(init.err).toContain("the mesh uses UDP port 2377");
    expect(await joinAs("worker", mobile)).toMatchObject({ code: 0 });
  });
});
