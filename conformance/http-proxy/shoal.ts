/** Runs HAProxy with the configuration of a checkout, and reads its access log and counters. */
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import bcrypt from "bcryptjs";
import type { AccessLogEntry } from "../../src/features/http/model/proxy.ts";
import type { TrafficCounts } from "../../src/features/http/model/traffic.ts";
import type { LoopbackProxy } from "../../src/features/http/node/testing/loopback-proxy.ts";
import type { Case } from "./generate.ts";
import * as layout from "./layout.ts";
import type { Tasks } from "./tasks.ts";

/** What the proxy has recorded about the requests for one host name. */
export interface Records {
  readonly lines: AccessLogEntry[];
  counted: number;
}

export const passwordHash: string = bcrypt.hashSync(layout.user.password, 4).replace("$2b", "$2y");

export class ShoalProxy {
  readonly setup: layout.Setup;
  readonly #proxy: LoopbackProxy;
  readonly #records = new Map<string, Records>();

  private constructor(setup: layout.Setup, proxy: LoopbackProxy) {
    this.setup = setup;
    this.#proxy = proxy;
  }

  static async load(setup: layout.Setup, checkout: string, program: string): Promise<ShoalProxy> {
    const path = ["src/features/http", "src/http"]
      .map((folder) => resolve(checkout, join(folder, "node/testing/loopback-proxy.ts")))
      .find(existsSync);
    if (path === undefined) {
      throw new Error(`loading ${checkout}: it has no loopback-proxy.ts; name a checkout of Shoal`);
    }
    // The LoopbackProxy of earlier releases takes its program from this variable.
    if (!path.includes("/src/features/")) process.env["SHOAL_HAPROXY"] = program;
    const module = (await import(path)) as { LoopbackProxy: typeof LoopbackProxy };
    return new ShoalProxy(setup, new module.LoopbackProxy(program));
  }

  get target(): layout.Target {
    return { name: "shoal", httpPort: this.#proxy.httpPort, httpsPort: this.#proxy.httpsPort };
  }

  async start(tasks: Tasks): Promise<void> {
    const proxy = this.#proxy;
    const { name: _, ...settings } = this.setup;
    proxy.settings = { ...proxy.settings, ...settings };
    // The passwords are in the first configuration, which saves a reload.
    this.#route("staff", "staff.test");
    await proxy.start();
    for (const pool of layout.pools) {
      this.#route(pool.name, `${pool.name}.test`);
      for (let index = 0; index < pool.replicas; index++) {
        const server = tasks.createServer(pool);
        await proxy.addTask(pool.name, `${pool.name}x${index}`, { server });
      }
    }
    await this.#apply();
    await proxy.haproxy.readTraffic();
  }

  stop(): Promise<void> {
    return this.#proxy.stop();
  }

  /** Returns the addresses and ports of a pool's tasks. */
  listTasks(pool: string): string[] {
    return [...this.#proxy.peers.values()]
      .filter(({ serviceId }) => serviceId === pool)
      .map(({ address, routedPorts }) => `${address}:${routedPorts?.[0]}`);
  }

  /** Replaces the routes of earlier cases. */
  async serve(plans: readonly Case[]): Promise<void> {
    for (const host of this.#records.keys()) this.#proxy.hosts.delete(host);
    this.#records.clear();
    for (const { host, site, pool } of plans) {
      this.#records.set(host, { lines: [], counted: 0 });
      const target = { kind: "redirect", host: layout.aliasTarget, isHttps: true } as const;
      const routes = site === "alias" && { routes: [{ path: "", target }] };
      const isHttps = site === "secure" || site === "alias";
      if (site !== "partial") this.#route(pool, host, { isHttps, ...routes });
      if (site === "partial" || site === "guarded") this.#route("admin", `${host}/admin`);
      if (site === "guarded") this.#route("staff", `${host}/staff`);
    }
    await this.#apply();
  }

  getRecords(host: string): Records {
    return this.#records.get(host) ?? { lines: [], counted: 0 };
  }

  /** Adds the new lines and counts to the records. */
  async collect(): Promise<void> {
    const proxy = this.#proxy;
    for (const { route, counts } of await proxy.haproxy.readTraffic()) {
      const { statuses, abandoned = 0 } = counts as TrafficCounts & { abandoned?: number };
      const records = this.getRecords(route.replace(/\/.*/, ""));
      records.counted += statuses.reduce((sum, count) => sum + count, abandoned);
    }
    // Earlier releases write complete entries, and their LoopbackProxy has no `readLog`.
    const lines: AccessLogEntry[] =
      proxy.readLog?.() ?? proxy.output.match(/^\{.*\}$/gm)?.map((line) => JSON.parse(line)) ?? [];
    proxy.output = proxy.output.slice(proxy.output.lastIndexOf("\n") + 1);
    for (const line of lines) this.getRecords(line.host).lines.push(line);
  }

  #route(pool: string, route: string, host: Parameters<LoopbackProxy["route"]>[3] = {}): void {
    const service = {
      timeoutMs: layout.pools.find(({ name }) => name === pool)?.timeoutMs ?? layout.patientMs,
      allowedSubnets: pool === "admin" ? layout.memberSubnets : null,
      passwords: pool === "staff" ? [{ user: layout.user.name, hash: passwordHash }] : null,
    };
    this.#proxy.route(pool, route, service, host);
  }

  async #apply(): Promise<void> {
    const problem = await this.#proxy.apply();
    if (problem !== null) throw new Error(`configuring HAProxy: ${problem}`);
  }
}
