/**
 * Verifies that tools that monitor a swarm through the Docker API get the same data from Shoal.
 * Runs Debian's Prometheus with the packaged configuration, and replays the requests of Traefik,
 * Portainer and lazydocker to check the fields that they read.
 */
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { checkout, must, programs, run, until } from "../lib/command.ts";
import { Services } from "../lib/services.ts";
import { type ApiTask, Swarm } from "../lib/swarm.ts";

const packaged = join(checkout, "package/prometheus");
const { code: unknown } = await run("prometheus", ["--version"]).catch(() => ({ code: 127 }));
const hasPrometheus = unknown === 0;
const swarm = new Swarm("tools", 1, 1);
const [manager = ""] = swarm.managers;
const [worker = ""] = swarm.workers;
const mostMs = 60_000;

beforeAll(async () => {
  await swarm.make("--engine-opt", "metrics-addr=:9323");
  await swarm.loadBusybox();
  await swarm.docker(manager, "network", "create", "-d", "overlay", "--attachable", "front");
  const page = `mkdir -p /www && echo 'orders_total{kind="a"} 5' >/www/metrics && exec httpd -f -p 8000 -h /www`;
  const labels = ["--label", "prometheus.port=8000", "--label", 'odd="}<b>'];
  await swarm.docker(
    manager,
    ...["service", "create", "-d", "--name", "shop", "--replicas", "3", "--network", "front"],
    ...[...labels, "--publish", "8080:8000", "--limit-memory", "32M", "busybox", "sh", "-c", page],
  );
  await swarm.converged(manager, "shop", 3, { timeoutMs: mostMs });
});
afterAll(() => swarm.destroy());

/**
 * Defines a test that needs Prometheus. If it is missing, the test is skipped and its title says
 * so.
 */
const withPrometheus = (name: string, work: () => Promise<void>) =>
  test.skipIf(!hasPrometheus)(
    `${name}${hasPrometheus ? "" : " (SKIPPED: apt-get install prometheus)"}`,
    work,
  );
let at = "";
const ask = async <T>(path: string): Promise<T> => {
  const { status, data, error } = (await (await fetch(`${at}/api/v1/${path}`)).json()) as {
    readonly status: string;
    readonly data: T;
    readonly error?: string;
  };
  if (status !== "success") throw new Error(`${path}: ${error}`);
  return data;
};
/** Returns the samples of a query, keyed by one of their labels. */
const query = async (expression: string, label: string) => {
  const found = await ask<{
    readonly result: readonly {
      readonly metric: Readonly<Record<string, string>>;
      readonly value: readonly [number, string];
    }[];
  }>(`query?query=${encodeURIComponent(expression)}`);
  return new Map(found.result.map(({ metric, value }) => [metric[label], Number(value[1])]));
};
/** Waits until a query has `count` samples. A target is reported as up before they are stored. */
const awaitSamples = (expression: string, label: string, count: number) =>
  until(
    `${count} samples of ${expression}`,
    async () => {
      const samples = await query(expression, label);
      return samples.size >= count ? samples : null;
    },
    mostMs,
  );

beforeAll(async () => {
  if (!hasPrometheus) return;
  const folder = join(swarm.storage, "prometheus");
  await mkdir(folder);
  // A scrape must end within its interval, so each metric may be absent for a while on a busy host.
  const config = (await readFile(join(packaged, "prometheus.yml"), "utf8"))
    .replace(/scrape_interval: 15s/, "scrape_interval: 1s\n  evaluation_interval: 1s")
    .replaceAll(/^( +)role: \w+$/gm, "$&\n$1refresh_interval: 2s")
    .replaceAll("/run/shoal/shoal.sock", swarm.socket(manager));
  const containers = `  - job_name: containers\n    docker_sd_configs:\n      - host: unix://${swarm.socket(manager)}\n        refresh_interval: 2s\n`;
  await writeFile(join(folder, "prometheus.yml"), config + containers);
  await writeFile(join(folder, "rules.yml"), await readFile(join(packaged, "rules.yml")));
  await must("promtool", ["check", "config", join(folder, "prometheus.yml")]);
  // Prometheus runs from the host's files. The container only attaches it to the network.
  const program = ["chroot", "/host", "prometheus", "--storage.tsdb.path=/mnt/data"];
  await swarm.docker(
    manager,
    ...["run", "-d", "--name", "prometheus", "--hostname", "localhost", "--network", "front"],
    ...["-p", "9090:9090", "-v", "/:/host:ro", "-v", "data:/host/mnt", "busybox", ...program],
    `--config.file=${join(folder, "prometheus.yml")}`,
  );
  at = `http://${(await swarm.addresses()).get(manager)}:9090`;
});

