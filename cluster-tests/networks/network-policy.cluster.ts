/**
 * Verifies network policy with real connections between six services on two nodes.
 * `POLICY_COST=1` adds a measurement of its cost.
 */
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { checkout, must, programs, run, until } from "../lib/command.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { Services } from "../lib/services.ts";
import type { ApiTask, Swarm } from "../lib/swarm.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm: Swarm = testSwarm("policy", 1, 1);
const services = new Services(swarm);
const [manager = "", worker = ""] = swarm.machines;
const probe = join(swarm.storage, "probe");
const timeoutMs = 120_000;

/** The network `shared` has shoal.policy=stack, and the network `plain` has no policy. */
const layout: Readonly<Record<string, { networks: string[]; allowFrom?: string }>> = {
  edge_proxy: { networks: ["shared"] },
  shop_web: { networks: ["shared"], allowFrom: "edge_proxy:80,blog_*:80/udp" },
  shop_api: { networks: ["shared", "plain"] },
  blog_web: { networks: ["shared"], allowFrom: "edge_*" },
  blog_db: { networks: ["plain"], allowFrom: "shop_api:81" },
  tools_job: { networks: ["plain"] },
};
const names = Object.keys(layout);
const ports = ["80/tcp", "81/tcp", "80/udp"];

interface Container {
  readonly machine: string;
  readonly id: string;
  /** The IPv4 and IPv6 addresses by network name. */
  readonly networks: Readonly<Record<string, { IPAddress: string; GlobalIPv6Address: string }>>;
}

async function create(name: string, flags: readonly string[], ...args: string[]): Promise<void> {
  const common = [
    ...["--label", `com.docker.stack.namespace=${name.split("_")[0]}`],
    ...["--mount", `type=bind,source=${probe},target=/probe,readonly`],
    ...["--health-cmd", "test -e /tmp/ready", "--health-interval", "1h"],
    ...["--health-start-period", "1m", "--health-start-interval", "100ms"],
  ];
  await services.create(name, [...common, ...flags], "/probe", "serve", ...args);
}

beforeAll(async () => {
  const source = join(checkout, "cluster-tests/lib/policy-probe.c");
  await must("cc", ["-static", "-O1", "-o", probe, source]);
  const overlay = ["network", "create", "-d", "overlay"];
  await services.docker(...overlay, "--ipv6", "--label", "shoal.policy=stack", "shared");
  await services.docker(...overlay, "plain");
  for (const [name, { networks, allowFrom }] of Object.entries(layout)) {
    await create(name, [
      ...["--replicas", "2", "--replicas-max-per-node", "1"],
      ...networks.flatMap((network) => ["--network", network]),
      ...(allowFrom === undefined ? [] : ["--label", `shoal.allow-from=${allowFrom}`]),
      ...(name === "shop_web" ? ["-p", "8080:80", "-p", "mode=host,published=8082,target=80"] : []),
    ]);
  }
  for (const name of names) await swarm.converged(manager, name, 2);
}, timeoutMs);

async function toContainer(task: ApiTask): Promise<Container> {
  const node = (await swarm.nodes(manager)).find(({ ID }) => ID === task.NodeID);
  const machine = node?.Description.Hostname ?? "";
  const id = task.Status.ContainerStatus?.ContainerID ?? "";
  const { NetworkSettings } = await swarm.api<{
    NetworkSettings: { Networks: Container["networks"] };
  }>(machine, `/containers/${id}/json`);
  return { machine, id, networks: NetworkSettings.Networks };
}

async function listContainers(service: string): Promise<readonly Container[]> {
  return await Promise.all((await swarm.running(manager, service)).map(toContainer));
}

async function findContainer(service: string, machine: string): Promise<Container> {
  const found = (await listContainers(service)).find((item) => item.machine === machine);
  if (found === undefined) throw new Error(`${service} has no task on ${machine}`);
  return found;
}

function getAddress({ networks }: Container, network: string): string {
  return networks[network]?.IPAddress ?? "";
}

async function exec({ machine, id }: Container, ...command: string[]): Promise<string> {
  return await swarm.docker(machine, "exec", id, ...command);
}

async function check(client: Container, ...targets: string[]): Promise<string[]> {
  return (await exec(client, "/probe", "check", ...targets)).split("\n");
}

async function untilResult(client: Container, target: string, result: string): Promise<void> {
  await until(`${target} to be ${result}`, async () =>
    (await check(client, target))[0] === result ? true : null,
  );
}

