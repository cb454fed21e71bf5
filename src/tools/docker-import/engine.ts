/** A client for the Engine API of Docker or Shoal on one node. */
import { type ErrorCode, errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { classifyApiError } from "../../model/api-text.ts";
import type { ServiceJson, ServiceSpecJson, TaskJson } from "../../specs/engine-types.ts";
import { UnreachableError } from "./deadline.ts";
import { requestTimeoutMs } from "./limits.ts";
import type { EngineName, NodeOperations } from "./node/operations.ts";
import type { ContainerSummary } from "./types.ts";

/** The number of attempts of an update whose version the orchestrator keeps changing. */
const updateAttemptsMax = 20;
const errorCodes: Readonly<Record<number, ErrorCode>> = {
  401: "unauthorized",
  403: "forbidden",
  404: "not-found",
};

export class Engine {
  /** The engine's name in messages, such as `dockerd on node-1`. */
  readonly title: string;
  readonly #operations: NodeOperations;
  readonly #engine: EngineName;
  readonly #node: string | null;

  constructor(operations: NodeOperations, engine: EngineName, node: string | null) {
    this.title = `${engine === "docker" ? "dockerd" : "shoald"} on ${node ?? "this node"}`;
    this.#operations = operations;
    this.#engine = engine;
    this.#node = node;
  }

  /** Returns the response's body. Throws an `UnreachableError` if the engine does not respond. */
  async send(
    method: string,
    path: string,
    json?: unknown,
    timeoutMs: number = requestTimeoutMs,
    idleMs: number = timeoutMs,
  ): Promise<Buffer> {
    const { status, body } = await this.#operations
      .request({ engine: this.#engine, method, path, json, timeoutMs, idleMs })
      .catch((error) => {
        if (error instanceof UnreachableError) throw error;
        const message = `${this.title} does not respond: ${errorMessage(error)}`;
        throw new UnreachableError(this.#node, message);
      });
    const bytes = Buffer.from(body, "base64");
    if (status < 400) return bytes;
    const text = bytes.toString().trim();
    const message = text.startsWith("{") ? JSON.parse(text).message : text;
    throw failure(errorCodes[status] ?? "internal", `${this.title}: ${message}`);
  }

  async get<T>(path: string, timeoutMs?: number): Promise<T> {
    return JSON.parse((await this.send("GET", path, undefined, timeoutMs)).toString()) as T;
  }

  async post<T>(path: string, json?: unknown, timeoutMs?: number): Promise<T> {
    return JSON.parse((await this.send("POST", path, json, timeoutMs)).toString() || "null") as T;
  }

  /** Like `get`, but returns null if the object does not exist. */
  find<T>(path: string): Promise<T | null> {
    return this.get<T>(path).catch(nullIfNotFound);
  }

  /** Removes an object, if it exists. */
  async remove(path: string): Promise<void> {
    await this.send("DELETE", path).catch(nullIfNotFound);
  }

  /** Returns the service with exactly this name. The API would also accept the prefix of an ID. */
  async findService(name: string): Promise<ServiceJson | null> {
    const service = await this.find<ServiceJson>(`/services/${name}`);
    return service?.Spec.Name === name ? service : null;
  }

  /** Replaces a service's spec with the result of `change`, unless that is null. */
  async updateService(
    id: string,
    change: (spec: ServiceSpecJson) => ServiceSpecJson | null,
  ): Promise<void> {
    for (let attempt = 1; ; attempt += 1) {
      const service = await this.find<ServiceJson>(`/services/${id}`);
      const spec = service === null ? null : change(service.Spec);
      if (service === null || spec === null) return;
      try {
        await this.post(`/services/${service.ID}/update?version=${service.Version.Index}`, spec);
        return;
      } catch (error) {
        const isStale = classifyApiError(error) === "out-of-sequence";
        if (!isStale || attempt === updateAttemptsMax) throw error;
      }
    }
  }

  async listTasks(serviceIds: readonly string[]): Promise<readonly TaskJson[]> {
    if (serviceIds.length === 0) return [];
    const tasks = await this.get<readonly TaskJson[]>("/tasks");
    return tasks.filter(({ ServiceID }) => serviceIds.includes(ServiceID));
  }

  listContainers(): Promise<readonly ContainerSummary[]> {
    return this.get("/containers/json?all=1");
  }
}

export function isRunningTask({ DesiredState, Status }: TaskJson): boolean {
  return DesiredState === "running" && Status.State === "running";
}

/** Returns true if the container has a process, or is about to have one again. */
export function isActive({ State }: Pick<ContainerSummary, "State">): boolean {
  return !["created", "exited", "dead"].includes(State);
}

function nullIfNotFound(error: unknown): null {
  if (error instanceof ShoalError && error.code === "not-found") return null;
  throw error;
}