withPrometheus(
  "prometheus finds nodes, the tasks of a labelled service, and containers, by itself",
  async () => {
    interface Target {
      readonly health: string;
      readonly labels: Readonly<Record<string, string>>;
      readonly discoveredLabels: Readonly<Record<string, string>>;
    }
    const targets = await until(
      "prometheus to scrape two nodes and three tasks",
      async () => {
        const { activeTargets } = await ask<{ readonly activeTargets: readonly Target[] }>(
          "targets",
        ).catch(() => ({ activeTargets: [] }));
        const up = activeTargets.filter(({ health }) => health === "up");
        // Each job is discovered on its own.
        const hasContainers = activeTargets.some(({ labels }) => labels["job"] === "containers");
        return hasContainers &&
          up.filter(({ labels }) => labels["job"] !== "containers").length === 5
          ? activeTargets
          : null;
      },
      mostMs,
    );
    const names = (job: string, label: string) =>
      targets.flatMap(({ labels }) => (labels["job"] === job ? [labels[label]] : [])).sort();
    expect(names("nodes", "instance")).toEqual([manager, worker].sort());
    expect(names("services", "service")).toEqual(["shop", "shop", "shop"]);
    expect(names("services", "slot")).toEqual(["1", "2", "3"]);
    const found = targets.map((one) => one.discoveredLabels["__meta_docker_container_name"]);
    expect(found).toContain("/prometheus");
    const orders = await awaitSamples('orders_total{kind="a",service="shop"}', "slot", 3);
    expect([...orders.values()]).toEqual([5, 5, 5]);
  },
);

withPrometheus("prometheus has the kernel's figures, which docker stats shows, too", async () => {
  const tasks = await swarm.running(manager, "shop");
  const wanted = await awaitSamples("shoal_service_tasks_running", "service_name", 1);
  expect(wanted.get("shop")).toBe(tasks.length);
  const ofTasks = (metric: string, after: number) => {
    const samples = `${metric}{container_label_com_docker_swarm_service_name="shop"}`;
    const recent = `${samples} and timestamp(${samples}) > ${after / 1_000}`;
    return awaitSamples(recent, "container_label_com_docker_swarm_task_id", 3);
  };
  // Each scrape of a task forks its server, which changes the values. A paused task keeps them.
  const hosts = await new Services(swarm).hosts();
  const onEach = async (verb: string) => {
    for (const { NodeID = "", Status } of tasks) {
      await swarm.docker(hosts.get(NodeID) ?? "", verb, Status.ContainerStatus?.ContainerID ?? "");
    }
  };
  await onEach("pause");
  onTestFinished(() => onEach("unpause"));
  const pausedAt = Date.now();
  const cpu = await ofTasks("container_cpu_usage_seconds_total", pausedAt);
  const memory = await ofTasks("container_memory_working_set_bytes", pausedAt);
  expect(memory.size).toBe(3);
  for (const { ID, Status } of tasks) {
    const stats = await swarm.api<{
      readonly cpu_stats: { readonly cpu_usage: { readonly total_usage: number } };
      readonly memory_stats: {
        readonly usage: number;
        readonly limit: number;
        readonly stats: Readonly<Record<string, number>>;
      };
    }>(manager, `/containers/${Status.ContainerStatus?.ContainerID}/stats?stream=0&one-shot=1`);
    const { usage, limit, stats: parts } = stats.memory_stats;
    // The kernel charges memory in batches of 256 KiB per CPU, and connections may be waiting.
    const slack = (availableParallelism() + 1) * 256 * 1024;
    const used = usage - (parts["total_inactive_file"] ?? parts["inactive_file"] ?? 0);
    expect(Math.abs((memory.get(ID) ?? 0) - used)).toBeLessThan(slack);
    expect(limit).toBe(32 * 2 ** 20);
    const seconds = stats.cpu_stats.cpu_usage.total_usage / 1e9;
    expect(cpu.get(ID)).toBeGreaterThan(0);
    // CPU time only increases, and Prometheus read it earlier.
    expect(cpu.get(ID)).toBeLessThanOrEqual(seconds);
    expect(cpu.get(ID)).toBeGreaterThan(seconds / 2);
  }
  const limits = await ofTasks("container_spec_memory_limit_bytes", pausedAt);
  expect([...limits.values()]).toContain(32 * 2 ** 20);
});

