/**
 * An in-memory fake of the native core. Its containers exit when a test requests it, and it emits
 * the same events as the real core.
 */
import { PassThrough } from "node:stream";
import { failure } from "../../lib/errors.ts";
import type {
  NativeContainer,
  NativeCreate,
  NativeEvent,
  NativeExit,
  NativeFailure,
} from "../../wire/native.ts";
import { type NativeCore, NativeError } from "../../wire/native-core.ts";

interface FakeContainer {
  readonly request: NativeCreate;
  state: NativeContainer;
  /** The streams of attached clients. Each stream echoes its input. */
  readonly attached: PassThrough[];
}

export class FakeCore {
  readonly containers: Map<string, FakeContainer> = new Map();
  /** The names of the calls that changed state. */
  readonly calls: string[] = [];
  /** The errors to return, keyed by call name. */
  readonly createNativeError: Map<string, Pick<NativeFailure, "code" | "message">> = new Map();
  /**
   * The calls during which the core crashes once. The call takes effect but gets no response, and
   * the core reconnects immediately.
   */
  readonly crashingCalls: Set<string> = new Set();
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

  /** Returns a client for an engine. Create a new one for each simulated daemon start. */
  client(): NativeCore {
    const core = this;
    return {
      get connected() {
        return core.#connected;
      },
      get connectionCount() {
        return core.#connections;
      },
      call: async (call: string, fields: Record<string, unknown>) => {
        const response = core.#handleCall(call, fields);
        if (!core.crashingCalls.delete(call)) return response;
        core.disconnect();
        core.reconnect();
        throw failure("unavailable", `${call}: the core has crashed`);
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

  /** Simulates the exit of a container's process. */
  simulateExit(containerId: string, exitCode: number): void {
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

  /** Disconnects the core until `reconnect` is called. Containers keep running. */
  disconnect(): void {
    this.#connected = false;
  }

  reconnect(): void {
    this.#connected = true;
    this.#connections++;
    for (const listener of this.#connectedListeners) listener();
  }

  #handleCall(call: string, fields: Record<string, unknown>): unknown {
    if (!this.#connected) throw failure("unavailable", `${call}: the core is disconnected`);
    const id = String(fields["containerId"]);
    const injectedError = this.createNativeError.get(call);
    if (injectedError !== undefined) throw createNativeError(call, injectedError);
    if (call === "list") {
      return { containers: [...this.containers.values()].map(({ state }) => state) };
    }
    if (call === "boot-time") return { nowMs: this.#now() };
    if (call === "features") return { runtimes: true, hooks: true, userNamespaces: true };
    if (call === "create") return this.#create(fields as unknown as NativeCreate);
    const container = this.#require(call, id);
    if (call === "state") return container.state;
    if (call === "start" && container.state.startedAtMs !== null) {
      throw createNativeError(call, {
        code: "conflict",
        message: "the container has already been started",
      });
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
        queueMicrotask(() => this.simulateExit(id, fields["signal"] === "SIGKILL" ? 137 : 143));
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
      throw createNativeError("create", {
        code: "already-exists",
        message: "the container already exists",
      });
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
      throw createNativeError(call, { code: "not-found", message: "no such container" });
    }
    return container;
  }
}

function createNativeError(
  call: string,
  details: Pick<NativeFailure, "code" | "message">,
): NativeError {
  return new NativeError(call, { errno: null, doing: call, ...details });
}
