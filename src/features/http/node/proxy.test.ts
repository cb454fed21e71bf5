import { expect, test } from "vitest";
import { failure } from "../../../lib/errors.ts";
import { silentLog } from "../../../lib/log.ts";
import type { ProxyService } from "../../../wire/http.ts";
import type { NetworkPeer } from "../../../wire/session.ts";
import { FakeClock } from "../../../worker/testing/fake-clock.ts";
import { noTraffic, type RouteTraffic } from "../model/traffic.ts";
import { isolationProblem } from "./isolation.ts";
import { pollMs, reloadPollMs, taskWaitMs, unresponsiveMsMax } from "./limits.ts";
import type { ProxyPlan } from "./plan.ts";
import { HttpProxy } from "./proxy.ts";
import { LoopbackProxy } from "./testing/loopback-proxy.ts";

const attachment = { networkId: "n", address: "10.0.0.2", prefixLength: 19, mac: "", aliases: [] };
const peer = (taskId: string) =>
  ({
    taskId,
    serviceId: "web",
    address: "10.0.0.9",
    nodeAddress: "192.0.2.9",
    named: true,
    routedPorts: [0],
  }) as unknown as NetworkPeer;

/** A node whose container, files and networks outlive each daemon. */
class FakeNode {
  readonly clock = new FakeClock();
  records: ReadonlyMap<string, unknown> = new Map();
  isRunning = false;
  isInstalled = true;
  canStart = true;
  isHung = false;
  isReloading = false;
  startConfig = "";
  config = "";
  takenPort = 0;
  hasSession = true;
  reachesNodes = true;
  /** The responses that the next poll reads. */
  traffic: readonly RouteTraffic[] = [];
  startCount = 0;
  plan: ProxyPlan | null = null;
  onApply: () => void = () => {};
  #daemon: HttpProxy | null = null;

  get servers(): readonly string[] {
    return [
      ...new Set([...(this.plan?.servers.keys() ?? [])].map((key) => key.split("/")[1] ?? "")),
    ];
  }

  async startDaemon(): Promise<HttpProxy> {
    this.#daemon?.close();
    const answer = () => {
      if (this.isHung || !this.isRunning) throw failure("unavailable", "no answer");
    };
    const isReloading = () => this.isReloading;
    const proxy: HttpProxy = new HttpProxy({
      id: "proxy",
      container: {
        isRunning: async () => this.isRunning,
        create: async () => {},
        start: async () => {
          this.startCount++;
          [this.isRunning, this.isHung] = [this.canStart, false];
          if (!this.canStart) proxy.handleExit();
        },
        remove: async () => {
          this.isRunning = false;
        },
      },
      networks: {
        adopt: () => {},
        connect: async (_id, overlay) => ({ attachments: [overlay], hostPorts: [] }),
        publish: async (_id, wanted) => ({
          open: wanted.filter(({ published }) => published !== this.takenPort),
          problem: this.takenPort === 0 ? null : "taken",
        }),
        release: async () => {},
      },
      haproxy: {
        get isReloading() {
          return isReloading();
        },
        prepareStart: async (fixedPart) => {
          this.startConfig = fixedPart;
        },
        waitUntilStarted: async () => answer(),
        apply: async (fixedPart, plan) => {
          answer();
          this.config = fixedPart;
          this.plan = plan;
          this.onApply();
          return null;
        },
        countRequests: async () => new Map(),
        countVisits: async () => null,
        findVisitor: async () => null,
        releaseWorkers: () => {},
        readTraffic: async () => {
          answer();
          const { traffic } = this;
          this.traffic = [];
          return traffic;
        },
      },
      files: {
        prepare: async () => {},
        load: async () => this.records,
        save: async (records) => {
          this.records = records;
        },
        removeConfig: async () => {},
      },
      findProgram: async () => {
        if (!this.isInstalled) throw failure("unavailable", "HAProxy is not installed");
        return { path: "", stamp: "" };
      },
      readAlert: async () => "out of memory",
      hasIpv6: () => false,
      ping: async (addresses) => addresses.map(() => this.reachesNodes),
      capacity: { threads: 1, connectionsMax: 1 },
      clock: this.clock,
      log: silentLog,
    });
    proxy.watchSession({ isConnected: () => this.hasSession });
    this.#daemon = proxy;
    await proxy.open();
    return proxy;
  }

  /** Starts a daemon, and gives it one route with one task. */
  async serve(passwords: ProxyService["passwords"] = null): Promise<HttpProxy> {
    const proxy = await this.startDaemon();
    const table = new LoopbackProxy();
    table.route("web", "web.test", { passwords });
    const [hosts, services] = [[...table.hosts.values()], [...table.services.values()]];
    proxy.receive({
      isComplete: true,
      settings: table.settings,
      hosts,
      services,
      removedHosts: [],
      removedServices: [],
    });
    await assign(proxy, "a");
    return proxy;
  }
}

async function assign(proxy: HttpProxy, ...taskIds: string[]): Promise<void> {
  proxy.setPlace({ attachment, peers: taskIds.map(peer) });
  await proxy.apply();
}

const serving = { isServing: true, problem: null };

test("a new daemon takes over the proxy, and follows the tasks without a manager", async () => {
  const node = new FakeNode();
  await node.serve();
  const proxy = await node.startDaemon();
  expect(proxy.status).toEqual(serving);
  await assign(proxy, "b");
  expect([node.startCount, node.servers]).toEqual([1, ["b.0"]]);
});

test("after a reboot, the proxy says that it waits for a manager", async () => {
  const proxy = await new FakeNode().startDaemon();
  await assign(proxy, "a");
  expect(proxy.status).toEqual({
    isServing: false,
    problem: expect.stringContaining("waiting for a manager"),
  });
});