withPrometheus("finished jobs raise no alert, and a crash loop does", async () => {
  const create = (name: string, ...args: string[]) =>
    swarm.docker(manager, "service", "create", "-d", "--no-resolve-image", "--name", name, ...args);
  const job = ["--mode", "replicated-job"];
  await create("migrate", ...job, "busybox", "true");
  await create("nightly", ...job, "--label", "shoal.schedule=30 2 1 * *", "busybox", "true");
  await create("pay", "--restart-delay", "200ms", "busybox", "sh", "-c", "sleep 0.5; exit 3");
  const findAlerts = async () => {
    const states = await query('shoal_service_state{service_name="migrate"}', "state");
    // This query comes first, so that the list of all alerts is not older than its result.
    const loops = await query('ALERTS{alertname="SwarmServiceCrashLoop"}', "alertstate");
    // A pending alert would fire after its delay, so it counts as well.
    // The alerts about nodes depend on the host: its disk may be slow, or its memory scarce.
    const alerts = await query('ALERTS{alertname=~"Swarm.*",service_name!=""}', "service_name");
    const isSettled =
      states.has("completed") && loops.has("firing") && alerts.has("pay") && !alerts.has("migrate");
    return isSettled ? [...alerts.keys()] : null;
  };
  expect(await until("the alert for the crash loop", findAlerts, mostMs)).toEqual(["pay"]);
  // The managers' own alert opens independently of the rule in Prometheus.
  const listFiring = async () => [
    ...(await query('shoal_alert_firing{rule="SwarmServiceCrashLoop"}', "subject")).keys(),
  ];
  await expect.poll(listFiring, { timeout: mostMs, interval: 250 }).toEqual(["pay"]);
  const env = swarm.dockerEnvironment(manager);
  expect(await must(join(programs, "shoal"), ["service", "explain", "pay"], { env })).toMatch(
    /^pay: crash loop: failed \d+ times in 1 min.*\nLast error: task: non-zero exit \(3\)\nLast deployment: revision 1: fail(ing|ed)\nNext step: /,
  );
  expect(await must(join(programs, "shoal"), ["top"], { env })).toMatch(
    /pay .* crash loop: failed .*\n(.*\n)*migrate .* completed/,
  );
  await swarm.docker(manager, "service", "rm", "migrate", "nightly", "pay");
  // A later test inspects the newest container.
  for (const name of ["migrate", "pay"]) await new Services(swarm).containersGone(name);
});

