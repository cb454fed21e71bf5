/**
 * Tests the label `shoal.api` on a worker with the host's Traefik, Prometheus and Docker CLI, through
 * a restart of the worker's daemon and the loss of managers. With SHOAL_LONG_TESTS=1, the swarm
 * has three managers, and the leader is killed first.
 */
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { readdir, writeFile } from "node:fs/promises";
import { type IncomingMessage, request } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect, test } from "vitest";
import { findProgram, isLong, must, programs, until } from "../lib/command.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { Swarm, webCommand } from "../lib/swarm.ts";
import { page } from "../lib/visitors.ts";

const traefik = await findProgram("traefik");
const prometheus = await findProgram("prometheus");
const skipped = [traefik ? "" : "traefik", prometheus ? "" : "prometheus"].join(" ").trim();
const skipNote = skipped && ` (SKIPPED for programs that are not in PATH: ${skipped})`;

const marker = "MARKER-7f3a";
/** The unique argument by which the process of the service `probe` is found on the host. */
const probeSeconds = String(randomInt(1e8, 1e9));
const swarm = new Swarm("tasksock", isLong ? 3 : 1, 1);
const [worker = ""] = swarm.workers;
let [manager = ""] = swarm.managers;
let workerAddress = "";
/** The path at which the host reaches the socket inside the container of the service `probe`. */
let probeSocket = "";

const docker = (...args: string[]) => swarm.docker(manager, ...args);
const shoal = (...args: string[]) =>
  must(join(programs, "shoal"), args, { env: swarm.dockerEnvironment(manager) });
const createService = (name: string, ...args: string[]) =>
  docker(
    ...["service", "create", "-d", "--name", name, "--no-resolve-image"],
    ...["--constraint", "node.role==worker", "--stop-grace-period", "0s", ...args],
  );
/** Returns the flags that make a program of the host available as /program. */
const mountProgram = (path: string) =>
  [`${path},dst=/program`, "/usr,dst=/usr", "/lib,dst=/lib", "/lib64,dst=/lib64"].flatMap(
    (mount) => ["--mount", `type=bind,ro,src=${mount}`],
  );

async function open(path: string, method = "GET"): Promise<IncomingMessage> {
  const outgoing = request({ socketPath: probeSocket, path, method, agent: false });
  return (await once(outgoing.end(), "response"))[0];
}

async function call(path: string, method = "GET"): Promise<string> {
  const response = await open(path, method);
  return `${response.statusCode} ${await text(response)}`;
}

/** Creates a web service, and waits until Traefik and Prometheus have discovered it. */
async function expectDiscovery(name: string): Promise<void> {
  await createService(
    name,
    ...["--network", "front", "--env", `A=${marker}`, "--config", `src=page,target=/${marker}`],
    ...["--health-cmd", `echo ${marker}`, "--health-interval", "200ms"],
    ...["--label", `traefik.http.routers.${name}.rule=PathPrefix(\`/\`)`],
    ...["--label", `traefik.http.routers.${name}.priority=${name.length}`],
    ...["--label", `traefik.http.services.${name}.loadbalancer.server.port=80`],
    ...["--label", "traefik.enable=true", "--hostname", name, "busybox", ...webCommand, marker],
  );
  if (traefik) {
    await until(`Traefik to route to ${name}`, async () => {
      return (await page(workerAddress, 8080)) === name || null;
    });
  }
  if (prometheus) {
    await until(`Prometheus to find ${name}`, async () => {
      const targets = await (await fetch(`http://${workerAddress}:9090/api/v1/targets`)).text();
      return targets.includes(`"__meta_dockerswarm_service_name":"${name}"`) || null;
    });
  }
}

async function restartWorkerDaemon(signal: NodeJS.Signals): Promise<void> {
  const [before = Number.NaN] = await pidsOf(swarm.storage, worker, "shoald");
  if (signal === "SIGKILL") kill([before]);
  else process.kill(before, signal);
  await until("a new daemon", async () => {
    const [current] = await pidsOf(swarm.storage, worker, "shoald");
    return (current !== undefined && current !== before) || null;
  });
  await swarm.answers(worker);
}

