/**
 * Connects the routes of the dashboard and the registry: an entry node relays their connections to
 * a manager's cluster port, and the manager passes them to the server.
 */
import type { Duplex } from "node:stream";
import { getHttpSettings } from "../features/http/control/lookup.ts";
import { type BuiltInTarget, builtInTargets } from "../features/http/model/settings.ts";
import { BuiltInSockets } from "../features/http/node/built-in/adapters/built-in-sockets.ts";
import { ManagerPicker } from "../features/http/node/built-in/manager-picker.ts";
import { acceptsTls, openBuiltInConnection } from "../io/cluster/client.ts";
import type { Clock } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Manager } from "../manager/manager.ts";
import { dialAddress } from "../membership/advertised-addresses.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import type { NodeProxy } from "./open-http-proxy.ts";

type Serve = (connection: Duplex) => void;
/** A server is null if this node does not offer it to the proxies. */
type Servers = Readonly<Record<BuiltInTarget, Serve | null>>;

/** Returns the origin of the target's route, or null without a route or a local manager. */
export function findBuiltInOrigin(manager: Manager | null, name: BuiltInTarget): string | null {
  if (manager === null) return null;
  const { mode, builtInHosts, httpsPort } = getHttpSettings(manager.store.view());
  if (mode === "off" || builtInHosts[name] === null) return null;
  return new URL(`https://${builtInHosts[name]}:${httpsPort}`).origin;
}

export class BuiltInRoutes {
  readonly #swarm: SwarmNode;
  readonly #picker: ManagerPicker;
  readonly #sockets: BuiltInSockets;
  #servers: Servers | null = null;

  constructor(swarm: SwarmNode, { proxy, files }: NodeProxy, clock: Clock, log: Log) {
    const dial = (address: string) => dialAddress(swarm.state(), address);
    this.#swarm = swarm;
    this.#picker = new ManagerPicker({
      listManagers: () => swarm.state()?.managers ?? [],
      connect: (address, request) =>
        openBuiltInConnection(dial(address), swarm.identity(), request),
      isReachable: (address) => acceptsTls(dial(address)),
      clock,
    });
    this.#sockets = new BuiltInSockets({
      files,
      listTargets: () => proxy.listBuiltInTargets(),
      connect: (name) => this.#picker.connect(name),
      clock,
      log,
    });
    proxy.onAssignment(() => void this.#sockets.update());
    proxy.onStatus(() => void this.#sockets.update());
  }

  async open(servers: Servers): Promise<void> {
    this.#servers = servers;
    await this.#sockets.update();
  }

  /** Returns the server for an entry node's request. Throws if this node cannot serve it. */
  findServer(query: URLSearchParams): Serve {
    const name = builtInTargets.find((target) => target === query.get("name"));
    if (name === undefined)
      throw failure("invalid", "only the dashboard and the registry are routes");
    const manager = this.#swarm.managerOrNull();
    if (this.#servers === null || findBuiltInOrigin(manager, name) === null) {
      throw failure("unavailable", `this node is not a manager that knows a route to the ${name}`);
    }
    const serve = this.#servers[name];
    if (serve === null) throw failure("not-found", `this manager has no ${name} with passwords`);
    if (query.get("needsLeader") === "true" && manager?.raft.status().leader === null) {
      throw failure("unavailable", "this manager has no leader");
    }
    return serve;
  }

  async close(): Promise<void> {
    this.#servers = null;
    this.#picker.close();
    await this.#sockets.close();
  }
}