withPrometheus(
  "prometheus understands every rule and panel, and the manual lists every figure",
  async () => {
    const board = await readFile(join(packaged, "grafana.json"), "utf8");
    const panels = [...board.matchAll(/"expr": ("(?:[^"\\]|\\.)*")/g)].map(([, text = ""]) =>
      String(JSON.parse(text)).replaceAll("$__rate_interval", "1m").replaceAll("$service", ".+"),
    );
    expect(panels.length).toBeGreaterThan(15);
    const { groups } = await ask<{
      readonly groups: readonly {
        readonly rules: readonly { readonly query: string; readonly health: string }[];
      }[];
    }>("rules");
    const rules = groups.flatMap((group) => group.rules.map((rule) => rule.query));
    expect(rules.length).toBeGreaterThan(5);
    const known = new Set(await ask<readonly string[]>("label/__name__/values"));
    for (const expression of [...panels, ...rules]) {
      await query(expression, "instance");
      const names = expression.match(/\b(shoal|swarm|container|machine|engine|process)_\w+/g);
      const figures = (names ?? []).filter((name) => !name.startsWith("container_label_"));
      // These metrics exist only with several managers, after a failure, or with volumes or routes.
      const seldom = /^shoal_(raft_peer|task_failures|node_condition$|volume_|http_)/;
      const missing = figures.filter((name) => !known.has(name) && !seldom.test(name));
      expect(missing, expression).toEqual([]);
    }
    const manual = await readFile(join(checkout, "docs/reference/metrics.md"), "utf8");
    const own = [...known]
      .filter((name) => /^(shoal|swarm|container|machine|engine)_/.test(name))
      .map((name) => name.replace(/_(bucket|sum|count)$/, ""));
    expect(own.filter((name) => !manual.includes(`\`${name}\``))).toEqual([]);
  },
);
interface ApiService {
  readonly ID: string;
  readonly Spec: {
    readonly Name: string;
    readonly Labels: Readonly<Record<string, string>>;
    readonly EndpointSpec: { readonly Mode: string };
  };
  readonly Endpoint: {
    readonly VirtualIPs: readonly { readonly NetworkID: string; readonly Addr: string }[];
  };
}
const filter = (filters: Readonly<Record<string, readonly string[]>>) =>
  `filters=${encodeURIComponent(
    JSON.stringify(
      Object.fromEntries(
        Object.entries(filters).map(([name, values]) => [
          name,
          Object.fromEntries(values.map((value) => [value, true])),
        ]),
      ),
    ),
  )}`;

test("Traefik's swarm provider finds the address of each task and of the service", async () => {
  const get = async <T>(path: string) => await swarm.api<T>(manager, path);
  const { ApiVersion } = await get<{ readonly ApiVersion: string }>("/version");
  expect(Number(ApiVersion.split(".")[1])).toBeGreaterThanOrEqual(29);
  const networks = new Map(
    (
      await get<readonly { readonly Id: string; readonly Name: string }[]>(
        `/networks?${filter({ scope: ["swarm"] })}`,
      )
    ).map(({ Id, Name }) => [Id, Name]),
  );
  const [service] = (await get<readonly ApiService[]>("/services")).filter(
    ({ Spec }) => Spec.Name === "shop",
  );
  expect(service?.Spec.EndpointSpec.Mode).toBe("vip");
  expect(service?.Spec.Labels).toMatchObject({ "prometheus.port": "8000", odd: '"}<b>' });
  const virtual = service?.Endpoint.VirtualIPs.map(({ NetworkID }) => networks.get(NetworkID));
  expect(virtual?.sort()).toEqual(["front", "ingress"]);
  const tasks = await get<
    readonly (Omit<ApiTask, "NetworksAttachments"> & {
      readonly NetworksAttachments: readonly {
        readonly Network: { readonly ID: string };
        readonly Addresses: readonly string[];
      }[];
    })[]
  >(`/tasks?${filter({ service: [service?.ID ?? ""], "desired-state": ["running"] })}`);
  expect(tasks).toHaveLength(3);
  const addresses = new Set<string>();
  for (const { Status, NodeID, NetworksAttachments } of tasks) {
    expect(Status.State).toBe("running");
    const node = await get<{ readonly Status: { readonly Addr: string } }>(`/nodes/${NodeID}`);
    expect(node.Status.Addr).toMatch(/^10\.77\.\d+\.\d+$/);
    const front = NetworksAttachments.find(({ Network }) => networks.get(Network.ID) === "front");
    expect(front?.Addresses[0]).toMatch(/^\d+\.\d+\.\d+\.\d+\/24$/);
    addresses.add(front?.Addresses[0] ?? "");
  }
  expect(addresses.size).toBe(3);
});

