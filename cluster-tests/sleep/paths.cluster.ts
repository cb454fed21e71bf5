/** Wakes services on each path, and verifies what keeps them awake and what must not wake them. */
import { once } from "node:events";
import { connect } from "node:net";
import { expect, test } from "vitest";
import { isLong, must, until } from "../lib/command.ts";
import { testSwarm } from "../lib/test-swarm.ts";
import { type Path, type Sleeper, SleepSite, sleepFlags, webCommand } from "./site.ts";

const swarm = testSwarm("sleep", 1, 1);
const site = new SleepSite(swarm);
const { sites } = site;
const { services } = sites;
const timeout = 150_000;
const paths: readonly Path[] = ["virtual IP", "ingress", "route"];
const explain = (name: string) => sites.shoal("service", "explain", name);
const stateOf = async (name: string) => (await site.readStates()).get(name);

test("idle services sleep, and a client on each path wakes one", { timeout }, async () => {
  await site.open();
  const webs: Sleeper[] = [];
  for (const name of ["vip", "port", "route", "held"]) webs.push(await site.createWeb(name));
  const connection = connect(webs[3]?.publishedPort ?? 0, sites.addresses[1] ?? "");
  await once(connection, "connect");
  await services.create(
    "denied",
    [...sleepFlags, "--network", "apps", "-l", "shoal.allow-from=vip"],
    ...webCommand,
  );
  await swarm.explained(async () => {
    for (const name of ["vip", "port", "route", "denied"]) await site.asleep(name);
  });
  expect(await stateOf("held")).toBe("awake");
  connection.destroy();
  expect(
    await services.docker("service", "ls", "-f", "name=vip", "--format", "{{.Replicas}}"),
  ).toBe("0/0");
  expect(await explain("vip")).toContain("sleeping");

  const denied = { name: "denied", kind: "web", publishedPort: 0 } as const;
  const virtualIp = await site.findVirtualIp("denied");
  await expect(site.visit({ ...denied, virtualIp }, "virtual IP", 0)).rejects.toThrow("refused");

  for (const [index, path] of paths.entries()) {
    const web = webs[index] as Sleeper;
    const [before] = await services.rows(web.name);
    await swarm.explained(() => Promise.all([0, 1, 1].map((at) => site.visit(web, path, at))));
    const [task] = await services.rows(web.name);
    expect(task).toMatchObject({ NodeID: before?.NodeID, Status: { State: "running" } });
  }
  expect(await explain("vip")).toMatch(/woken .*by 10\.0\.\d+\.\d+ through node/);
  expect(await stateOf("denied")).toBe("asleep");
  await sites.shoal("service", "wake", "denied");
  expect(await swarm.running(services.manager, "denied")).toHaveLength(1);
});

test.skipIf(!isLong)("updates of sleeping services are verified", { timeout }, async () => {
  const rollback = ["--update-failure-action", "rollback", "--update-monitor", "1s"];
  const broken = await site.createWeb("broken", ...rollback, "--rollback-monitor", "1s");
  const canary = await site.createWeb(
    "canary",
    "-l",
    "shoal.canary=1",
    "-l",
    "shoal.canary.traffic=0%",
  );
  for (const { name } of [broken, canary]) await site.asleep(name);
  await services.update("broken", "--args", "false");
  await services.updated("broken", "rollback_completed");
  expect(await site.visit(broken, "ingress", 0)).toBe("1");
  await services.update("canary", "--env-add", "VERSION=2");
  await services.settled("canary", 2);
  expect(await site.visit(canary, "virtual IP", 1)).toBe("1");
  await sites.shoal("service", "promote", "canary");
  await site.asleep("canary");
  expect(await site.visit(canary, "virtual IP", 1)).toBe("2");
});

