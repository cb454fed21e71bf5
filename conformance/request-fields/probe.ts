/** Sends one request to an API server with a test backend, and reports all of its effects. */
import { once } from "node:events";
import { connect } from "node:net";
import { Readable } from "node:stream";
import { aUserContainer, echo } from "../../src/api/testing/fake-containers.ts";
import { aFakeState, ids } from "../../src/api/testing/fake-state.ts";
import { parseResponse, serve, type TestServer } from "../../src/api/testing/serve.ts";
import type { ServerBackend } from "../../src/backend/backend.ts";
import type { ContainerUsage } from "../../src/backend/containers.ts";
import { type Fields, requestOf } from "./fields.ts";

interface Call {
  readonly name: string;
  readonly args: readonly unknown[];
}

export interface Outcome {
  readonly status: number;
  readonly type: string | undefined;
  readonly text: string;
  /** The backend calls with their arguments. */
  readonly calls: string;
}

/** The input of an attached stream: the letter x, raw or as a masked WebSocket frame followed by a close frame. */
const input = {
  tcp: Buffer.from("x"),
  websocket: Buffer.from("82810000000078888000000000", "hex"),
};

const usage: ContainerUsage = {
  readAtMs: 0,
  cpu: { totalNs: 0, userNs: 0, systemNs: 0, throttledNs: 0, periods: 0, throttledPeriods: 0 },
  systemCpuNs: 0,
  onlineCpus: 1,
  memory: { usageBytes: 0, inactiveFileBytes: 0, limitBytes: 0 },
  pids: { current: 1, limit: null },
  block: { readBytes: 0, writeBytes: 0, reads: 0, writes: 0 },
  networks: [],
};

export class Probe {
  readonly #served: TestServer;
  readonly #calls: Call[];

  private constructor(served: TestServer, calls: Call[]) {
    this.#served = served;
    this.#calls = calls;
  }

  static async open(): Promise<Probe> {
    const world = aFakeState();
    const [running] = world.containers;
    if (running === undefined) throw new Error("the test backend has no container");
    world.containers.push(aUserContainer(running, {}));
    const source = { taskId: ids.task, serviceId: ids.service, nodeId: ids.node };
    world.logLines.push({
      ...source,
      stream: "stdout",
      time: "2026-01-01T00:00:00Z",
      line: Buffer.from("a\n"),
    });
    const calls: Call[] = [];
    const served = await serve(world, (backend) => recording(adapted(backend, calls), "", calls));
    await served.call("POST", `/containers/${running.id}/exec`, { Cmd: ["sh"], Tty: true });
    return new Probe(served, calls);
  }

  /** `operation` is a method and a path. */
  async send(operation: string, fields: Fields): Promise<Outcome> {
    const { query, headers, body } = requestOf(fields, {
      PortBindings: "80/tcp",
      EndpointsConfig: "ov1",
    });
    const payload = typeof body === "string" ? body : (JSON.stringify(body) ?? "");
    const all = {
      Host: "localhost",
      Connection: "close",
      ...(typeof body === "object" && { "Content-Type": "application/json" }),
      "Content-Length": Buffer.byteLength(payload),
      ...headers,
    };
    const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`);
    this.#calls.length = 0;
    this.#served.state.calls.length = 0;
    const socket = connect({ path: this.#served.socketPath, allowHalfOpen: true });
    socket.write(
      `${operation.replace(" ", " /v1.50")}${query} HTTP/1.1\r\n${lines.join("")}\r\n${payload}`,
    );
    let received = "";
    socket.on("data", (chunk: Buffer) => {
      if (received === "" && chunk.includes(" 101 "))
        socket.end(input[headers["Upgrade"] as "tcp"]);
      received += chunk.toString("latin1");
    });
    await once(socket, "end");
    socket.destroy();
    const { status, text, headers: answered } = parseResponse(received);
    return {
      status,
      type: answered.get("content-type"),
      text,
      calls: JSON.stringify([this.#calls, this.#served.state.calls], plain),
    };
  }

  async close(): Promise<void> {
    await this.#served.close();
  }
}

/** Wraps the test backend so that followed streams end and every field's effect is observable. */
function adapted(backend: ServerBackend, calls: readonly Call[]): ServerBackend {
  const { containers, services, system, builds } = backend;
  return {
    ...backend,
    // Only cgroup v1 has every resource setting.
    system: { ...system, info: async () => ({ ...(await system.info()), cgroupVersion: "1" }) },
    services: { ...services, logs: (id, query) => services.logs(id, { ...query, follow: false }) },
    containers: {
      ...containers,
      logs: (id, query) => containers.logs(id, { ...query, follow: false }),
      execs: {
        ...containers.execs,
        // Only the output of a terminal depends on `Tty` of the start request.
        async get(id) {
          const exec = await containers.execs.get(id);
          return { ...exec, request: { ...exec.request, terminal: true } };
        },
      },
      control: {
        ...containers.control,
        // Detach keys apply only to a terminal.
        attach: async () => ({ terminal: true, stream: echo(true) }),
        // The container is removed after its first sample, which ends a stream of statistics.
        async usage() {
          if (calls.filter(({ name }) => name.endsWith(".usage")).length > 1)
            throw new Error("removed");
          return usage;
        },
      },
    },
    builds: {
      ...builds,
      prune: async ({ fits }) => ({
        removed: (await builds.cache()).filter(fits).map(({ id }) => id),
        reclaimedBytes: 0,
      }),
    },
  };
}

function recording<T extends object>(target: T, path: string, calls: Call[]): T {
  return new Proxy(target, {
    get(object, name) {
      const value: unknown = Reflect.get(object, name);
      const inner = `${path}.${String(name)}`;
      if (typeof value !== "function") {
        return typeof value === "object" && value !== null ? recording(value, inner, calls) : value;
      }
      return (...args: unknown[]) => {
        calls.push({ name: inner, args });
        return value.apply(object, args);
      };
    },
  });
}

function plain(_key: string, value: unknown): unknown {
  if (value instanceof Readable) return "stream";
  if (value instanceof Map || value instanceof Set) return [...value];
  return typeof value === "bigint" ? String(value) : value;
}