beforeAll(async () => {
  await swarm.make();
  await swarm.loadBusybox();
  workerAddress = (await swarm.addresses()).get(worker) ?? "";
  await docker("network", "create", "-d", "overlay", "front");
  await swarm.dockerRun(manager, ["config", "create", "page", "-"], marker);
  const discover = ["--label", "shoal.api=discover", "--network", "front"];
  await createService("probe", ...discover, "--read-only", "busybox", "sleep", probeSeconds);
  if (traefik) {
    await createService(
      "traefik",
      ...[...discover, ...mountProgram(traefik), "--publish", "mode=host,published=8080,target=80"],
      ...["busybox", "/program", "--global.checkNewVersion=false", "--entryPoints.web.address=:80"],
      ...["--providers.swarm.exposedByDefault=false", "--providers.swarm.refreshSeconds=1"],
      ...[
        "--providers.docker.exposedByDefault=false",
        "--providers.providersThrottleDuration=100ms",
      ],
    );
  }
  if (prometheus) {
    const source = { host: "unix:///var/run/docker.sock", role: "tasks", refresh_interval: "1s" };
    const config = { scrape_configs: [{ job_name: "tasks", dockerswarm_sd_configs: [source] }] };
    const file = join(swarm.storage, "prometheus.yml");
    await writeFile(file, JSON.stringify({ global: { scrape_interval: "1h" }, ...config }));
    await docker("config", "create", "prometheus.yml", file);
    await createService(
      "prometheus",
      ...[...discover, ...mountProgram(prometheus), "--config", "prometheus.yml"],
      ...["--user", "nobody", "--mount", "type=tmpfs,dst=/data"],
      ...["--publish", "mode=host,published=9090,target=9090", "busybox", "/program"],
      ...["--config.file=/prometheus.yml", "--storage.tsdb.path=/data"],
    );
  }
  await swarm.converged(manager, "probe", 1);
  const pid = await must("pgrep", ["-f", `^sleep ${probeSeconds}$`]);
  probeSocket = `/proc/${pid}/root/var/run/docker.sock`;
});
afterAll(() => swarm.destroy());

test(`discovery finds services and reveals none of their configuration${skipNote}`, async () => {
  const events = await open("/events");
  let seen = "";
  events.on("data", (chunk) => {
    seen += chunk;
  });
  await expectDiscovery("web");
  const [task] = await swarm.converged(manager, "web", 1);
  const id = task?.Status.ContainerStatus?.ContainerID ?? "";
  await swarm.docker(worker, "exec", id, "echo", marker);
  await swarm.docker(worker, "kill", "-s", "CONT", id);
  await until("the last event", async () => seen.includes('"Action":"kill"') || null);
  events.destroy();
  expect(seen).toContain('"Type":"service"');
  const lists = ["services?status=1", "tasks", "nodes", "networks", "networks/front?verbose=1"];
  const local = [
    "info",
    "containers/json?all=1",
    `containers/${id}/json`,
    "events?since=1&until=2",
  ];
  for (const path of ["_ping", "version", ...lists, ...local]) {
    const response = await call(`/v1.44/${path}`);
    expect(response, path).toMatch(/^200 /);
    seen += response;
  }
  expect(seen).not.toContain(marker);
  expect(await call("/info")).toContain(`"Name":"${worker}"`);
  for (const path of ["/swarm", "/configs", `/containers/${id}/logs`, `/containers/${id}/top`]) {
    expect(await call(path)).toMatch(/^403 .*shoal.api=discover does not allow GET/);
  }
  expect(await call("/services/web", "DELETE")).toMatch(/^403 /);
  expect(await shoal("audit", "--user", "shoal.api=discover", "--format", "json")).toMatch(
    /"Source":"probe\.1\.\w+","Via":"task","Request":"DELETE \/services\/web"/,
  );
});

