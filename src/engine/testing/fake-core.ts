/** A native core in memory: its containers start, end when a test says so, and are told as the real one tells them. */
import { PassThrough } from "node:stream";
import { failure } from "../../lib/errors.ts";
import type {
  NativeContainer,
  NativeCreate,
  NativeEvent,
  NativeExit,
  NativeFailure,
} from "../../wire/native.ts";
import { type NativeCore, NativeError } from "../native-core.ts";

interface FakeContainer {
  readonly request: NativeCreate;
  state: NativeContainer;
  /** Streams of attached clients: each hears what it sends. */
  readonly attached: PassThrough[];
}

export class FakeCore {
  readonly containers: Map<string, FakeContainer> = new Map();
  /** Names of the calls that changed something. */
  readonly calls: string[] = [];
  /** Refusals, by call. */
  readonly refused: Map<string, Pick<NativeFailure, "code" | "message">> = new Map();
  /** Calls under which the core dies once: done, but not answered. It is back at once. */
  readonly deaths: Set<string> = new Set();
  /** The time between a start request and the start time that the core records. */
  startDelayMs = 0;
  #connected = true;
  #connections = 1;
  #nextPid = 100;
  readonly #now: () => number;
  readonly #eventListeners = new Set<(event: NativeEvent) => void>();
  readonly #connectedListeners = new Set<() => void>();

  constructor(now: () => number) {
    this.#now = now;
  }

  /** The client that an engine is given; a new one for each life of the daemon. */
  client(): NativeCore {
    const core = this;
    return {
      get connected() {
        return core.#connected;
      },
      get connections() {
        return core.#connections;
      },
      call: async (call: string, fields: Record<string, unknown>) => {
        const answer = core.#answer(call, fields);
        if (!core.deaths.delete(call)) return answer;
        core.goAway();
        core.comeBack();
        throw failure("unavailable", `${call}: the core has died`);
      },
      stream: async (call: string, fields: Record<string, unknown>) => {
        const container = core.#require(call, String(fields["containerId"]));
        const stream = new PassThrough().pause();
        container.attached.push(stream);
        return { value: { terminal: false }, stream };
      },
      onEvent: (listener: (event: NativeEvent) => void) => {
        core.#eventListeners.add(listener);
        return () => core.#eventListeners.delete(listener);
      },
      onConnected: (listener: () => void) => {
        core.#connectedListeners.add(listener);
        if (core.#connected) queueMicrotask(listener);
        return () => core.#connectedListeners.delete(listener);
      },
    } as unknown as NativeCore;
  }

  /** The program of a container ends. */
  end(containerId: string, exitCode: number): void {
    const container = this.#require("end", containerId);
    const exit: NativeExit = {
      exitCode,
      exitCodeKnown: true,
      signal: null,
      oomKilled: false,
      finishedAtMs: this.#now(),
    };
    container.state = { ...container.state, status: "stopped", pid: 0, exit };
    for (const stream of container.attached) stream.end();
    for (const listener of this.#eventListeners) listener({ event: "exit", containerId, ...exit });
  }

  /** The core is away until `comeBack`; containers go on. */
  goAway(): void {
    this.#connected = false;
  }

  comeBack(): void {
    this.#connected = true;
    this.#connections++;
    for (const listener of this.#connectedListeners) listener();
  }

  #answer(call: string, fields: Record<string, unknown>): unknown {
    if (!this.#connected) throw failure("unavailable", `${call}: the core is away`);
    const id = String(fields["containerId"]);
    const refusal = this.refused.get(call);
    if (refusal !== undefined) throw refused(call, refusal);
    if (call === "list") {
      return { containers: [...this.containers.values()].map(({ state }) => state) };
    }
    if (call === "create") return this.#create(fields as unknown as NativeCreate);
    const container = this.#require(call, id);
    if (call === "state") return container.state;
    if (call === "start" && container.state.startedAtMs !== null) {
      throw refused(call, { code: "conflict", message: "it has been started already" });
    }
    this.calls.push(call);
    switch (call) {
      case "start":
        container.state = {
          ...container.state,
          status: "running",
          startedAtMs: this.#now() + this.startDelayMs,
        };
        return {};
      case "kill":
        queueMicrotask(() => this.end(id, fields["signal"] === "SIGKILL" ? 137 : 143));
        return {};
      case "delete":
        for (const stream of container.attached) stream.end();
        this.containers.delete(id);
        return {};
      default:
        return {};
    }
  }

  #create(request: NativeCreate): unknown {
    const { containerId } = request;
    if (this.containers.has(containerId)) {
      throw refused("create", { code: "already-exists", message: "it is there" });
    }
    this.calls.push("create");
    const pid = this.#nextPid++;
    const state: NativeContainer = {
      containerId,
      status: "created",
      pid,
      createdAtMs: this.#now(),
      startedAtMs: null,
      exit: null,
      health: null,
    };
    this.containers.set(containerId, { request, state, attached: [] });
    return { pid };
  }

  #require(call: string, id: string): FakeContainer {
    const container = this.containers.get(id);
    if (container === undefined) {
      throw refused(call, { code: "not-found", message: "no such container" });
    }
    return container;
  }
}

function refused(call: string, why: Pick<NativeFailure, "code" | "message">): NativeError {
  return new NativeError(call, { errno: null, doing: call, ...why });
}