test("health checks and builds are counted by result", async () => {
  const address = (await swarm.addresses()).get(manager);
  const read = async () => await (await fetch(`http://${address}:9323/metrics`)).text();
  const value = (text: string, start: string) =>
    Number(
      text
        .split("\n")
        .find((line) => line.startsWith(start))
        ?.split(" ")
        .at(-1),
    );
  const health = ["--health-interval", "300ms", "--health-retries", "2", "--health-cmd"];
  const patient = ["run", "-d", "--name", "patient", ...health, "test -e /tmp/well"];
  await swarm.docker(manager, ...patient, "-e", "WARD=1", "busybox", "sleep", "1d");
  await until("the check to fail", async () => {
    const text = await read();
    const streak = /^shoal_container_health_failing_streak\{.*name="patient".*\} (\d+)$/m.exec(
      text,
    );
    return value(text, "shoal_containers_unhealthy ") === 1 && Number(streak?.[1]) >= 2
      ? true
      : null;
  });
  await swarm.docker(manager, "exec", "patient", "touch", "/tmp/well");
  await until("it to recover", async () => {
    const text = await read();
    const state = /^container_health_state\{.*name="patient".*\} (\S+)$/m.exec(text)?.[1];
    return state === "1" && value(text, "shoal_containers_unhealthy ") === 0 ? true : null;
  });

  const build = (last: string) =>
    swarm.dockerRun(manager, ["build", "-t", "built", "-"], `FROM busybox\nRUN true\n${last}\n`);
  expect((await build("RUN echo 1 >/one")).code).toBe(0);
  expect((await build("RUN exit 3")).code).not.toBe(0);
  const text = await read();
  expect(value(text, "builder_builds_triggered_total")).toBe(2);
  const failures = text.matchAll(/^builder_builds_failed_total\S* (\d+)$/gm);
  expect([...failures].reduce((total, [, count]) => total + Number(count), 0)).toBe(1);
  expect(value(text, "shoal_builds_running")).toBe(0);
  expect(value(text, 'shoal_build_steps_total{result="failed"}')).toBe(1);
  expect(value(text, 'shoal_build_steps_total{result="cached"}')).toBeGreaterThan(0);
  expect(value(text, "shoal_build_duration_seconds_count")).toBe(2);
  if (!hasPrometheus) return;
  const { code, out, err } = await run("promtool", ["check", "metrics"], { input: text });
  // Metrics from dockerd, swarmkit and cAdvisor keep their names, because existing dashboards use
  // them.
  const problems = `${out}${err}`
    .split("\n")
    .filter((line) => !/^(engine|swarm|container)_|^$/.test(line));
  expect([code === 0 || code === 3, problems]).toEqual([true, []]);
});

test("Portainer's agent and lazydocker get the lists and the fields that they read", async () => {
  const some = expect.any(String);
  const count = expect.any(Number);
  const asked: readonly (readonly [string, object])[] = [
    ["/info", { Swarm: { ControlAvailable: true, NodeID: some }, NCPU: count, MemTotal: count }],
    ["/version", { ApiVersion: some, MinAPIVersion: some, Version: some }],
    ["/nodes", [{ ID: some, Description: { Resources: { NanoCPUs: count, MemoryBytes: count } } }]],
    ["/services", [{ ID: some, Spec: { Name: some } }]],
    [
      "/containers/json?all=1",
      [{ Id: some, State: some, Status: some, Labels: {}, Names: [some] }],
    ],
    ["/images/json", [{ Id: some, RepoTags: [some], Size: count, Created: count }]],
    ["/volumes", { Volumes: expect.any(Array) }],
    ["/networks", [{ Id: some, Name: some, Scope: some, Ingress: expect.any(Boolean) }]],
  ];
  for (const [path, fields] of asked) {
    const answer = await swarm.api<object>(manager, path);
    const first = Array.isArray(answer) ? answer.slice(0, 1) : answer;
    expect(first, path).toMatchObject(fields);
  }
  const [container] = await swarm.api<readonly { readonly Id: string }[]>(
    manager,
    "/containers/json",
  );
  const of = `/containers/${container?.Id}`;
  expect(await swarm.api(manager, `${of}/json`)).toMatchObject({
    Config: { Env: expect.any(Array), Labels: expect.any(Object) },
    State: { Running: true },
    NetworkSettings: { Networks: expect.any(Object) },
  });
  expect(await swarm.api(manager, `${of}/top`)).toMatchObject({ Titles: expect.any(Array) });
  expect(await swarm.api(manager, "/images/busybox:latest/history")).toMatchObject([{ Id: some }]);
});