test("a task's connections and request rate are limited", async () => {
  // A connection of the previous test may still count, and a new connection evicts one that has not
  // sent its request yet. The streams are therefore opened one at a time.
  const streams: IncomingMessage[] = [];
  await until("16 open streams", async () => {
    const stream = await open("/events");
    if (stream.statusCode === 200) streams.push(stream);
    else stream.destroy();
    return streams.length === 16 || null;
  });
  await until("the refusal", async () => /^503 .*limit of 16/.test(await call("/_ping")) || null);
  for (const stream of streams) stream.destroy();
  await until("a free connection", async () => (await call("/_ping")) === "200 OK" || null);
  const startedAt = performance.now();
  for (let count = 0; count < 80; count++) expect(await call("/_ping")).toBe("200 OK");
  expect(performance.now() - startedAt).toBeGreaterThan(550);
});

test("the Docker CLI in a task has the rights of its user, and the socket ends with the task", async () => {
  await shoal("user", "create", "ci", "--role", "deployer", "--stack", "shop");
  const cli = mountProgram(await findProgram("docker"));
  await createService("ci", "--label", "shoal.api=user:ci", ...cli, "busybox", "sleep", "1d");
  const [task] = await swarm.converged(manager, "ci", 1);
  const id = task?.Status.ContainerStatus?.ContainerID ?? "";
  const inTask = (input: string, ...args: string[]) =>
    swarm.dockerRun(worker, ["exec", "-i", id, "/program", ...args], input);
  const stack = "version: '3.8'\nservices: {a: {image: busybox, command: sleep 1d, init: true}}";
  const deploy = ["stack", "deploy", "--resolve-image", "never", "-c", "-"];
  expect(await inTask(stack, ...deploy, "shop")).toMatchObject({ code: 0 });
  expect((await inTask(stack, ...deploy, "blog")).err).toContain("permission denied: user ci");
  expect((await inTask("", "service", "ls", "--format", "{{.Name}}")).out).toBe("shop_a\n");
  const [deployed] = await swarm.converged(manager, "shop_a", 1);
  const target = deployed?.Status.ContainerStatus?.ContainerID ?? "";
  expect(await inTask("hello", "exec", "-i", target, "cat")).toMatchObject({
    code: 0,
    out: "hello",
  });
  await shoal("user", "rm", "ci");
  expect((await inTask("", "service", "ls")).err).toContain("the user ci, which does not exist");
  await docker("service", "rm", "ci", "shop_a");
  const [daemon] = await pidsOf(swarm.storage, worker, "shoald");
  const source = await swarm.docker(
    ...[worker, "inspect", "-f", "{{range .Mounts}}{{.Source}}{{end}}"],
    await swarm.docker(worker, "ps", "-q", "-f", "name=probe"),
  );
  await until("the removal of the socket", async () => {
    const names = await readdir(join(`/proc/${daemon}/root`, source, ".."));
    return names.some((name) => name.startsWith(task?.ID ?? "")) ? null : true;
  });
});

test(`the socket survives restarts of the daemon and the loss of managers${skipNote}`, async () => {
  const listContainers = () => swarm.docker(worker, "ps", "-q", "-f", "name=probe|traefik|prom");
  const before = await listContainers();
  for (const signal of ["SIGTERM", "SIGKILL"] as const) {
    await restartWorkerDaemon(signal);
    expect(await call("/services")).toMatch(/^200 .*"probe"/);
  }
  const leader = (await swarm.leader(manager)) ?? "";
  const survivors = swarm.managers.filter((name) => !isLong || name !== leader);
  if (isLong) {
    manager = survivors[0] ?? "";
    await swarm.machine("kill", leader);
    await until(
      "a new leader",
      async () => ((await swarm.leader(manager)) ?? leader) !== leader || null,
    );
  }
  await expectDiscovery("second");
  expect(await listContainers()).toBe(before);

  await swarm.machine("kill", ...survivors);
  const responses = await Promise.all([call("/services"), call("/containers/json")]);
  for (const response of responses) expect(response).toMatch(/^503 .*no manager is available/);
  if (traefik) expect(await page(workerAddress, 8080)).toBe("second");
});
