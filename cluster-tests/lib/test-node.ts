/**
 * Drives and inspects one real `shoald` through the Engine API and the Docker CLI. A `Swarm` is a
 * set of these nodes, and a `LoneNode` is one whose daemon the test starts itself.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { type ApiAnswer, sendRequest } from "./api-request.ts";
import { type Outcome, run, until } from "./command.ts";

/** The time limit for a daemon to start on a busy host, in milliseconds. */
export const startMsMax = 60_000;
const importMsMax = 60_000;

export interface ApiTask {
  readonly ID: string;
  readonly ServiceID: string;
  readonly NodeID?: string;
  readonly Slot?: number;
  readonly DesiredState: string;
  readonly Status: {
    readonly State: string;
    readonly Err?: string;
    readonly Message?: string;
    readonly ContainerStatus?: {
      readonly ContainerID?: string;
      readonly PID?: number;
      readonly ExitCode?: number;
    };
    readonly PortStatus?: { readonly Ports?: readonly { readonly PublishedPort: number }[] };
  };
  readonly NetworksAttachments?: readonly { readonly Addresses: readonly string[] }[];
}
export interface ApiNode {
  readonly ID: string;
  readonly Description: { readonly Hostname: string };
  readonly Spec: { readonly Role: string; readonly Availability: string };
  readonly Status: { readonly State: string };
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability: string };
}
export interface ApiHealth {
  readonly Status: string;
  readonly Log: readonly { readonly ExitCode: number; readonly Output: string }[];
}

export interface TestNodeOptions {
  readonly name: string;
  readonly folder: string;
  readonly socket: string;
  /** The version that requests use, such as "1.41". */
  readonly apiVersion: string;
  /** The default timeout of requests, in milliseconds. */
  readonly requestMsMax: number;
}
export interface CallOptions {
  readonly headers?: Readonly<Record<string, string>>;
  /** If true, the path is not prefixed with the API version. */
  readonly raw?: boolean;
  readonly timeoutMs?: number | undefined;
}
export interface ConvergeOptions {
  /** The hostnames of nodes whose tasks do not count. */
  readonly notOn?: readonly string[];
  readonly timeoutMs?: number;
}

export class TestNode {
  readonly name: string;
  /** A directory for the test's files. It is on a disk-backed file system, as overlayfs requires. */
  readonly folder: string;
  readonly socket: string;
  /** The environment that points the Docker CLI at this node. */
  readonly dockerEnvironment: Readonly<Record<string, string>>;
  readonly #options: TestNodeOptions;

  constructor(options: TestNodeOptions) {
    this.name = options.name;
    this.folder = options.folder;
    this.socket = options.socket;
    this.dockerEnvironment = {
      DOCKER_HOST: `unix://${options.socket}`,
      DOCKER_CONFIG: join(options.folder, "docker-config"),
    };
    this.#options = options;
  }

