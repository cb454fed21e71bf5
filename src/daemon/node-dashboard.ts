/** Runs the node's dashboard, if it is enabled, and provides this node's data to all dashboards. */

import { readFile } from "node:fs/promises";
import type { Duplex } from "node:stream";
import type { Backend } from "../backend/backend.ts";
import type { Principal } from "../backend/requests.ts";
import type { DashboardBackend, TaskEventJson } from "../backend/system.ts";
import {
  createRoutedDashboard,
  type Dashboard,
  type DashboardOptions,
  type HandlerOptions,
  openDashboard,
  type RoutedDashboard,
} from "../dashboard/server.ts";
import type { SignInStore } from "../dashboard/sign-in.ts";
import { isServingEntry } from "../features/http/control/entry-nodes.ts";
import { StackPlanner } from "../features/stacks/backend/stack-planner.ts";
import { ConnectionLimit, listenerCaps } from "../io/connections/connection-limit.ts";
import { acceptWebSocket } from "../io/connections/web-socket.ts";
import { findProgramPaths } from "../io/programs/program-paths.ts";
import { command, say } from "../lib/advice.ts";
import type { Clock } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import { classifyApiError } from "../model/api-text.ts";
import type { TaskUsageJson } from "../model/task-usage.ts";
import { findBuiltInOrigin } from "./built-in-routes.ts";
import type { Config } from "./config/config.ts";
import { createNodeQueries } from "./dashboard/node-queries.ts";
import { readTaskEvents } from "./dashboard/task-events.ts";
import { UsageSampler } from "./dashboard/usage-sampler.ts";
import { createSignInStore, signOutAll } from "./sign-in-store.ts";

export class NodeDashboard implements DashboardBackend {
  readonly #swarm: SwarmNode;
  readonly #signIns: SignInStore;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #stacks = new StackPlanner();
  readonly #limit: ConnectionLimit;
  #dashboard: Dashboard | null = null;
  #routed: RoutedDashboard | null = null;
  #local: { readonly backend: Backend; readonly sampler: UsageSampler } | null = null;

  constructor(swarm: SwarmNode, clock: Clock, log: Log) {
    this.#swarm = swarm;
    this.#signIns = createSignInStore(swarm);
    this.#clock = clock;
    this.#log = log;
    this.#limit = new ConnectionLimit(listenerCaps.dashboard, log);
  }

  async open(
    { dashboard: address, tls }: Pick<Config, "dashboard" | "tls">,
    backend: Backend,
    engineApi: DashboardOptions["engineApi"],
    logins: NonNullable<DashboardOptions["logins"]>,
  ): Promise<void> {
    this.#local = { backend, sampler: new UsageSampler(backend.containers, this.#clock) };
    const nodes = createNodeQueries(this.#swarm, this);
    const options: HandlerOptions = {
      node: {
        swarm: () => backend.system.swarm(),
        recoveryPreview: () => backend.swarm.recoveryPreview(),
      },
      signIns: this.#signIns,
      logins,
      limitConnections: (server) => this.#limit.guardHttp(server),
      engineApi,
      acceptWebSocket,
      nodes,
      planStack: (body, signal) => this.#stacks.plan(body, signal),
      folders: findProgramPaths().page,
      clock: this.#clock,
      log: this.#log,
    };
    this.#routed = createRoutedDashboard(options, () => this.#findRoute() ?? throwNoDashboard());
    if (address === null) return;
    const read = (path: string) => readFile(path, "utf8");
    const isUnprotected = tls === null && !/^(127\.|localhost$|::1$)/.test(address.host);
    if (isUnprotected) {
      this.#log.warn(
        address,
        "the dashboard is served without TLS: anyone who can read the network traffic can sign in",
      );
    }
    this.#dashboard = await openDashboard({
      ...address,
      tls: tls === null ? null : { cert: await read(tls.cert), key: await read(tls.key) },
      ...options,
    });
    this.#log.info(address, "dashboard listening; run `shoal dashboard` to sign in");
  }

  /** Serves a connection that an entry node relays from the dashboard's route. */
  serveConnection(connection: Duplex): void {
    if (this.#routed === null) connection.destroy();
    else this.#routed.serveConnection(connection);
  }

  async createSignInLink(principal: Principal | null): Promise<string> {
    const dashboard = this.#chooseDashboard() ?? throwNoDashboard();
    if (principal === null) {
      return await dashboard.link().catch((error: unknown) => {
        const cluster = this.#signIns.current();
        if (cluster === null || classifyApiError(error) !== "no-leader") throw error;
        // The entry nodes of the route may be among the lost nodes.
        return (this.#dashboard ?? dashboard).link(undefined, cluster);
      });
    }
    if (principal.certificate === null) {
      throw failure("forbidden", "signing in to the dashboard requires a user's certificate");
    }
    return await dashboard.link(principal.certificate.fingerprint);
  }

  async signOutAll(): Promise<void> {
    await signOutAll(this.#swarm, this.#signIns);
    this.#log.info({}, "revoked all dashboard sign-ins");
  }

  readTaskUsage(serviceId: string): readonly TaskUsageJson[] {
    return this.#requireLocal().sampler.read(serviceId);
  }

  async readTaskEvents(): Promise<readonly TaskEventJson[]> {
    return await readTaskEvents(this.#requireLocal().backend.system);
  }

  #findRoute(): string | null {
    return findBuiltInOrigin(this.#swarm.managerOrNull(), "dashboard");
  }

  /** Prefers the route, unless no proxy serves it and this node has a listener. */
  #chooseDashboard(): Dashboard | null {
    if (this.#findRoute() === null) return this.#dashboard;
    const view = this.#swarm.manager().store.view();
    const isServed = [...view.table("nodes").all()].some((node) => isServingEntry(view, node));
    return isServed ? this.#routed : (this.#dashboard ?? this.#routed);
  }

  #requireLocal() {
    if (this.#local === null) throw failure("unavailable", "the daemon is starting");
    return this.#local;
  }

  async close(): Promise<void> {
    this.#local?.sampler.stop();
    await this.#dashboard?.close();
    await this.#routed?.close();
  }
}

function throwNoDashboard(): never {
  throw failure(
    "unavailable",
    say`this node has no dashboard: start shoald with --dashboard ADDRESS:PORT, or run ${command("swarm update", null, { flags: ["--http-dashboard", { placeholder: "NAME" }] })} and ${command("dashboard")} on a manager`,
  );
}
