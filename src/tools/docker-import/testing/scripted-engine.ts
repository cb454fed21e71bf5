/** An engine for tests that keeps its objects in memory, and can refuse a request or fall silent. */
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import { text as readText } from "node:stream/consumers";
import type { ServiceSpecJson } from "../../../specs/engine-types.ts";
import type { ContainerRequest } from "../plan/types.ts";
import { isParked } from "../plan/workloads.ts";
import type { ImageJson, VolumeJson } from "../types.ts";

export interface ScriptedContainer {
  readonly id: string;
  readonly imageId: string;
  readonly request: ContainerRequest;
  isRunning: boolean;
}
export type Answer = { readonly status?: number; readonly body?: unknown } | "silence";

const notFound = { status: 404, body: { message: "not found" } };

export class ScriptedEngine {
  readonly socket: string;
  /** Each request as `METHOD PATH`. */
  readonly requests: string[] = [];
  readonly containers: Map<string, ScriptedContainer> = new Map();
  readonly services: Map<string, ServiceSpecJson> = new Map();
  readonly volumes: Map<string, VolumeJson> = new Map();
  /** The images by each of their names and IDs. */
  readonly images: Map<string, ImageJson> = new Map();
  /** The responses to further GET requests, by path. */
  readonly documents: Map<string, unknown> = new Map();
  /** Answers a request instead of the engine, unless it returns undefined. */
  intercept: (request: string, body: string) => Answer | undefined = () => undefined;
  readonly #server: Server;

  constructor(socket: string) {
    this.socket = socket;
    this.#server = createServer(async (incoming, response) => {
      const body = await readText(incoming).catch(() => "");
      const request = `${incoming.method} ${decodeURIComponent(incoming.url ?? "")}`;
      this.requests.push(request);
      const answer = this.intercept(request, body) ?? this.#answer(request, body);
      if (answer === "silence") return;
      response.writeHead(answer.status ?? 200).end(JSON.stringify(answer.body ?? {}));
    });
  }

  async listen(): Promise<void> {
    await once(this.#server.listen(this.socket), "listening");
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  /** Ignores the first request that matches and all later ones, until `intercept` is replaced. */
  fallSilentAt(pattern: RegExp): void {
    let isSilent = false;
    this.intercept = (request) => {
      isSilent ||= pattern.test(request);
      return isSilent ? "silence" : undefined;
    };
  }

  /** Returns the names of the services and containers that run. */
  listRunning(): string[] {
    return [
      ...[...this.services].filter(([, spec]) => !isParked(spec) && spec.Mode.Replicated?.Replicas),
      ...[...this.containers].filter(([, { isRunning }]) => isRunning),
    ].map(([name]) => name);
  }

  #answer(request: string, text: string): Answer {
    const [, method = "", path = "", query = ""] =
      /^(\w+) (?:\/v[\d.]+)?([^?]*)\??(.*)/.exec(request) ?? [];
    const [, kind, name = "", action = ""] = path.split("/");
    const body = text.startsWith("{") ? JSON.parse(text) : null;
    if (method === "GET" && this.documents.has(path)) return { body: this.documents.get(path) };
    if (kind === "containers") {
      if (name !== "create") return this.#answerForContainer(method, name, action, body);
      const created = query.replace("name=", "");
      this.containers.set(created, {
        id: `new-${created}`,
        imageId: body.Image,
        request: body,
        isRunning: false,
      });
      return {};
    }
    if (kind === "services") return this.#answerForService(method, name, body);
    if (kind === "tasks") {
      const running = this.listRunning().filter((service) => this.services.has(service));
      const state = { DesiredState: "running", Status: { State: "running" } };
      return { body: running.map((ID) => ({ ID, ServiceID: ID, ...state })) };
    }
    if (kind === "volumes" && name === "") return { body: { Volumes: [...this.volumes.values()] } };
    if (kind === "volumes") return found(this.volumes.get(name));
    if (kind !== "images") return name === "" ? { body: [] } : notFound;
    const image = this.images.get(path.replace(/^\/images\/|\/\w+$/g, ""));
    const target = new URLSearchParams(query);
    if (image && target.has("repo"))
      this.images.set(`${target.get("repo")}:${target.get("tag")}`, image);
    return found(image);
  }

  #answerForService(method: string, name: string, spec: ServiceSpecJson): Answer {
    const toJson = (ID: string) => ({ ID, Version: { Index: 1 }, Spec: this.services.get(ID) });
    if (name === "") return { body: [...this.services.keys()].map(toJson) };
    if (name !== "create" && !this.services.has(name)) return notFound;
    if (method === "POST") this.services.set(spec.Name ?? "", spec);
    if (method === "DELETE") this.services.delete(name);
    return { body: toJson(name) };
  }

  #answerForContainer(method: string, key: string, action: string, body: object): Answer {
    if (key === "json") {
      const summaries = [...this.containers].map(([name, { id, imageId, isRunning, request }]) => ({
        Id: id,
        Names: [`/${name}`],
        ImageID: imageId,
        State: isRunning ? "running" : "exited",
        Labels: request.Labels,
      }));
      return { body: summaries };
    }
    const [name, container] =
      [...this.containers].find(([other, { id }]) => [other, id].includes(key)) ?? [];
    if (name === undefined || container === undefined) return notFound;
    const { HostConfig, NetworkingConfig, ...Config } = container.request;
    if (method === "DELETE") this.containers.delete(name);
    if (action === "update") Object.assign(HostConfig, body);
    if (action === "start" || action === "stop") container.isRunning = action === "start";
    const State = {
      Running: container.isRunning,
      Status: container.isRunning ? "running" : "exited",
    };
    const NetworkSettings = { Networks: NetworkingConfig.EndpointsConfig };
    const identity = { Id: container.id, Name: `/${name}`, Image: container.imageId };
    return { body: { ...identity, State, Config, HostConfig, NetworkSettings, Mounts: [] } };
  }
}

function found(body: unknown): Answer {
  return body === undefined ? notFound : { body };
}
