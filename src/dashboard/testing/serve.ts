/** Test helpers that serve a dashboard for an in-memory cluster. */

import { createApiServer } from "../../api/server.ts";
import { fakeBackend } from "../../api/testing/fake-backend.ts";
import { aFakeState, type FakeState, ids } from "../../api/testing/fake-state.ts";
import type { ServerBackend } from "../../backend/backend.ts";
import { stackConverters } from "../../features/stacks/backend/stack-converters.ts";
import { parseStackRequest } from "../../features/stacks/backend/stack-request.ts";
import { acceptWebSocket } from "../../io/connections/web-socket.ts";
import { systemClock } from "../../io/host/system-clock.ts";
import { findProgramPaths } from "../../io/programs/program-paths.ts";
import { findFreePort } from "../../io/testing/free-port.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { silentLog } from "../../lib/log.ts";
import {
  aDescription,
  aNode,
  aService,
  aServiceSpec,
  aStatus,
  aTask,
  aTaskSpec,
} from "../../model/testing/rows.ts";
import { type Dashboard, openDashboard } from "../server.ts";
import { type FakeSignInStore, fakeSignInStore } from "./sign-in-store.ts";

export interface ServedDashboard extends Dashboard {
  readonly world: FakeState;
  readonly signIns: FakeSignInStore;
  readonly origin: string;
}

/** Starts a dashboard on `host`, backed by a fake cluster state. */
export async function serveDashboard(
  options: {
    readonly host?: string;
    readonly port?: number;
    readonly world?: FakeState;
    /** The parts that replace those of the fake backend. */
    readonly backend?: Partial<ServerBackend>;
    readonly nodeId?: string;
    /** The directories with the page's files. The default is this checkout's. */
    readonly folders?: readonly string[];
  } = {},
): Promise<ServedDashboard> {
  const { host = "127.0.0.1", port = await findFreePort(), world: state = aFakeState() } = options;
  const { folders: pageDirectories = findProgramPaths().page } = options;
  const backend: ServerBackend = { ...fakeBackend(state), ...options.backend };
  const api = createApiServer({ backend, log: silentLog, acceptWebSocket });
  const signIns = fakeSignInStore(state);
  const dashboard = await openDashboard({
    host,
    port,
    tls: null,
    node: {
      swarm: () => backend.system.swarm(),
      recoveryPreview: () => backend.swarm.recoveryPreview(),
    },
    folders: pageDirectories,
    signIns,
    limitConnections: () => {},
    engineApi: api,
    acceptWebSocket,
    nodes: {
      readTaskEvents: () => backend.dashboard.readTaskEvents(),
    },
    planStack: async (body) => parseStackRequest(body, stackConverters),
    clock: systemClock,
    log: silentLog,
  });
  return {
    world: state,
    origin: `http://${host}:${port}`,
    signIns,
    link: () => dashboard.link(),
    async close() {
      await dashboard.close();
      await api.close();
    },
  };
}

const serviceNames = [
  "web",
  "api",
  "worker",
  "cache",
  "db",
  "search",
  "mail",
  "queue",
  "auth",
  "images",
];

/**
 * Creates a cluster state with the given number of nodes and tasks. The last task is pending
 * because no node is suitable.
 */
export function largeClusterState(nodeCount: number, taskCount: number): FakeState {
  const state = aFakeState();
  const since = (Date.now() - 3_600_000) as InstantMs;
  const nodes = Array.from({ length: nodeCount }, (_, index) =>
    aNode(index === 0 ? ids.node : `node${index}`, {
      role: index < 3 ? "manager" : "worker",
      spec: {
        name: "",
        labels: {},
        role: index < 3 ? "manager" : "worker",
        availability: index === 4 ? "drain" : "active",
      },
      manager: index < 3 ? { raftId: `r${index}`, address: `192.0.2.${index + 1}:2377` } : null,
      state: index === 5 ? "down" : "ready",
      stateMessage: index === 5 ? "heartbeat failure" : "",
      description: aDescription({
        hostname: index < 3 ? `m${index + 1}` : `w${index - 2}`,
        resources: { nanoCpus: 16e9, memoryBytes: 64 * 1024 ** 3 },
      }),
    }),
  );
  const services = serviceNames.map((name, index) =>
    aService(`service${index}`, {
      spec: aServiceSpec(name, {
        mode: { kind: "replicated", replicas: Math.ceil(taskCount / serviceNames.length) },
      }),
    }),
  );
  const schedulableNodes = nodes.filter((_, index) => index !== 4 && index !== 5);
  const tasks = Array.from({ length: taskCount }, (_, index) => {
    const service = services[index % services.length];
    const isWaiting = index === taskCount - 1;
    return aTask(`task${index}`, {
      serviceId: service?.id ?? "",
      serviceName: service?.spec.name ?? "",
      slot: Math.floor(index / services.length) + 1,
      nodeId: isWaiting
        ? null
        : (schedulableNodes[(index * 7) % schedulableNodes.length]?.id ?? null),
      desired: "running",
      spec: aTaskSpec({ reservations: { nanoCpus: 2e8, memoryBytes: 512 * 1024 ** 2 } }),
      status: aStatus({
        state: isWaiting ? "pending" : index % 97 === 3 ? "starting" : "running",
        message: "started",
        error: isWaiting
          ? "no suitable node (scheduling constraints not satisfied on 10 nodes)"
          : null,
        at: since,
      }),
    });
  });
  return Object.assign(state, { nodes, services, tasks });
}
