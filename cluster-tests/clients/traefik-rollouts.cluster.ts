/**
 * Measures which tasks answer keep-alive clients through Traefik, with the proxy of
 * docs/operate/traefik.md. A second proxy with Traefik's default connection pool serves as
 * the comparison. It runs only with SHOAL_LONG_TESTS=1.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { Agent, get } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { describe, expect, test } from "vitest";
import { checkout, isLong, must, programs, run, until } from "../lib/command.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const traefik = (await run("sh", ["-c", "command -v traefik"])).out.trim();
const skipped = traefik === "" ? " (SKIPPED: there is no traefik 3 in PATH)" : "";
const guide = readFileSync(join(checkout, "docs/operate/traefik.md"), "utf8");
const guideFlags = [...guide.matchAll(/^ +- (--\S+)$/gm)].map(([, flag = ""]) => flag);
const ports = { guide: 8081, pooled: 8082 };
/** Answers with its version and slot, and keeps connections open. A file makes it not ready. */
const server = `require("http").createServer((request, response) => {
  if (request.url === "/ready" && require("fs").existsSync("/run/busy")) response.statusCode = 503;
  response.end(process.env.NAME);
}).listen(8000)`;
/** The programs and their libraries come from the host. */
const hostMounts = ["/:/host:ro", { type: "tmpfs", target: "/host/run" }];

describe.runIf(isLong && traefik !== "")(`updates behind Traefik${skipped}`, () => {
  const swarm = testSwarm("rollout", 1, 1);
  const services = new Services(swarm);
  const agent = new Agent({ keepAlive: true, maxSockets: 4 });
  const shoal = (...args: string[]) =>
    must(join(programs, "shoal"), args, {
      env: swarm.dockerEnvironment(services.manager),
      timeoutMs: 120_000,
    });

  function deploy(stack: string, definitions: object): Promise<string> {
    const path = join(swarm.storage, `${stack}.yml`);
    const file = { services: definitions, networks: { proxy: { external: true } } };
    writeFileSync(path, JSON.stringify(file));
    return shoal("stack", "deploy", "--wait", "--resolve-image=never", "-c", path, stack);
  }

  function defineProxy(port: number, flags: readonly string[]): object {
    // Traefik runs in the host's root, where the limited socket needs another path.
    const script = `mkdir -p /host/run/task && mount --rbind /var/run /host/run/task && exec chroot /host "$$@"`;
    const extra = [
      "--providers.swarm.endpoint=unix:///run/task/docker.sock",
      "--providers.swarm.refreshSeconds=2",
      "--global.checkNewVersion=false",
    ];
    return {
      image: "busybox",
      command: ["sh", "-c", script, "sh", traefik, ...flags, ...extra],
      cap_add: ["SYS_ADMIN"],
      volumes: hostMounts,
      ports: [`${port}:80`],
      networks: ["proxy"],
      deploy: { labels: { "shoal.api": "discover" } },
    };
  }

  function deployShop(version: number, canary: string, traffic: string): Promise<string> {
    const labels = {
      "shoal.allow-from": "edge_traefik:8000,edge_pooled:8000,shop_*",
      "shoal.canary": canary,
      "shoal.canary.traffic": traffic,
      "shoal.ready": "http://:8000/ready",
      "shoal.ready.interval": "200ms",
      "traefik.enable": "true",
      "traefik.http.routers.shop.rule": "PathPrefix(`/`)",
      "traefik.http.services.shop.loadbalancer.server.port": "8000",
      "traefik.swarm.lbswarm": "true",
    };
    const web = {
      image: "busybox",
      command: ["chroot", "/host", process.execPath, "-e", server],
      environment: { NAME: `v${version}.{{.Task.Slot}}` },
      volumes: hostMounts,
      networks: ["proxy"],
      stop_grace_period: "1s",
      deploy: { replicas: 3, labels, update_config: { monitor: "1s" } },
    };
    return deploy("shop", { web });
  }

  /** Sends requests from four keep-alive clients, and returns the answers. */
  async function ask(port: number, count: number): Promise<string[]> {
    const host = (await swarm.addresses()).get(services.manager);
    const once = () =>
      new Promise<string>((resolve, reject) => {
        get({ host, port, agent }, (reply) => resolve(text(reply))).once("error", reject);
      });
    return await Promise.all(Array.from({ length: count }, once));
  }

  /** Returns how many of 1,000 answers through the guide's proxy begin with `prefix`. */
  async function measure(subject: string, prefix: string): Promise<number> {
    const count = async (port: number) => {
      const answers = await ask(port, 1_000);
      expect(answers.filter((answer) => !/^v\d\.\d$/.test(answer))).toEqual([]);
      return answers.filter((answer) => answer.startsWith(prefix)).length;
    };
    const startedAt = performance.now();
    const found = await count(ports.guide);
    const switchedAt = performance.now();
    const pooled = await count(ports.pooled);
    const times = [switchedAt - startedAt, performance.now() - switchedAt].map(Math.round);
    process.stdout.write(
      `${subject}: ${found} of 1000, and ${pooled} with a pool (${times.join(" and ")} ms)\n`,
    );
    return found;
  }

  const untilAbsent = (prefix: string) =>
    until(`no answer from ${prefix}`, async () =>
      (await ask(ports.guide, 12)).some((answer) => answer.startsWith(prefix)) ? null : true,
    );

  test("canaries, readiness and blue-green control each request", {
    timeout: 240_000,
  }, async () => {
    await services.docker(
      "network",
      "create",
      "-d",
      "overlay",
      "--label",
      "shoal.policy=stack",
      "proxy",
    );
    const pooledFlags = guideFlags.filter((flag) => !flag.includes("maxIdleConnsPerHost"));
    await deploy("edge", {
      traefik: defineProxy(ports.guide, guideFlags),
      pooled: defineProxy(ports.pooled, pooledFlags),
    });
    await deployShop(1, "1", "10%");
    for (const port of Object.values(ports)) {
      await until("a route", async () => (await ask(port, 1))[0]?.startsWith("v1") || null);
    }
    expect(await measure("one of three tasks", "v1.1")).toBeGreaterThan(250);

    await services.docker("exec", "shop_web.1", "touch", "/host/run/busy");
    await untilAbsent("v1.1");
    expect(await measure("a task that is not ready", "v1.1")).toBe(0);
    expect(await shoal("service", "explain", "shop_web")).toContain("not ready: a task runs but");
    await services.docker("exec", "shop_web.1", "rm", "/host/run/busy");

    await deployShop(2, "1", "10%");
    const share = await measure("a canary at 10%", "v2");
    expect(Math.abs(share - 100)).toBeLessThanOrEqual(30);

    await deployShop(3, "100%", "0%");
    expect(await measure("green before the switch", "v3")).toBe(0);
    await shoal("stack", "promote", "shop");
    await untilAbsent("v1");
    expect(await measure("green after the switch", "v3")).toBe(1_000);
    await services.updated("shop_web", "completed", 60_000);
    expect(await services.docker("exec", "shop_web.1", "sh", "-c", "echo $NAME")).toMatch(/^v3/);

    await shoal("service", "rollback", "--to", "1", "shop_web");
    expect(await measure("the old version after a rollback", "v1")).toBe(1_000);
    agent.destroy();
  });
});
