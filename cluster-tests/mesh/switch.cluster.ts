/** Switches the mesh on and off in a swarm that serves requests. The tests run in order. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { historyIdleMs } from "../../src/wire/limits.ts";
import { isLong, until } from "../lib/command.ts";
import { Swarm } from "../lib/swarm.ts";
import { Visitors } from "../lib/visitors.ts";
import { secretText } from "./pair-checks.ts";
import { capture, checksOn, runShoal, Stream } from "./site.ts";

describe.runIf(isLong)("switching the mesh", { timeout: 300_000 }, () => {
  const swarm = new Swarm("switch", 1, 2);
  const [manager = "", first = "", second = ""] = swarm.machines;
  const checks = checksOn(swarm, swarm.machines);
  const ssh = (machine: string, script: string) => swarm.machine("ssh", machine, script);
  const listContainers = () =>
    Promise.all(swarm.machines.map((node) => swarm.docker(node, "ps", "-aq")));
  const showsPlainText = async () =>
    (await capture(swarm, () => checks.checkVirtualIpsAndExec())).includes(secretText);
  async function switchMesh(state: string): Promise<void> {
    const outcome = await runShoal(swarm, "swarm", "update", "--mesh", state);
    expect(outcome).toMatchObject({
      code: 0,
      out: expect.stringContaining(`The mesh is ${state}.`),
    });
  }
  /** The idle connection of the metrics history also keeps the mesh, if it was opened through it. */
  const isGone = () =>
    until(
      "the mesh to be removed",
      async () => {
        const script = "ip link; nft list tables; iptables -S";
        const texts = await Promise.all(swarm.machines.map((node) => ssh(node, script)));
        return !/wg-shoal|shoal-mesh|SHOAL-INPUT/.test(texts.join()) || null;
      },
      historyIdleMs + 30_000,
    );

  beforeAll(async () => {
    await swarm.make();
    await swarm.loadBusybox();
    // This node listens on one address only, and its firewall admits only the old ports.
    const [address, token] = [
      await swarm.machine("ip", second),
      await swarm.docker(manager, "swarm", "join-token", "-q", "worker"),
    ];
    await swarm.docker(second, "swarm", "leave");
    await swarm.docker(manager, "node", "rm", "--force", second);
    await swarm.docker(
      second,
      "swarm",
      "join",
      "--listen-addr",
      address,
      "--token",
      token,
      await swarm.machine("ip", manager),
    );
    const rules = [
      "-i lo",
      "-m conntrack --ctstate ESTABLISHED,RELATED",
      "-i eth0 -p tcp",
      "-i eth0 -p udp --dport 4789",
    ];
    await ssh(
      second,
      `${rules.map((rule) => `iptables -A INPUT ${rule} -j ACCEPT`).join("; ")}; iptables -P INPUT DROP`,
    );
    await checks.deploy({ hasRoutes: false });
  }, 300_000);
  afterAll(() => swarm.destroy(), 180_000);

  test("on and off under load breaks no connection", async () => {
    expect(await showsPlainText()).toBe(true);
    await checks.checkIngress();
    const containers = await listContainers();
    const stream = await Stream.open(swarm, checks, first, second);
    const visitors = new Visitors([...(await swarm.addresses()).values()], 7002, 6, 20);
    for (const state of ["on", "off", "on", "off", "on"]) {
      await switchMesh(state);
      expect(await stream.longestPauseMs()).toBeLessThan(2_000);
    }
    const visits = await visitors.leave();
    expect(visits).toMatchObject({ failed: 0, firstFailure: null });
    expect(visits.asked).toBeGreaterThan(100);
    expect(await listContainers()).toEqual(containers);
    expect(await showsPlainText()).toBe(false);
  });

  test("the VXLAN port accepts nothing from outside, and containers do not reach the mesh", async () => {
    const send = `echo x | busybox timeout 1 bash -c 'cat > /dev/udp/${await swarm.machine("ip", first)}/4789'`;
    await ssh(manager, `nft insert rule ip shoal-mesh output ip length 30 accept; ${send}`);
    expect(await ssh(first, "nft list chain ip shoal-mesh input")).toMatch(
      /dport 4789 counter packets [1-9].* drop/,
    );
    const [{ Address: address = "" } = {}] = await checks.paths(manager);
    await ssh(first, `busybox ping -c 1 -W 1 ${address}`);
    await expect(checks.exec(first, `ping -c 1 -W 1 ${address}`)).rejects.toThrow(
      "100% packet loss",
    );
  });

  test("an exec that began inside the mesh outlasts it, and then nothing is left", async () => {
    const container = await checks.container(`web-${second}`, second);
    const env = { ...process.env, ...swarm.dockerEnvironment(manager) };
    const exec = spawn("docker", ["exec", "-i", container, "cat"], { env });
    const echo = async (text: string) => {
      exec.stdin.write(text);
      return String(await once(exec.stdout, "data"));
    };
    expect(await echo("before")).toBe("before");
    await switchMesh("off");
    expect(await showsPlainText()).toBe(true);
    expect(await echo("after")).toBe("after");
    exec.stdin.end();
    await once(exec, "exit");
    await isGone();
  });

  test("a node without a path holds the switch, and the advised command goes back", async () => {
    await ssh(
      first,
      "nft 'table inet cut { chain output { type filter hook output priority 0; udp sport 2377 drop; }; }'",
    );
    const waiting = runShoal(swarm, "swarm", "update", "--mesh", "on");
    await expect
      .poll(async () => (await swarm.dockerRun(manager, ["info"])).err, { timeout: 60_000 })
      .toMatch(
        /being switched on.* reports: it has no path to .*\n.*run "shoal swarm update --mesh off"/,
      );
    await checks.checkVirtualIpsAndExec();
    await switchMesh("off");
    expect((await waiting).err).toContain("another command switched it off");
    await isGone();
  });

  test("it is refused while a node is down", async () => {
    await swarm.machine("kill", first);
    await swarm.nodeIs(manager, first, "down");
    const { code, err } = await runShoal(swarm, "swarm", "update", "--mesh", "on");
    expect([code, err]).toEqual([1, expect.stringContaining(`node ${first} is down`)]);
    await swarm.docker(manager, "node", "rm", first);
    await switchMesh("on");
  });
});