test("a change that arrives during a pass is applied by the next one", async () => {
  const node = new FakeNode();
  const proxy = await node.serve();
  node.onApply = () => {
    node.onApply = () => {};
    proxy.setPlace({ attachment, peers: [peer("c")] });
  };
  await assign(proxy, "b");
  await proxy.apply();
  expect(node.servers).toEqual(["c.0"]);
});

test("requests wait for a limited time after a service has lost its last task", async () => {
  const node = new FakeNode();
  await assign(await node.serve());
  expect(node.servers).toEqual(["waiting"]);
  await node.clock.advance(taskWaitMs + pollMs);
  expect(node.servers).toEqual([]);
});

test("a proxy that cannot start gives the reason, and is tried again at a steady pace", async () => {
  const node = new FakeNode();
  node.canStart = false;
  const proxy = await node.serve();
  await node.clock.advance(pollMs);
  expect([node.startCount, proxy.status?.problem]).toEqual([2, "no answer: out of memory"]);
  node.canStart = true;
  await node.clock.advance(pollMs);
  expect(proxy.status).toEqual(serving);
});

test("a missing HAProxy prevents a start, but a running one still gets changes", async () => {
  const node = new FakeNode();
  node.isInstalled = false;
  const proxy = await node.serve();
  expect(proxy.status).toEqual({ isServing: false, problem: "HAProxy is not installed" });
  node.isInstalled = true;
  await node.clock.advance(pollMs);
  node.isInstalled = false;
  await assign(proxy, "b");
  expect([proxy.status, node.servers]).toEqual([serving, ["b.0"]]);
});

test("a proxy that hangs is reported, and replaced only after the limit", async () => {
  const node = new FakeNode();
  const proxy = await node.serve();
  node.isHung = true;
  await node.clock.advance(unresponsiveMsMax);
  expect([node.startCount, proxy.status?.isServing]).toEqual([1, false]);
  await node.clock.advance(2 * pollMs);
  expect([node.startCount, proxy.status]).toEqual([2, serving]);
});

test.each([
  [1, true],
  [2, false],
])("with %i slow hashes, a proxy has its users at the start: %s", async (length, isAtStart) => {
  const node = new FakeNode();
  const hash = `$2y$12$${"a".repeat(53)}`;
  await node.serve(Array.from({ length }, (_, index) => ({ user: `u${index}`, hash })));
  const hasUsers = (config: string) => config.includes("user u0");
  expect([hasUsers(node.startConfig), hasUsers(node.config)]).toEqual([isAtStart, true]);
});

test("the plan is applied again until a slow reload has ended, and the proxy is never replaced", async () => {
  const node = new FakeNode();
  node.isReloading = true;
  const proxy = await node.serve();
  await node.clock.advance(10 * unresponsiveMsMax);
  [node.plan, node.isReloading] = [null, false];
  await node.clock.advance(reloadPollMs);
  expect([node.startCount, node.servers, proxy.status]).toEqual([1, ["a.0"], serving]);
});

test("a node that leaves the swarm stops its proxy and keeps no record", async () => {
  const node = new FakeNode();
  const proxy = await node.serve();
  await proxy.leave();
  expect([node.isRunning, node.records.size, proxy.status]).toEqual([false, 0, undefined]);
});

test("the health path fails for as long as a port is taken", async () => {
  const node = new FakeNode();
  const isHealthy = () => !node.plan?.maps["flags.map"].has("draining");
  node.takenPort = 443;
  const proxy = await node.serve();
  expect([isHealthy(), proxy.status]).toEqual([false, { isServing: false, problem: "taken" }]);
  node.takenPort = 0;
  await node.clock.advance(pollMs);
  expect([isHealthy(), proxy.status]).toEqual([true, serving]);
});

async function serveRequests(changes: Partial<FakeNode>, answered: number, unreached: number) {
  const node = new FakeNode();
  const proxy = await node.serve();
  const counts = { ...noTraffic, statuses: [0, answered, 0, 0, unreached], unreached };
  const traffic = [{ route: "web.test", serviceId: "web", isCanary: false, counts }];
  Object.assign(node, changes, { traffic });
  await node.clock.advance(pollMs);
  return { node, proxy, isHealthy: () => !node.plan?.maps["flags.map"].has("draining") };
}
const cutOff = { hasSession: false, reachesNodes: false };

test.for([
  ["a node that is cut off", cutOff, 0, 3, false],
  ["a node that is cut off and has few failures", cutOff, 0, 2, true],
  ["the last node, which answers most requests itself", cutOff, 600, 400, true],
  ["a lost quorum and a broken service", { hasSession: false }, 0, 100, true],
  ["blocked pings and a broken service", { reachesNodes: false }, 0, 100, true],
] as const)("the health path of %s", async ([, changes, answered, unreached, expected]) => {
  const { proxy, isHealthy } = await serveRequests(changes, answered, unreached);
  expect([isHealthy(), proxy.status?.problem]).toEqual([
    expected,
    expected ? null : isolationProblem,
  ]);
});

test.for(["hasSession", "reachesNodes"] as const)(
  "a node that is cut off stays unhealthy without requests, until %s",
  async (key) => {
    const { node, proxy, isHealthy } = await serveRequests(cutOff, 0, 3);
    await node.clock.advance(100 * pollMs);
    expect(isHealthy()).toBe(false);
    node[key] = true;
    await node.clock.advance(pollMs);
    expect([isHealthy(), proxy.status]).toEqual([true, serving]);
  },
);