/** Returns the result that `reach` predicts for each target that the source can address. */
async function predict(source: string): Promise<ReadonlyMap<string, string>> {
  const predictions = new Map<string, string>();
  for (const target of names) {
    const containers = await listContainers(target);
    for (const portText of ports) {
      const [port, protocol] = portText.split("/");
      const { Networks } = await swarm.api<{ Networks: { Network: string; Allowed: boolean }[] }>(
        manager,
        `/shoal/v1/networks/reach?source=${source}&target=${target}:${portText}`,
      );
      const shared = layout[target]?.networks.filter((n) => layout[source]?.networks.includes(n));
      expect(Networks.map(({ Network }) => Network).sort()).toEqual(shared?.toSorted());
      for (const { Network, Allowed } of Networks) {
        const addresses = containers.flatMap(({ networks }) => networks[Network] ?? []);
        const hosts = [
          target,
          await findVirtualAddress(target, Network),
          ...addresses.map(({ IPAddress }) => IPAddress),
        ];
        // With two shared networks, the name may resolve on the network that has no IPv6.
        const names6 = Networks.length === 1 ? [target] : [];
        const hosts6 =
          Network === "shared"
            ? [...names6, ...addresses.map((item) => item.GlobalIPv6Address)]
            : [];
        for (const key of [
          ...hosts.map((host) => `${protocol},${host},${port}`),
          ...hosts6.map((host) => `${protocol}6,${host},${port}`),
        ]) {
          predictions.set(key, Allowed ? "allowed" : "denied");
        }
      }
    }
  }
  return predictions;
}

async function findVirtualAddress(service: string, network: string): Promise<string> {
  const { Id } = await swarm.api<{ Id: string }>(manager, `/networks/${network}`);
  const { Endpoint } = await swarm.api<{
    Endpoint: { VirtualIPs: { NetworkID: string; Addr: string }[] };
  }>(manager, `/services/${service}`);
  return Endpoint.VirtualIPs.find(({ NetworkID }) => NetworkID === Id)?.Addr.split("/")[0] ?? "";
}

async function expectPredictions(
  client: Container,
  predictions: ReadonlyMap<string, string>,
): Promise<void> {
  const results = await check(client, ...predictions.keys());
  const actual = [...predictions.keys()].map((target, index) => [target, results[index]]);
  expect(Object.fromEntries(actual)).toEqual(Object.fromEntries(predictions));
}

test("connections between all pairs of services agree with reach", {
  timeout: timeoutMs,
}, async () => {
  const results: string[] = [];
  for (const source of names) {
    const predictions = await predict(source);
    for (const client of await listContainers(source)) {
      await expectPredictions(client, predictions);
      results.push(...predictions.values());
    }
  }
  expect(results.filter((result) => result === "allowed").length).toBeGreaterThan(300);
  expect(results.filter((result) => result === "denied").length).toBeGreaterThan(300);
});

test("the command prints the deciding label, and its exit status is the verdict", async () => {
  const reach = (...args: string[]) =>
    run(join(programs, "shoal"), ["network", "reach", ...args], {
      env: swarm.dockerEnvironment(manager),
    });
  expect(await reach("shop_api", "blog_db:81")).toMatchObject({
    code: 0,
    out: "allowed: shop_api -> blog_db:81\n  allowed on network plain: the label shoal.allow-from of blog_db lists shop_api:81/tcp\n",
  });
  expect(await reach("shop_api", "blog_db:80")).toMatchObject({ code: 1, err: "" });
  expect((await reach("shop_api", "blog_db:http")).err).toContain("invalid target");
});

test("only published ports are open on the ingress and gateway networks", {
  timeout: timeoutMs,
}, async () => {
  await create("tools_public", ["-p", "8081:80", "--constraint", `node.hostname==${worker}`]);
  await swarm.converged(manager, "tools_public", 1);
  const client = await findContainer("tools_public", worker);
  const server = await findContainer("shop_web", worker);
  const node = await swarm.machine("ip", worker);
  const ingress = getAddress(server, "ingress");
  expect(await check(client, `tcp,${node},8080`, `tcp,${node},8082`, `tcp,${ingress},81`)).toEqual([
    "allowed",
    "allowed",
    "denied",
  ]);
  const route = await exec(server, "ip", "route", "get", node);
  const gateway = /src (\S+)/.exec(route)?.[1];
  const fromNode = `${probe} check tcp,${gateway},80 tcp,${gateway},81`;
  expect(await swarm.machine("ssh", worker, fromNode)).toBe("allowed\ndenied");
  await services.remove("tools_public");
});

