import { expect, test } from "vitest";
import { createTestClock } from "../../../manager/testing/clock.ts";
import { aNetwork } from "../../../model/testing/rows.ts";
import { planHolds } from "../../../overlay-net/plan/holds.ts";
import type { EndpointSleep, HeldClient, SleepToManager } from "../../../wire/sleep.ts";
import { proxyAttempts } from "../model/limits.ts";
import { SleepAgent, type SleepProxy } from "./sleep-agent.ts";

const proxyAddress = "10.0.0.9";

function anInput(sleep: Partial<EndpointSleep>) {
  const network = aNetwork("net");
  const spec = { ...network.spec, labels: { "shoal.policy": "http" } };
  const names = { serviceId: "", serviceName: "", hostname: "", containerName: "", aliases: [] };
  const place = { networkId: "net", nodeId: "n1", nodeAddress: "", address: proxyAddress, mac: "" };
  const endpoint = {
    key: "web",
    serviceName: "web",
    virtualAddresses: [{ networkId: "net", address: "10.0.0.2", aliases: [] }],
    ingressPorts: [],
    countsConnections: true,
    sleep: { phase: "closing", attemptId: "a", ignore: [], policy: {}, ...sleep },
  } as const;
  const peers = [{ key: "p", taskId: "p", named: false, ...names, ...place }];
  return {
    revision: 1,
    nodeId: "n1",
    networks: [{ ...network, spec }],
    peers,
    endpoints: [endpoint],
  };
}

/** The proxy has an open connection to a task. `sent` resolves to the agent's first message. */
function setUp(proxy: Partial<SleepProxy>) {
  let send: (message: SleepToManager) => void = () => {};
  const sent = new Promise<SleepToManager>((resolve) => {
    send = resolve;
  });
  const listeners: ((held: HeldClient) => void)[] = [];
  const agent = new SleepAgent({
    send,
    clock: createTestClock(),
    host: {
      proxy: { countVisits: async () => null, findVisitor: async () => null, ...proxy },
      count: async ([sandbox]) =>
        sandbox?.services[0]?.ignore.includes(`${proxyAddress}/32`)
          ? {}
          : { web: { open: 1, opened: 0 } },
      listWaiting: async () => [],
      onHeld(listener) {
        listeners.push(listener);
        return () => {};
      },
      getHoldProblem: () => null,
      hasExec: () => false,
      keepVolumes: () => {},
    },
  });
  agent.start();
  return { agent, sent, hold: (held: HeldClient) => listeners[0]?.(held) };
}

const ignoring = { ignoredRequests: { paths: ["/robots.txt"], agents: [] } };
const visit = new Map([["web", { open: 0, opened: 1 }]]);
const fail = () => Promise.reject(new Error("no answer"));

test.each<[string, Partial<EndpointSleep>, SleepProxy["countVisits"], number | null]>([
  ["has only ignored requests", ignoring, async () => new Map(), null],
  ["has had another request", ignoring, async () => visit, 0],
  ["has a process that does not count", ignoring, async () => null, 0],
  ["does not answer", ignoring, fail, 0],
  ["serves a service that ignores nobody", {}, async () => new Map(), 0],
])("the idle time when the proxy %s", async (_, sleep, countVisits, idleMs) => {
  const { agent, sent } = setUp({ countVisits });
  agent.assign(anInput(sleep), []);
  agent.applied(1);
  expect(await sent).toMatchObject({ answer: { kind: "idle", idleMs } });
});

test.each<[SleepProxy["findVisitor"], string]>([
  [async () => "192.0.2.7", "192.0.2.7"],
  [fail, proxyAddress],
])("a wake names the proxy's client, and does not depend on it", async (findVisitor, client) => {
  const { sent, hold } = setUp({ findVisitor });
  hold({ id: "web", client: proxyAddress });
  expect(await sent).toEqual({ kind: "wake", serviceId: "web", client });
});

test.each([
  [{}, 60_000],
  [{ routeTimeoutMs: 5_000 }, 60_000],
  [{ routeTimeoutMs: 180_000 }, 180_000],
  [{ routeTimeoutMs: 86_400_000 }, 600_000],
])("with %j, the proxy's attempts add up to %i ms", (sleep, waitMs) => {
  const [{ timeoutMs = 0 } = {}] = planHolds(anInput(sleep), () => false);
  const { count, pauseMs } = proxyAttempts;
  expect(count * timeoutMs + (count - 1) * pauseMs).toBe(waitMs);
  expect(timeoutMs).toBeLessThan(127_000);
});
