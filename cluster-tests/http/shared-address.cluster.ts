/**
 * Tests the shared HTTP address under requests. The two workers are the entry nodes, and the task
 * runs on the first manager. The tests run in order.
 */
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { describe, expect, onTestFinished, test } from "vitest";
import { addressLifetimeMs } from "../../src/features/http/node/address/limits.ts";
import { shellQuote } from "../../src/lib/shell-quote.ts";
import { checkout, isLong, must, programs, until } from "../lib/command.ts";
import { pidsOf } from "../lib/kill.ts";
import { Services } from "../lib/services.ts";
import { webCommand } from "../lib/swarm.ts";
import { testSwarm } from "../lib/test-swarm.ts";

/** A request to a host without power gets no answer, so this limits the precision of a gap. */
const requestTimeoutMs = 1_000;
const pauseMs = 20;

describe.runIf(isLong)("the shared address", { timeout: 180_000 }, () => {
  const swarm = testSwarm("vip", 2, 2);
  const services = new Services(swarm);
  const [m1 = "", m2 = ""] = swarm.managers;
  const ip = swarm.subnet.replace("0/24", "200");
  const shoal = (...args: string[]) =>
    must(join(programs, "shoal"), args, { env: swarm.dockerEnvironment(m1) });
  const inside = (machine: string, ...args: string[]) => swarm.machine("ssh", machine, ...args);
  const has = async (machine: string) =>
    (await inside(machine, "ip", "-4", "a")).includes(`${ip}/`);
  const other = (worker: string) => swarm.workers.find((name) => name !== worker) ?? "";

  /** Waits until both proxies serve and only the reported holder has the address. */
  const settled = () =>
    until("one holder", async () => {
      const format = "{{.State}}{{.Problem}} {{.SharedAddress}} {{.Hostname}}";
      const entries = await shoal("http", "nodes", "--format", format);
      expect(entries).toMatch(/^serving .*\nserving .*$/);
      const holder = entries.split(`${ip} `)[1]?.split("\n")[0] ?? "";
      return (await has(holder)) && !(await has(other(holder))) ? holder : null;
    });

  async function request(): Promise<true> {
    const signal = AbortSignal.timeout(requestTimeoutMs);
    const outgoing = get({ host: ip, headers: { host: "web.test" }, agent: false, signal });
    const [response] = (await once(outgoing.on("error", String), "response")) as [IncomingMessage];
    await response.toArray();
    expect(response.statusCode).toBe(200);
    return true;
  }

  /** Sends requests during `work` and until one succeeds after it. `work` can wait for `elapsed`. */
  async function measure(
    name: string,
    work: (elapsed: (ms: number) => Promise<unknown>) => Promise<unknown>,
  ) {
    const result = { answered: 0, failed: 0, gapMs: 0 };
    let answeredAt = performance.now();
    let isDone = false;
    const load = (async () => {
      for (; !isDone; await delay(pauseMs)) {
        const isAnswered = await request().catch(() => false);
        result[isAnswered ? "answered" : "failed"]++;
        if (!isAnswered) continue;
        result.gapMs = Math.max(result.gapMs, Math.round(performance.now() - answeredAt));
        answeredAt = performance.now();
      }
    })();
    const elapsed = (ms: number) => {
      const end = performance.now() + ms;
      return until("a later answer", async () => answeredAt > end || null, ms + 30_000);
    };
    try {
      await swarm.explained(() => work(elapsed).then(() => elapsed(0)));
    } finally {
      isDone = true;
      await load;
    }
    process.stdout.write(`${name}: ${JSON.stringify(result)}\n`);
    return result;
  }

  /** Returns a function that lets the machine reach the managers again. */
  async function block(machine: string, match = ""): Promise<() => Promise<unknown>> {
    const chain = `type filter hook output priority 0; tcp dport 2377 ${match} drop;`;
    await inside(machine, "nft", shellQuote(`table ip hold { chain out { ${chain} }; }`));
    const unblock = () =>
      inside(machine, "nft", shellQuote("add table ip hold; delete table ip hold"));
    onTestFinished(async () => void (await unblock()));
    return unblock;
  }

  async function stopDaemon(machine: string): Promise<void> {
    const [pid = Number.NaN] = await pidsOf(swarm.storage, machine, "shoald");
    process.kill(pid, "SIGTERM");
    await until("another daemon", async () =>
      (await pidsOf(swarm.storage, machine, "shoald")).includes(pid) ? null : true,
    );
  }

  test("is refused while another host has it, and a free one is taken", async () => {
    await swarm.addresses();
    const taken = swarm.subnet.replace("0/24", "201");
    await inside(m2, "ip", "address", "add", `${taken}/32`, "dev", "eth0");
    const entry = ["--http-constraint-add", "node.role==worker"];
    await shoal("swarm", "update", ...entry, "--http-address", taken);
    const route = ["--label", "shoal.http=web.test:80", "--label", "shoal.http.tls=off"];
    await services.create("web", [...route, "--constraint", `node.hostname==${m1}`], ...webCommand);
    await expect
      .poll(() => shoal("http", "nodes"), { timeout: 30_000 })
      .toMatch(/already answers for it; choose a free one.*held by no node/s);
    for (const worker of swarm.workers)
      expect(await inside(worker, "ip", "a")).not.toContain(taken);

    await shoal("swarm", "update", "--http-address", ip);
    const holder = await settled();
    await until("an answer", request);
    expect(await shoal("http", "nodes")).toContain(`${ip}, held by ${holder}`);
    expect(await inside(holder, "ip", "-4", "a")).toMatch(/valid_lft (2\d|30)sec/);
    const own = await swarm.machine("ip", holder);
    const path = await inside(holder, "ip", "route", "get", await swarm.machine("ip", m1));
    expect(path).toContain(`src ${own} `);
    const script = `import("${checkout}/dist/src/io/host/info.js").then(async (host) => console.log((await host.listInterfaces()).flatMap((one) => one.addresses).join()))`;
    const advertisable = (await inside(holder, process.execPath, "-e", shellQuote(script))).split(
      ",",
    );
    expect([advertisable.includes(own), advertisable.includes(ip)]).toEqual([true, false]);
  });

  test("stays through a drain and a restart of the daemon", async () => {
    const holder = await settled();
    const result = await measure("drain and restart", async () => {
      await services.docker("node", "update", "--availability", "drain", holder);
      await stopDaemon(holder);
      await swarm.answers(holder);
      await swarm.allReady(m1);
      await services.docker("node", "update", "--availability", "active", holder);
      expect(await settled()).toBe(holder);
    });
    expect(result.failed).toBe(0);
  });

  test("outlasts its lifetime without a quorum, and stays under the next leader", async () => {
    const holder = await settled();
    const result = await measure("no quorum", async (elapsed) => {
      await swarm.machine("kill", m2);
      await stopDaemon(holder);
      await elapsed(addressLifetimeMs + 3_000);
      await swarm.machine("start", m2);
      await swarm.allReady(m1);
      expect(await settled()).toBe(holder);
    });
    expect(result.failed).toBe(0);
  });

  test("moves when its holder loses power, and does not move back", async () => {
    const holder = await settled();
    const { gapMs } = await measure("power loss", () => swarm.machine("kill", holder));
    expect(gapMs).toBeLessThan(addressLifetimeMs);
    await swarm.machine("start", holder);
    await swarm.allReady(m1);
    expect(await settled()).toBe(other(holder));
  });

  test("is yielded by a holder that reaches the LAN but no manager", async () => {
    const holder = await settled();
    const { gapMs } = await measure("no session", async () => {
      const unblock = await block(holder);
      const hasMoved = async () => ((await has(other(holder))) && !(await has(holder))) || null;
      await until("the old holder to yield", hasMoved, 60_000);
      await unblock();
    });
    expect(gapMs).toBeLessThan(10_000);
    expect(await settled()).toBe(other(holder));
  });

  test("moves when its holder's daemon does not return", async () => {
    const holder = await settled();
    const { gapMs } = await measure("stopped daemon", async () => {
      // The machine restarts its daemon at once, so only new connections are blocked.
      const unblock = await block(holder, "tcp flags == syn");
      await stopDaemon(holder);
      await until("the takeover", async () => (await has(other(holder))) || null);
      await unblock();
      expect(await settled()).toBe(other(holder));
    });
    expect(gapMs).toBeLessThan(5_000);
  });

  test("has one holder again after a partition", async () => {
    const holder = await settled();
    onTestFinished(async () => void (await swarm.machine("heal")));
    const { gapMs } = await measure("partition", async () => {
      await swarm.machine("fault", holder, "partition");
      await until("the takeover", async () => (await has(other(holder))) || null, 60_000);
      await until("an answer", request);
      await swarm.machine("heal");
      expect(await settled()).toBe(other(holder));
    });
    expect(gapMs).toBeLessThan(addressLifetimeMs);
  });

  test("moves at once when its host shuts down", async () => {
    const holder = await settled();
    const { gapMs } = await measure("host shutdown", async () => {
      await inside(holder, `${programs}/shoald`, "--host-shutdown");
      expect(await has(holder)).toBe(false);
    });
    expect(gapMs).toBeLessThan(5_000);
    await swarm.machine("restart", holder);
    await swarm.allReady(m1);
  });

  test("is removed when its holder leaves the swarm", async () => {
    const holder = await settled();
    await measure("leave", async () => {
      await swarm.docker(holder, "swarm", "leave");
      await until("the removal", async () => !(await has(holder)) || null, 5_000);
    });
    expect(await has(other(holder))).toBe(true);
  });
});