/** Returns a VXLAN packet with a UDP datagram for port 80, as hexadecimal digits. */
function encodeVxlan(vni: number, source: string, target: string, text: string): string {
  const hex = (value: number, bytes: number) => value.toString(16).padStart(2 * bytes, "0");
  const [from, to] = [source, target].map((ip) =>
    Buffer.from(ip.split(".").map(Number)).toString("hex"),
  );
  const udp = `30390050${hex(8 + text.length, 2)}0000${Buffer.from(text).toString("hex")}`;
  const header = (sum: number) =>
    `4500${hex(28 + text.length, 2)}000000004011${hex(sum, 2)}${from}${to}`;
  const total = (header(0).match(/.{4}/g) ?? []).reduce(
    (sum, word) => sum + Number(`0x${word}`),
    0,
  );
  return `08000000${hex(vni, 3)}000242${to}0242${from}0800${header(0xffff - (total % 0xffff))}${udp}`;
}

test("a container cannot send with the address of an allowed client", {
  timeout: timeoutMs,
}, async () => {
  const forger = await findContainer("shop_api", manager);
  const server = await findContainer("blog_web", worker);
  const allowed = await findContainer("edge_proxy", manager);
  const [source, target] = [getAddress(allowed, "shared"), getAddress(server, "shared")];
  const send = (client: Container, text: string) =>
    exec(client, "/probe", "send", source, `udp,${target},80`, Buffer.from(text).toString("hex"));
  const { Options } = await swarm.api<{ Options: Record<string, string> }>(
    manager,
    "/networks/shared",
  );
  const vni = Number(Options["com.docker.network.driver.overlay.vxlanid_list"]?.split(",")[0]);
  const tunnel = `udp,${await swarm.machine("ip", worker)},4789`;
  const tunneled = (text: string) => [
    "send",
    "0.0.0.0",
    tunnel,
    encodeVxlan(vni, source, target, text),
  ];
  await send(forger, "forged");
  await exec(forger, "/probe", ...tunneled("forged-tunnel"));
  // The same packets arrive if the real client, or a node, sends them.
  await send(allowed, "real");
  await swarm.machine("ssh", manager, [probe, ...tunneled("real-tunnel")].join(" "));
  const log = await until("the real datagrams to arrive", async () => {
    const text = await exec(server, "cat", "/tmp/log");
    return text.includes("real-tunnel") ? text : null;
  });
  expect(log.split("\n")).toEqual(["started", "real", "real-tunnel"]);
});

test("the policy holds while clients and servers are updated", { timeout: timeoutMs }, async () => {
  const clients = await Promise.all(
    ["edge_proxy", "shop_api", "blog_web"].map(async (name) => ({
      container: await findContainer(name, manager),
      predictions: new Map(
        [...(await predict(name))].filter(([key]) => key.includes(",shop_web,")),
      ),
    })),
  );
  let isUpdating = true;
  const checking = (async () => {
    while (isUpdating) {
      for (const { container, predictions } of clients)
        await expectPredictions(container, predictions);
    }
  })();
  const updating = (async () => {
    await services.update("shop_web", "--force", "--update-monitor", "100ms");
    await services.updated("shop_web", "completed");
    // Each new task connects with its first instruction, to a task on the other node.
    const server = getAddress(await findContainer("blog_web", manager), "shared");
    const flags = [
      "--network",
      "shared",
      "--replicas",
      "6",
      "--constraint",
      `node.hostname==${worker}`,
    ];
    await create("edge_new", flags, `tcp,${server},80`);
    await swarm.converged(manager, "edge_new", 6);
  })().finally(() => {
    isUpdating = false;
  });
  await Promise.all([checking, updating]);
  for (const client of await listContainers("edge_new")) {
    expect(await until("the first result", () => exec(client, "cat", "/tmp/log"))).toBe("allowed");
  }
  await services.remove("edge_new");
});

test("a label change closes only the forbidden connections, and restarts no task", {
  timeout: timeoutMs,
}, async () => {
  const before = await listContainers("tools_job");
  const server = await findContainer("tools_job", worker);
  const [kept, removed] = [
    await findContainer("shop_api", manager),
    await findContainer("blog_db", manager),
  ];
  const target = `tcp,${getAddress(server, "plain")}`;
  const held = [
    [kept, `${target},82`],
    [removed, `${target},82`],
    [server, `tcp,${getAddress(kept, "plain")},82`],
  ] as const;
  const untilHeld = (client: Container, text: string) =>
    until(`the connection to be ${text}`, async () =>
      (await exec(client, "cat", "/tmp/held")).endsWith(text) ? true : null,
    );
  for (const [client, to] of held) {
    await swarm.docker(client.machine, "exec", "-d", client.id, "/probe", "hold", to);
    await untilHeld(client, "opened");
  }
  await services.update("tools_job", "--label-add", "shoal.allow-from=shop_api:82");
  await untilHeld(removed, "closed");
  expect(await check(kept, `${target},80`)).toEqual(["denied"]);
  expect(await exec(kept, "cat", "/tmp/held")).toBe("opened");
  await services.update("tools_job", "--label-add", "shoal.allow-from=");
  await untilHeld(kept, "closed");
  expect(await exec(server, "cat", "/tmp/held")).toBe("opened");
  await services.update("tools_job", "--label-rm", "shoal.allow-from");
  await untilResult(removed, `${target},80`, "allowed");
  expect((await listContainers("tools_job")).map(({ id }) => id).sort()).toEqual(
    before.map(({ id }) => id).sort(),
  );
});