test.skipIf(!isLong)(
  "ignored clients, CPU usage, execs and dependencies",
  { timeout },
  async () => {
    const route = await must("ip", ["route", "get", sites.addresses[0] ?? ""]);
    const ignore = `shoal.sleep.ignore=${/src (\S+)/.exec(route)?.[1]}`;
    const monitored = await site.createWeb("monitored", "-l", ignore);
    const app = await site.createWeb("app", "-l", "shoal.depends_on=monitored");
    const busy = "httpd -p 80; while :; do timeout 1 yes >/dev/null; sleep 2; done";
    await services.create("busy", [...sleepFlags, "--network", "apps"], "sh", "-c", busy);
    await site.createWeb("shell", "--constraint", `node.hostname==${services.manager}`);
    const shell = await services.docker("ps", "-q", "--filter", "name=shell");
    await services.docker("exec", "-d", shell, "sleep", "1d");
    const isRefused = () =>
      site.visit(monitored, "ingress", 0).then(
        () => null,
        () => true,
      );
    await until("the monitor to be refused", isRefused, 90_000);
    await site.asleep("app");
    await expect(site.visit(monitored, "ingress", 1)).rejects.toThrow("refused");
    expect(await stateOf("monitored")).toBe("asleep");
    for (const [name, reason] of [
      ["busy", "CPU cores"],
      ["shell", "runs an exec"],
    ] as const) {
      await until(reason, async () => (await explain(name)).includes(reason) || null);
    }
    await services.remove("busy", "shell");
    await site.visit(app, "ingress", 0);
    expect(await explain("monitored")).toContain("by service app, which depends on it");
  },
);

test.skipIf(!isLong)(
  "a service scales by its connections, and then sleeps",
  { timeout },
  async () => {
    const labels = ["shoal.scale=0-4", "shoal.scale.connections=2", "shoal.publish=keep"];
    const web = await site.createWeb("elastic", ...labels.flatMap((label) => ["-l", label]));
    await site.asleep("elastic");
    const connections = [0, 0, 0, 1, 1, 1].map((at) =>
      connect(web.publishedPort, sites.addresses[at] ?? ""),
    );
    await Promise.all(connections.map((connection) => once(connection, "connect")));
    await services.settled("elastic", 3, 30_000);
    for (const connection of connections) connection.destroy();
    await site.asleep("elastic");
    expect(await site.visit(web, "ingress", 1)).toBe("1");
    await services.settled("elastic", 1);
  },
);

test("a prune spares the volume of a sleeping service", { timeout }, async () => {
  const onManager = ["--constraint", `node.hostname==${services.manager}`];
  await site.createWeb("kept", ...onManager, "--mount", "source=kept{{.Task.Slot}},target=/data");
  await site.asleep("kept");
  await until("the container to stop", async () => {
    await services.docker("container", "prune", "-f");
    return (await services.docker("ps", "-aq", "--filter", "name=kept")) === "" || null;
  });
  await services.docker("volume", "prune", "--all", "--force");
  await expect(services.docker("volume", "rm", "kept1")).rejects.toThrow("in use by service kept");
  await services.remove("kept");
  const remove = () => services.docker("volume", "rm", "kept1").catch(() => null);
  expect(await until("the volume to be free", remove)).toBe("kept1");
});

test.skipIf(!isLong)("IPv6 clients wake a service", { timeout }, async () => {
  await services.docker("network", "create", "-d", "overlay", "--ipv6", "--attachable", "six");
  await site.createWeb("vip6", "--network", "six");
  const { publishedPort } = await site.createWeb("port6");
  for (const name of ["vip6", "port6"]) await site.asleep(name);
  const lookup = "nslookup -type=AAAA vip6 | sed -n 's/^Address: \\(.*:.*:.*\\)/\\1/p'";
  const client = ["run", "--rm", "--network", "six", "busybox", "sh", "-c"];
  expect(await services.docker(...client, `wget -qO- "http://[$(${lookup})]/"`)).toBe("1");
  const local = `/bin/busybox wget -Y off -qO- 'http://[::1]:${publishedPort}/'`;
  expect(await swarm.machine("ssh", services.manager, local)).toBe("1");
});

test.skipIf(!isLong)("a service that cannot wake resets its clients", { timeout }, async () => {
  const [worker = ""] = swarm.workers;
  await sites.shoal("swarm", "update", "--alert-delay", "5s");
  const web = await site.createWeb("stuck", "--constraint", `node.hostname==${worker}`);
  await site.asleep("stuck");
  expect(await sites.shoal("alert", "ls")).not.toContain("stuck");
  await services.docker("node", "update", "--availability", "pause", worker);
  const startedAt = Date.now();
  const outcomes = await Promise.all(paths.map((path) => site.visit(web, path, 0).catch(String)));
  expect(outcomes.join("\n")).toMatch(/refused[\s\S]*refused[\s\S]*status is 503/);
  expect(Date.now() - startedAt).toBeGreaterThan(59_000);
  expect(Date.now() - startedAt).toBeLessThan(75_000);
  await until("an alert", async () => (await sites.shoal("alert", "ls")).includes("stuck") || null);
  await services.docker("node", "update", "--availability", "active", worker);
  expect(await site.visit(web, "ingress", 0)).toBe("1");
});
