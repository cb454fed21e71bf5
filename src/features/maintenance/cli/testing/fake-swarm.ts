/** The part of the Engine API that an upgrade uses, for four nodes of 0.2.0 in simulated time. */
import { Readable } from "node:stream";
import { setImmediate } from "node:timers/promises";
import type { Cli } from "../../../../cli/cli.ts";
import { DaemonError, type RequestOptions } from "../../../../cli/client.ts";
import { present } from "../../../../lib/assert.ts";
import { failure } from "../../../../lib/errors.ts";

interface FakeNode {
  readonly name: string;
  state: string;
  version: string;
  architecture: string;
  availability: string;
  checkError?: string;
}
interface Spec {
  readonly Name: string;
  readonly Labels: Readonly<Record<string, string>>;
}

const installMs = 20_000;
/** The manager through which the commands work. */
const localName = "m2";

export class FakeSwarm {
  /** The swarm that was created last. */
  static current: FakeSwarm;
  readonly installed: string[] = [];
  readonly service: { running: number; readonly labels: Record<string, string> } = {
    running: 3,
    labels: {},
  };
  /** The largest number of installations at the same time. */
  awayMax = 0;
  output = "";
  leader = "m1";
  role = "admin";
  hasAutolock = false;
  reboot: object | null = null;
  /** How long a daemon takes to start with the new version. */
  startMs = 5_000;
  onInstall: (name: string) => unknown = () => {};
  /** Returns true for a request that fails, as during an election. */
  isRefused: (request: string) => boolean = () => false;
  readonly #nodes: FakeNode[] = ["w1", "m1", "m2", "m3"].map((name) => ({
    name,
    state: "ready",
    version: "0.2.0",
    architecture: "x86_64",
    availability: "active",
  }));
  readonly #jobs = new Map<
    string,
    { readonly Spec: Spec; state: string; readonly error: string }
  >();
  #config: { ID: string; Version: { Index: number }; Spec: Spec } | null = null;
  #timers: { readonly at: number; readonly work: () => unknown }[] = [];
  #hasImage = false;
  #away = 0;
  #now = 1_000_000;

  constructor() {
    FakeSwarm.current = this;
  }

  node(name: string): FakeNode {
    return present(
      this.#nodes.find((node) => node.name === name),
      `node ${name}`,
    );
  }

  after(delayMs: number, work: () => unknown): void {
    this.#timers.push({ at: this.#now + delayMs, work });
  }

  /** Lets a second pass. */
  async pass(): Promise<boolean> {
    await setImmediate();
    this.#now += 1_000;
    const due = this.#timers.filter(({ at }) => at <= this.#now);
    this.#timers = this.#timers.filter((timer) => !due.includes(timer));
    for (const { work } of due) work();
    return false;
  }

  leftovers(): readonly string[] {
    return [
      ...(this.#config ? ["config"] : []),
      ...(this.#hasImage ? ["image"] : []),
      ...this.#jobs.keys(),
    ];
  }

  createCli(signal: AbortSignal = new AbortController().signal): Cli {
    const json = async (method: string, path: string, options: RequestOptions = {}) => {
      this.#admit(`${method} ${path}`);
      return structuredClone(
        this.#read(`${method} ${path}`, options) ?? this.#write(`${method} ${path}`, options),
      );
    };
    const stream = async (method: string, path: string) => {
      this.#admit(`${method} ${path}`);
      this.#hasImage ||= path === "/images/load";
      return Readable.from([]);
    };
    const engine = { endpoint: { host: "fake" }, json, unversionedJson: json, stream };
    const out = {
      write: (text: string) => {
        this.output += text;
      },
    };
    return { out, err: out, signal, now: () => this.#now, engine: () => engine } as unknown as Cli;
  }

  #admit(request: string): void {
    if (this.node(localName).state !== "ready") throw failure("unavailable", "no connection");
    if (this.isRefused(request)) throw new DaemonError(503, "the swarm has no leader");
  }

  #read(request: string, { query = {} }: RequestOptions): unknown {
    const filters = JSON.parse(query["filters"] ?? "{}") as Record<string, object>;
    const [value = ""] = Object.keys(filters["service"] ?? filters["label"] ?? {});
    switch (request) {
      case "GET /shoal/v1/whoami":
        return { Role: this.role };
      case "GET /shoal/v1/reboots":
        return this.reboot && { Current: this.reboot };
      case "GET /info":
        return { Swarm: { NodeID: localName } };
      case "GET /swarm":
        return { Spec: { EncryptionConfig: { AutoLockManagers: this.hasAutolock } } };
      case "GET /nodes":
        return this.#nodes.map((node) => this.#describe(node));
      case "GET /configs/shoal-upgrade":
        return this.#config;
      case "GET /images/json":
        return this.#hasImage ? [{ Id: "image" }] : [];
      case "GET /tasks": {
        if (value === "shop") return [{ ServiceID: "shop", NodeID: "w1" }];
        const job = this.#jobs.get(value);
        return job && [{ ID: value, Status: { State: job.state, Err: job.error } }];
      }
      case "GET /services": {
        const ServiceStatus = { RunningTasks: this.service.running, DesiredTasks: 3 };
        const Spec = { Name: "shop", Labels: this.service.labels };
        if (value === "") return [{ ID: "shop", Spec, ServiceStatus }];
        const jobs = [...this.#jobs].map(([ID, job]) => ({ ID, Spec: job.Spec }));
        return jobs.filter(({ ID }) => ID.includes(value.split("=")[1] ?? ""));
      }
      default:
        return null;
    }
  }

  #write(request: string, { body, query }: RequestOptions): unknown {
    const [config, Spec] = [this.#config, body as Spec];
    if (request === "POST /configs/create") {
      if (config !== null) throw new DaemonError(409, "the name is in use");
      this.#config = { ID: "config", Version: { Index: 1 }, Spec };
    } else if (request === "POST /configs/config/update" && config !== null) {
      if (query?.["version"] !== `${config.Version.Index}`)
        throw new DaemonError(500, "out of sequence");
      this.#config = { ...config, Version: { Index: config.Version.Index + 1 }, Spec };
    } else if (request === "DELETE /configs/config") this.#config = null;
    else if (request === "DELETE /images/image") this.#hasImage = false;
    else if (request === "POST /services/create") this.#startJob(Spec);
    else if (!this.#jobs.delete(request.replace("DELETE /services/", ""))) {
      throw new DaemonError(404, request);
    }
    return {};
  }

  #startJob(Spec: Spec): void {
    if (this.#jobs.has(Spec.Name)) throw new DaemonError(409, "the name is in use");
    const [mode, name = ""] = Spec.Name.split("-").slice(2);
    const node = this.node(name);
    const error = node.checkError ?? "";
    const job = {
      Spec,
      error,
      state: error ? "failed" : mode === "check" ? "complete" : "running",
    };
    this.#jobs.set(Spec.Name, job);
    if (mode === "check") return;
    this.installed.push(name);
    this.awayMax = Math.max(this.awayMax, ++this.#away);
    this.after(1_000, () => this.onInstall(name));
    this.after(installMs, () => Object.assign(node, { state: "disconnected" }));
    this.after(installMs + this.startMs, () => {
      Object.assign(node, { state: "ready", version: "0.3.0-dev" });
      job.state = "complete";
      this.#away -= 1;
    });
  }

  #describe({ name, state, version, architecture, availability }: FakeNode): object {
    const Reachability = state === "ready" ? "reachable" : "unreachable";
    return {
      ID: name,
      Spec: { Availability: availability },
      Description: {
        Hostname: name,
        Platform: { Architecture: architecture },
        Engine: { EngineVersion: version },
      },
      Status: { State: state },
      ManagerStatus: name.startsWith("m") ? { Leader: name === this.leader, Reachability } : null,
    };
  }
}