test("the policy holds while the daemon of the receiving node restarts", {
  timeout: timeoutMs,
}, async () => {
  const client = await findContainer("edge_proxy", manager);
  const server = getAddress(await findContainer("shop_web", worker), "shared");
  const predictions = new Map([
    [`tcp,${server},80`, "allowed"],
    [`tcp,${server},81`, "denied"],
  ]);
  let isRestarting = true;
  const checking = (async () => {
    while (isRestarting) await expectPredictions(client, predictions);
  })();
  const restarting = (async () => {
    kill(await pidsOf(swarm.storage, worker, "shoald"));
    await swarm.answers(worker);
    // The new daemon has applied its assignments once it enforces a later change.
    await services.update(
      "shop_web",
      "--label-add",
      "shoal.allow-from=edge_proxy:80,edge_proxy:80/udp",
    );
    await untilResult(client, `udp,${server},80`, "allowed");
  })().finally(() => {
    isRestarting = false;
  });
  await Promise.all([checking, restarting]);
});

test("a daemon that starts without a manager keeps the stored policy", {
  timeout: timeoutMs,
}, async () => {
  const client = await findContainer("edge_proxy", worker);
  const server = getAddress(await findContainer("shop_web", worker), "shared");
  const managerPids = await pidsOf(swarm.storage, manager, "shoald");
  for (const pid of managerPids) process.kill(pid, "SIGSTOP");
  try {
    kill(await pidsOf(swarm.storage, worker, "shoald"));
    await swarm.answers(worker);
    // Creating a network waits until the daemon has reconciled the kernel's state.
    await swarm.docker(worker, "network", "create", "local");
    expect(await check(client, `tcp,${server},80`, `tcp,${server},81`)).toEqual([
      "allowed",
      "denied",
    ]);
  } finally {
    for (const pid of managerPids) process.kill(pid, "SIGCONT");
  }
});

test.runIf(process.env["POLICY_COST"] === "1")(
  "the cost of a policy",
  { timeout: 170_000 },
  async () => {
    const on = (machine: string, network: string) => [
      "--network",
      network,
      "--constraint",
      `node.hostname==${machine}`,
    ];
    const ruleCounts = [0, 10, 1_000];
    const targets: { client: Container; name: string; rate: number[]; stream: number[] }[] = [];
    for (const count of ruleCounts) {
      const [network, name, client] = [
        `cost${count}`,
        `cost_server${count}`,
        `cost_client${count}`,
      ];
      const rules = Array.from({ length: count }, (_, index) => `${client}:${80 + index}`);
      const label = count === 0 ? [] : ["--label", `shoal.allow-from=${rules.join(",")}`];
      await services.docker("network", "create", "-d", "overlay", network);
      await create(name, [...on(worker, network), ...label]);
      await create(client, on(manager, network));
      for (const service of [name, client]) await swarm.converged(manager, service, 1);
      targets.push({ client: await findContainer(client, manager), name, rate: [], stream: [] });
    }
    for (let round = 0; round < 120; round++) {
      const first = round % targets.length;
      for (const { client, name, rate, stream } of [
        ...targets.slice(first),
        ...targets.slice(0, first),
      ]) {
        const output = await exec(
          client,
          "sh",
          "-c",
          `/probe rate tcp,${name},80; /probe stream tcp,${name},82`,
        );
        const [connections = 0, bytes = 0] = output.split("\n").map(Number);
        rate.push(connections);
        stream.push(bytes);
      }
    }
    for (const kind of ["rate", "stream"] as const) {
      for (const target of targets) {
        const ratios = target[kind]
          .map((value, round) => value / (targets[0]?.[kind][round] ?? 0))
          .sort((a, b) => a - b);
        expect(ratios.every(Number.isFinite)).toBe(true);
        const quartiles = [30, 60, 90].map((index) => ratios[index]?.toFixed(3));
        process.stdout.write(
          `${target.name} ${kind}: quartiles of the ratio ${quartiles.join(" ")}\n`,
        );
      }
    }
  },
);
