/** A real HAProxy on loopback, with tasks that are servers of this process. */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, open, readFile, rename, rm, writeFile } from "node:fs/promises";
import * as http from "node:http";
import * as https from "node:https";
import type { Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { systemClock } from "../../../../io/host/system-clock.ts";
import { findFreePort } from "../../../../io/testing/free-port.ts";
import { after, type Clock, sleep } from "../../../../lib/clock.ts";
import type { ProxyHost, ProxyService, ProxySettings } from "../../../../wire/http.ts";
import type { NetworkPeer } from "../../../../wire/session.ts";
import type { AccessLogEntry } from "../../model/proxy.ts";
import { parseEntry } from "../adapters/access-log.ts";
import { Haproxy, haproxyArguments } from "../adapters/haproxy.ts";
import { Workers } from "../adapters/workers.ts";
import { configFile, renderFixedPart } from "../config.ts";
import { reloadPollMs } from "../limits.ts";
import { planProxy } from "../plan.ts";
import type { Sleeper } from "../sleepers.ts";
import { noSlots } from "../slots.ts";
import { planUserLists } from "../user-lists.ts";

/** `SHOAL_HAPROXY` names another program for the tests to run against. */
export const hostProgram: string = process.env["SHOAL_HAPROXY"] ?? "/usr/sbin/haproxy";

export interface Reply {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: string;
}

export class LoopbackProxy {
  settings: ProxySettings = {
    httpPort: 80,
    httpsPort: 443,
    trustedProxies: [],
    usesProxyProtocol: false,
    thumbprint: null,
    isDraining: false,
    address: null,
  };
  readonly hosts: Map<string, ProxyHost> = new Map();
  readonly services: Map<string, ProxyService> = new Map();
  readonly peers: Map<string, NetworkPeer> = new Map();
  readonly sleepers: Map<string, Sleeper> = new Map();
  readonly awaited: Set<string> = new Set();
  /** The node on which the proxy runs. */
  nodeId = "";
  freeProcessIds = 1_000;
  haproxy!: Haproxy;
  directory = "";
  httpPort = 0;
  httpsPort = 0;
  /** Everything that HAProxy has printed. */
  output = "";
  /** Moves the daemon's clock. */
  skippedMs = 0;
  /** Divides the time for which the proxy waits for a client. */
  clientTimeoutDivisor = 1;
  readonly #program: string;
  readonly #clock: Clock = {
    now: () => after(systemClock.now(), this.skippedMs),
    wakeAt: (at, wake) => systemClock.wakeAt(after(at, -this.skippedMs), wake),
  };
  readonly #servers: Server[] = [];
  #process: ChildProcess | null = null;
  #slots = noSlots;
  #taskPort = 0;
  #extraConfig = "";

  constructor(program: string = hostProgram) {
    this.#program = program;
  }

  /** The worker of an earlier release has no socket of its own. */
  async start(isEarlierRelease = false): Promise<void> {
    this.directory = await mkdtemp(join(tmpdir(), "shoal-haproxy-"));
    this.httpPort = await findFreePort();
    this.httpsPort = await findFreePort();
    this.#taskPort = await findFreePort();
    this.replaceDaemon();
    await this.haproxy.prepareStart(...this.#plan());
    if (isEarlierRelease) {
      const path = join(this.directory, configFile);
      await writeFile(path, (await readFile(path, "utf8")).replace(/.*stats socket.*/, ""));
    }
    const child = spawn(this.#program, haproxyArguments(this.directory), { cwd: this.directory });
    this.#process = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk) => {
        this.output += chunk;
      });
    }
    if (isEarlierRelease) return;
    await this.haproxy
      .waitUntilStarted(async () => child.exitCode === null)
      .catch(() => Promise.reject(new Error(this.output)));
  }

  /** Forgets everything that a daemon keeps only in its memory. */
  replaceDaemon(): void {
    const { directory } = this;
    this.haproxy = new Haproxy({
      directory,
      socketDirectory: directory,
      innerSocketDirectory: directory,
      countFreeProcessIds: () => this.freeProcessIds,
      clock: this.#clock,
    });
  }

  async stop(): Promise<void> {
    if (this.#process?.exitCode === null && this.#process.kill()) await once(this.#process, "exit");
    for (const server of this.#servers) server.close();
    await rm(this.directory, { recursive: true, force: true });
  }

  /** Resolves when a reload that the changes need has ended. */
  async apply(): Promise<string | null> {
    for (;;) {
      const problem = await this.applyOnce();
      if (!this.haproxy.isReloading) return problem;
      await sleep(systemClock, reloadPollMs);
    }
  }

  applyOnce(): Promise<string | null> {
    return this.haproxy.apply(...this.#plan());
  }

  /** Makes the next configuration read a pipe, so that it loads only when the result is called. */
  async holdReloads(): Promise<() => Promise<void>> {
    const path = join(this.directory, "hold");
    execFileSync("mkfifo", [path]);
    const pipe = await open(path, "r+");
    this.#extraConfig = "backend hold\n  acl held src -f hold\n";
    return async () => {
      await writeFile(`${path}.new`, "");
      await rename(`${path}.new`, path);
      await pipe.close();
    };
  }

  async countReloads(): Promise<number | undefined> {
    const workers = new Workers(this.directory);
    for (;;) {
      const processes = await workers.listProcesses();
      if (processes !== null) return processes.reloadCount;
      await sleep(systemClock, reloadPollMs);
    }
  }

  /** Adds a service with one task, whose ID is that of the service. */
  async serve(
    id: string,
    route: string,
    service: Partial<ProxyService> = {},
    server?: Server,
  ): Promise<void> {
    this.route(id, route, service);
    await this.addTask(id, id, server && { server });
    const problem = await this.apply();
    if (problem !== null) throw new Error(problem);
  }

  /** Returns the access log. */
  readLog(): AccessLogEntry[] {
    return (this.output.match(/^\{.*\}$/gm) ?? []).flatMap((line) => parseEntry(line) ?? []);
  }

  /** Adds or replaces a service and its route, which is `HOST` or `HOST/PATH`. */
  route(
    id: string,
    route: string,
    service: Partial<ProxyService> = {},
    host: Partial<ProxyHost> = {},
  ): void {
    const [name = "", ...segments] = route.split("/");
    const path = segments.map((segment) => `/${segment}`).join("");
    const port = this.#taskPort;
    const defaults = {
      canaryShare: null,
      canaryHeader: null,
      allowedSubnets: null,
      passwords: null,
    };
    this.services.set(id, {
      id,
      name: id,
      ports: [port],
      isSticky: false,
      timeoutMs: 5_000,
      ...defaults,
      ...service,
    });
    const others = this.hosts.get(name)?.routes.filter((item) => item.path !== path) ?? [];
    const routes = [...others, { path, target: { kind: "service", serviceId: id, port } as const }];
    this.hosts.set(name, {
      name,
      isHttps: false,
      answersChallenges: false,
      pem: null,
      routes,
      ...host,
    });
  }

  /** The default server answers with its task's ID, and returns the request's headers in `x-seen`. */
  async addTask(
    serviceId: string,
    taskId: string,
    options: { isCanary?: true; server?: Server; nodeId?: string; scheme?: string } = {},
  ): Promise<Server> {
    const server =
      options.server ??
      http.createServer((request, response) => {
        response.setHeader("x-seen", JSON.stringify(request.headers).slice(0, 2_000)).end(taskId);
      });
    const address = `127.0.1.${this.#servers.push(server)}`;
    await once(server.listen(this.#taskPort, address), "listening");
    const { nodeId = "" } = options;
    const names = { serviceName: "", hostname: "", containerName: "", aliases: [] };
    const place = { key: taskId, networkId: "n", nodeId, nodeAddress: "", mac: "", address };
    const canary = options.isCanary && { isCanary: true as const };
    this.peers.set(taskId, {
      ...names,
      ...place,
      taskId,
      serviceId,
      named: true,
      routedPorts: [this.#taskPort],
      ...(options.scheme && { routedSchemes: [options.scheme] }),
      ...canary,
    });
    return server;
  }

  /** `target` is `HOST` or `HOST/PATH`, optionally after `https://`. */
  async get(target: string, { headers, ...options }: http.RequestOptions = {}): Promise<Reply> {
    const [, isHttps, host = "", path] = /^(https:\/\/)?([^/]*)(.*)$/.exec(target) ?? [];
    const request = (isHttps ? https : http).request({
      host: "127.0.0.1",
      port: isHttps ? this.httpsPort : this.httpPort,
      rejectUnauthorized: false,
      path: path || "/",
      agent: false,
      headers: { host, ...headers },
      ...options,
    });
    const [response] = (await once(request.end(), "response")) as [http.IncomingMessage];
    const bytes = Buffer.concat(await response.toArray());
    const isCompressed = response.headers["content-encoding"] === "gzip";
    const body = (isCompressed ? gunzipSync(bytes) : bytes).toString();
    return { status: response.statusCode ?? 0, headers: response.headers, body };
  }

  #plan() {
    const { settings, hosts, services } = this;
    const awaitsTask = (id: string) => this.awaited.has(id);
    const peers = [...this.peers.values()];
    const plan = planProxy({
      settings,
      hosts,
      services,
      peers,
      sleepers: this.sleepers,
      nodeId: this.nodeId,
      slots: this.#slots,
      awaitsTask,
    });
    this.#slots = plan.slots;
    const fixedPart = renderFixedPart(settings, planUserLists(services.values()), {
      threads: 2,
      connectionsMax: 200,
      httpAddresses: [`127.0.0.1:${this.httpPort}`],
      httpsAddresses: [`127.0.0.1:${this.httpsPort}`],
      relayName: String(this.httpPort),
      programStamp: "a test",
      routesTcp: plan.routesTcp,
    });
    const shortened = fixedPart.replace(/(?<=timeout client )\d+/g, (ms) =>
      String(Math.ceil(Number(ms) / this.clientTimeoutDivisor)),
    );
    return [shortened + this.#extraConfig, plan] as const;
  }
}