  /** Sends an Engine API request with a JSON or binary body. */
  async call(
    method: string,
    path: string,
    body?: unknown,
    options: CallOptions = {},
  ): Promise<ApiAnswer> {
    const { headers, raw = false, timeoutMs = this.#options.requestMsMax } = options;
    const target = raw ? path : `/v${this.#options.apiVersion}${path}`;
    const { socket } = this;
    return await sendRequest({ socket, method, path: target, body, headers, timeoutMs });
  }

  /** Sends a GET request that must succeed, and returns the parsed JSON body. */
  async get<T>(path: string, timeoutMs?: number): Promise<T> {
    const { status, text } = await this.call("GET", path, undefined, { timeoutMs });
    if (status !== 200) throw new Error(`GET ${path} on ${this.name}: ${status} ${text}`);
    return JSON.parse(text) as T;
  }

  /** Runs the Docker CLI against this node. */
  async dockerRun(...args: string[]): Promise<Outcome> {
    return await this.dockerWithInput(args);
  }

  async dockerWithInput(args: readonly string[], input?: string): Promise<Outcome> {
    const env = this.dockerEnvironment;
    return await run("docker", args, { env, ...(input !== undefined && { input }) });
  }

  /** Runs a Docker CLI command that must succeed, and returns its trimmed output. */
  async docker(...args: string[]): Promise<string> {
    const { code, out, err } = await this.dockerRun(...args);
    if (code !== 0)
      throw new Error(`docker ${args.join(" ")} on ${this.name}: exit ${code}\n${out}${err}`);
    return out.trim();
  }

  /** Imports the root file system in the tar file `path` as an image. */
  async importImage(path: string, reference: string): Promise<void> {
    const { status, message } = await this.call(
      "POST",
      `/images/create?fromSrc=-&repo=${reference}`,
      await readFile(path),
      { headers: { "Content-Type": "application/x-tar" }, timeoutMs: importMsMax },
    );
    if (status !== 200) throw new Error(`importing ${path} on ${this.name}: ${status} ${message}`);
  }

  /** Waits until the daemon responds and is connected to its core. */
  async answers(): Promise<void> {
    type Version = { readonly Components: readonly { Name: string; Version: string }[] };
    const hasCore = async () => {
      const { Components } = await this.get<Version>("/version");
      return Components.some(({ Name, Version }) => Name === "shoal-core" && Version) || null;
    };
    await until(`${this.name} to answer, core included`, hasCore, startMsMax);
  }

  /** Returns the names of all containers, including stopped ones. */
  async containerNames(): Promise<readonly string[]> {
    const containers = await this.get<{ Names: string[] }[]>("/containers/json?all=1");
    return containers.map(({ Names: [name = ""] }) => name.slice(1));
  }

  /** Waits until the health of a container satisfies `isWanted`. */
  async healthIs(container: string, isWanted: (health: ApiHealth) => boolean): Promise<void> {
    await until(`the expected health of ${container}`, async () => {
      const path = `/containers/${container}/json`;
      const { Health } = (await this.get<{ State: { Health: ApiHealth } }>(path)).State;
      if (isWanted(Health)) return true;
      throw new Error(JSON.stringify(Health));
    });
  }

  async nodes(): Promise<readonly ApiNode[]> {
    return await this.get("/nodes");
  }

  /** Waits until this manager reports a node in the given state. */
  async nodeIs(hostname: string, state: "ready" | "down"): Promise<void> {
    await until(`${hostname} to be ${state}`, async () => {
      const node = (await this.nodes()).find((one) => one.Description.Hostname === hostname);
      return node?.Status.State === state || null;
    });
  }

  /**
   * Waits until this manager reports every node as ready, and `count` nodes if that is given. A join
   * returns slightly before the node is ready.
   */
  async nodesReady(count?: number): Promise<void> {
    await until(`${count ?? "all"} nodes to be ready`, async () => {
      const nodes = await this.nodes();
      const areReady = nodes.every(({ Status }) => Status.State === "ready");
      return (areReady && nodes.length === (count ?? nodes.length)) || null;
    });
  }

  async tasks(service: string): Promise<readonly ApiTask[]> {
    const filters = encodeURIComponent(JSON.stringify({ service: { [service]: true } }));
    return await this.get(`/tasks?filters=${filters}`);
  }

  /** Returns the tasks that are running and meant to run. */
  async running(service: string): Promise<readonly ApiTask[]> {
    return (await this.tasks(service)).filter(isRunning);
  }

  /** Waits until exactly `count` tasks are running, and returns them. */
  async converged(
    service: string,
    count: number,
    { notOn = [], timeoutMs }: ConvergeOptions = {},
  ): Promise<readonly ApiTask[]> {
    const findRunning = async () => {
      const tasks = await this.tasks(service);
      const excluded = (notOn.length === 0 ? [] : await this.nodes())
        .filter(({ Description }) => notOn.includes(Description.Hostname))
        .map(({ ID }) => ID);
      const found = tasks.filter(
        (task) => isRunning(task) && !excluded.includes(task.NodeID ?? ""),
      );
      if (found.length === count) return found;
      throw new Error(tasks.map(({ Status }) => Status.Err ?? Status.State).join("; "));
    };
    return await until(`${count} tasks of ${service} running`, findRunning, timeoutMs);
  }
}

function isRunning({ DesiredState, Status }: ApiTask): boolean {
  return DesiredState === "running" && Status.State === "running";
}
