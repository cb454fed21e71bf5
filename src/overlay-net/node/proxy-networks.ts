/**
 * Connects the node's HTTP proxy to its networks. Its ports are published like those of a container,
 * so they keep the clients' addresses and pass the host's firewall in the same way.
 */
import { failure } from "../../lib/errors.ts";
import { type PublishedPort, portKey } from "../../model/port.ts";
import type { Attachment } from "../../model/task.ts";
import { gatewayAttachment } from "../plan/gateway-network.ts";
import { findDefaultBridge, type LocalNetwork, localAttachment } from "../plan/local-network.ts";
import type { UserAttachment } from "../plan/network-user.ts";
import { OpenPorts } from "../plan/published-ports.ts";
import { generatedMac } from "./generated-mac.ts";
import type { NetworkReconciler } from "./network-reconciler.ts";
import type { NetworkUsers } from "./network-users.ts";

/** What a restarted daemon needs to keep the proxy connected. */
export interface ProxyConnection {
  /** The attachment to the proxies' network, followed by the one to the host. */
  readonly attachments: readonly UserAttachment[];
  readonly hostPorts: readonly PublishedPort[];
}

export class ProxyNetworks {
  readonly #reconciler: NetworkReconciler;
  readonly #users: NetworkUsers;
  readonly #localNetworks: () => readonly LocalNetwork[];

  constructor(
    reconciler: NetworkReconciler,
    users: NetworkUsers,
    localNetworks: () => readonly LocalNetwork[],
  ) {
    this.#reconciler = reconciler;
    this.#users = users;
    this.#localNetworks = localNetworks;
  }

  /** Takes over a running proxy. Must be called before the networks start. */
  adopt(id: string, connection: ProxyConnection): void {
    for (const { networkId, address } of connection.attachments) {
      const network = this.#localNetworks().find((item) => item.id === networkId);
      if (network !== undefined) this.#users.getAllocator(network).restore(id, address);
    }
    this.#register(id, connection);
  }

  /** Gives a created container its interfaces, without ports. */
  async connect(id: string, overlay: Attachment, wantsIpv6: boolean): Promise<ProxyConnection> {
    await this.#reconciler.ensureGateway();
    const locals = this.#localNetworks();
    const network = locals.find(({ isGateway }) => isGateway) ?? findDefaultBridge(locals);
    if (network === undefined) {
      throw failure(
        "unavailable",
        "the proxy needs the network docker_gwbridge or bridge, and this node has neither",
      );
    }
    const address = this.#users.getAllocator(network).allocate(id);
    const mac = generatedMac(id, network.id);
    const uplink = network.isGateway
      ? gatewayAttachment({ network, hasIpv6: wantsIpv6 }, address, mac)
      : localAttachment(network, address, mac);
    const connection = { attachments: [overlay, uplink], hostPorts: [] };
    this.#register(id, connection);
    await this.#reconciler.applyFor(id);
    return connection;
  }

  /**
   * Publishes the ports, and returns those that are open. The earlier ports stay open until all new
   * ones are. `problem` says why a port is not open.
   */
  async publish(
    id: string,
    wanted: readonly PublishedPort[],
  ): Promise<{ readonly open: readonly PublishedPort[]; readonly problem: string | null }> {
    const user = this.#users.get(id);
    if (user === null) throw failure("unavailable", "the proxy is not connected to its networks");
    const others = this.#users.all().filter((other) => other.id !== id);
    const used = new OpenPorts(others.flatMap(({ hostPorts }) => hostPorts));
    const wantedKeys = new Set(wanted.map(portKey));
    const earlier = user.hostPorts.filter((port) => !wantedKeys.has(portKey(port)));
    const requested = [...wanted, ...earlier].filter((port) => !used.conflictsWith(port));
    this.#users.change(id, { hostPorts: requested });
    const failures = await this.#reconciler.applyFor(id);
    const findProblem = (port: PublishedPort) => {
      const key = portKey(port);
      const owner = this.#reconciler.current?.published.get(key)?.userId;
      if (owner === null) return "a service publishes it";
      if (owner !== id) return "a container publishes it; `docker ps` shows which";
      const isTaken = failures.portsInUse.has(key);
      const finder = `\`ss -ltnp sport = :${port.published}\` shows which`;
      return isTaken ? `another program listens on it; ${finder}` : failures.ports.get(key);
    };
    const closed = wanted.find((port) => findProblem(port) !== undefined);
    if (closed !== undefined) {
      const open = requested.filter((port) => findProblem(port) === undefined);
      return { open, problem: `port ${closed.published} cannot be opened: ${findProblem(closed)}` };
    }
    if (earlier.length > 0) {
      this.#users.change(id, { hostPorts: wanted });
      await this.#reconciler.applyFor(id);
    }
    return { open: wanted, problem: null };
  }

  async release(id: string): Promise<void> {
    if (this.#users.remove(id)) await this.#reconciler.applyRelease();
  }

  /** Routes can allow only some subnets, so a remote client must never appear as the host. */
  #register(id: string, connection: ProxyConnection): void {
    const user = { id, containerId: id, ...connection, dns: null, names: [] };
    this.#users.put({ ...user, needsClientAddress: true });
  }
}
