/** Networks of the containers that users make. */
import type { Connection, ContainerNetworks } from "../../engine/containers/networks.ts";
import type { Clock } from "../../lib/clock.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import { contains, parseCidr, parseIpv4 } from "../../lib/ipv4.ts";
import type { Log } from "../../lib/log.ts";
import type { Container } from "../../model/container.ts";
import { planInterfaces } from "../../model/endpoint-options.ts";
import type { EngineEvent } from "../../model/event.ts";
import { type EndpointConfig, type HostConfig, inGatewayOrder } from "../../model/host-config.ts";
import type { PublishedPort } from "../../model/port.ts";
import type { Attachment } from "../../model/task.ts";
import { gatewayAttachment, gatewayNeedOf } from "../plan/gateway-network.ts";
import { type Ipv6Subnet, ipv6On, ipv6Problem } from "../plan/ipv6.ts";
import { type LocalNetwork, localAttachment } from "../plan/local-network.ts";
import {
  gatewaysOf,
  ipv6GatewaysOf,
  ipv6WayOut,
  type UserAttachment,
  wayOut,
  withInterface,
} from "../plan/network-user.ts";
import { isIpv6 } from "../plan/published-ports.ts";
import { generatedMac } from "./generated-mac.ts";
import { noFailures } from "./network-failures.ts";
import type { NetworkReconciler } from "./network-reconciler.ts";
import type { NetworkUsers } from "./network-users.ts";
import { ContainerPlaces, type PlaceManagers } from "./overlay-attachments.ts";

/** Digits of a container's id that answer as its name. */
const shortIdDigits = 12;
const none: Connection = { networks: [], ports: [] };

export interface UserContainerNetworksOptions {
  readonly reconciler: NetworkReconciler;
  readonly users: NetworkUsers;
  readonly locals: () => readonly LocalNetwork[];
  readonly managers: PlaceManagers;
  readonly clock: Clock;
  readonly log: Log;
  readonly publish: (event: Omit<EngineEvent, "timeNs">) => void;
}

/** A network as containers on it see it. */
interface KnownNetwork {
  readonly id: string;
  readonly name: string;
  readonly gateway: string;
  readonly driver: "bridge" | "macvlan" | "overlay";
  readonly subnet: string;
  readonly ipv6?: Ipv6Subnet;
}

export class UserContainerNetworks implements ContainerNetworks {
  readonly #options: UserContainerNetworksOptions;
  readonly #places: ContainerPlaces;
  /** Networks that a container is known to be connected to, by its id: each change is told once. */
  readonly #told = new Map<string, readonly KnownNetwork[]>();

  constructor(options: UserContainerNetworksOptions) {
    this.#options = options;
    this.#places = new ContainerPlaces({
      ...options,
      onLost: (containerId, networkId) => this.#drop(containerId, networkId),
    });
  }

  async resolve(
    endpoints: readonly EndpointConfig[],
    { allowMissing }: { readonly allowMissing: boolean } = { allowMissing: false },
  ): Promise<readonly EndpointConfig[]> {
    const resolved = endpoints.map((endpoint) =>
      this.#resolveOne(endpoint).catch((error: unknown) => {
        if (allowMissing && error instanceof ShoalError && error.code === "not-found")
          return endpoint;
        throw error;
      }),
    );
    return await Promise.all(resolved);
  }

  async #resolveOne(endpoint: EndpointConfig): Promise<EndpointConfig> {
    const { address, ipv6Address } = endpoint;
    const reference = endpoint.networkId || endpoint.networkName;
    const network = this.#findLocal(reference);
    if (network === undefined) {
      const { id, name } = await this.#options.managers.find(reference);
      if (ipv6Address !== undefined) {
        throw failure(
          "not-implemented",
          `network ${reference}: a fixed IPv6 address on a network of the cluster is not supported; leave out --ip6`,
        );
      }
      return { ...endpoint, networkId: id, networkName: name };
    }
    const problem =
      addressProblem(network, address) ??
      (ipv6Address === undefined ? null : ipv6Problem(network.ipv6, ipv6Address));
    if (problem !== null) {
      throw failure(
        "invalid",
        `invalid config for network ${network.name}: invalid endpoint settings:\n${problem}`,
      );
    }
    return { ...endpoint, networkId: network.id, networkName: network.name };
  }

  adopt(container: Container): void {
    const { host, id, networks, ports = [], state } = container;
    if (host === undefined || state !== "running") return;
    const found: KnownNetwork[] = [];
    const attachments = networks.map((attachment): UserAttachment => {
      const { address, gateway, networkId, networkName: name } = attachment;
      const network = this.#options.locals().find((local) => local.id === networkId);
      const driver = network === undefined ? "overlay" : driverOf(network);
      const subnet = network?.subnet ?? "";
      if (!attachment.isGateway) found.push({ id: networkId, name, gateway, driver, subnet });
      if (network === undefined) this.#places.adopt(container, attachment);
      else this.#options.users.addressesOf(network).hold(id, address, attachment.ipv6?.address);
      const endpoint = host.endpoints.find((one) => one.networkId === networkId);
      return { ...attachment, links: endpoint?.links ?? [] };
    });
    this.#put(container, attachments, { containerId: id, hostPorts: ports });
    this.#told.set(id, found);
  }

  async connect(container: Container): Promise<Connection> {
    const { host, id } = container;
    if (host === undefined) return none;
    const { users } = this.#options;
    const before = users.get(id);
    const { containerId = null, hostPorts = [] } = before ?? {};
    const ids = (all: readonly { readonly networkId: string }[]) => all.map((one) => one.networkId);
    try {
      const given = await this.#join(container, host.endpoints);
      if (given.size > 0) await this.#options.reconciler.ensureGateway();
      const had = before?.attachments ?? [];
      const own = this.#attachments(container, host.endpoints, had, given);
      const attachments = [...own, ...this.#gatewayFor(container, own, had)];
      this.#put(container, attachments, { containerId, hostPorts });
      await this.#openPorts(container, host);
      const connection = this.#connectionOf(id);
      await this.#places.leave(id, ids(host.endpoints));
      return connection;
    } catch (error) {
      if (before === null) {
        await this.release(id);
      } else {
        users.put(before);
        await this.#places.leave(id, ids(before.attachments));
      }
      throw error;
    }
  }

  async attach(containerId: string): Promise<void> {
    const { reconciler, users } = this.#options;
    users.change(containerId, { containerId });
    const user = users.get(containerId);
    const isConnected = this.#told.has(containerId) || (user?.attachments.length ?? 0) > 0;
    if (user === null || !isConnected) return;
    await reconciler.applyFor(containerId);
    this.#tell(
      containerId,
      user.attachments.flatMap(({ isGateway, networkId }) =>
        isGateway ? [] : this.#known(networkId),
      ),
    );
  }

  async release(containerId: string): Promise<void> {
    const { reconciler, users } = this.#options;
    if (users.remove(containerId)) reconciler.kick();
    this.#tell(containerId, []);
    await this.#places.leave(containerId);
  }

  /** This node leaves the swarm. */
  async leaveCluster(): Promise<void> {
    await this.#places.leaveAll();
  }

  /** The container runs on without this network. */
  #drop(containerId: string, networkId: string): void {
    const { reconciler, users } = this.#options;
    const attachments = users.get(containerId)?.attachments ?? [];
    users.change(containerId, {
      attachments: attachments.filter((attachment) => attachment.networkId !== networkId),
    });
    reconciler.kick();
  }

  #put(
    { hostname, id, name, spec }: Container,
    attachments: readonly UserAttachment[],
    rest: { readonly containerId: string | null; readonly hostPorts: readonly PublishedPort[] },
  ): void {
    const names = [name, id.slice(0, shortIdDigits), hostname, id];
    this.#options.users.put({ id, attachments, names, dns: spec.dns, ...rest });
  }

  #findLocal(reference: string): LocalNetwork | undefined {
    const networks = this.#options.locals();
    return (
      networks.find(({ id }) => id === reference) ??
      networks.find(({ name }) => name === reference) ??
      networks.find(({ id }) => reference !== "" && id.startsWith(reference))
    );
  }

  /** A network that the container is on. */
  #known(networkId: string): KnownNetwork {
    const local = this.#options.locals().find(({ id }) => id === networkId);
    if (local !== undefined) return { ...local, driver: driverOf(local) };
    const { networks } = this.#options.reconciler.assignment;
    const row = networks.find(({ id }) => id === networkId);
    return {
      id: networkId,
      name: row?.spec.name ?? networkId,
      driver: "overlay",
      gateway: row?.gateway ?? "",
      subnet: row?.subnet ?? "",
      ...(row?.ipv6 && { ipv6: row.ipv6 }),
    };
  }

  /** Places on the networks of the cluster that the container names and is not on yet, or not under its present name. */
  async #join(
    container: Container,
    endpoints: readonly EndpointConfig[],
  ): Promise<ReadonlyMap<string, Attachment>> {
    const given = new Map<string, Attachment>();
    for (const endpoint of endpoints) {
      const { networkId } = endpoint;
      if (this.#options.locals().some(({ id }) => id === networkId)) continue;
      if (this.#places.isCurrent(container, networkId)) continue;
      given.set(networkId, await this.#places.join(container, endpoint));
    }
    return given;
  }

  /** One attachment for each endpoint; those that the container has already stay, and so do the names of their interfaces. */
  #attachments(
    { id, spec }: Container,
    endpoints: readonly EndpointConfig[],
    before: readonly UserAttachment[],
    given: ReadonlyMap<string, Attachment>,
  ): readonly UserAttachment[] {
    const had = before.map((attachment, at) => ({
      ...attachment,
      interfaceName: attachment.interfaceName ?? `eth${at}`,
    }));
    const knownOf = (endpoint: EndpointConfig) =>
      had.find(({ isGateway, networkId }) => networkId === endpoint.networkId && !isGateway);
    const added = endpoints.filter((endpoint) => knownOf(endpoint) === undefined);
    const interfaces = planInterfaces(
      added.map(({ driverOptions }) => driverOptions),
      spec.sysctls,
      had.map(({ interfaceName }) => interfaceName),
    );
    const isLocal = ({ networkId }: EndpointConfig) => this.#findLocal(networkId) !== undefined;
    return inGatewayOrder(endpoints, isLocal).map((endpoint) => {
      const known = knownOf(endpoint);
      if (known !== undefined) return known;
      const attachment = given.get(endpoint.networkId) ?? this.#takeLocal(id, endpoint);
      const { aliases, linkLocal, links, mac } = endpoint;
      return withInterface(
        {
          ...attachment,
          mac: mac ?? attachment.mac,
          aliases,
          links,
          ...(linkLocal && { linkLocal }),
        },
        interfaces[added.indexOf(endpoint)],
      );
    });
  }

  /** Returns the attachment to `docker_gwbridge`, if the container needs one. `before` are the attachments that it has now. */
  #gatewayFor(
    { id, spec }: Container,
    own: readonly UserAttachment[],
    before: readonly UserAttachment[],
  ): readonly UserAttachment[] {
    const { locals, reconciler, users } = this.#options;
    const needOf = (all: readonly UserAttachment[]) =>
      gatewayNeedOf(all, reconciler.assignment.networks, locals());
    const need = needOf(own);
    // A container that uses an overlay network's uplink keeps it, because another route would reset its connections.
    if (need === null || needOf(before) !== null) return [];
    const current = before.filter(({ isGateway }) => isGateway);
    if (current.length > 0) return current;
    const names = [...before, ...own].map(({ interfaceName }, at) => interfaceName ?? `eth${at}`);
    const [settings] = planInterfaces([{}], spec.sysctls, names);
    const address = users.addressesOf(need.network).take(id);
    return [
      withInterface(gatewayAttachment(need, address, generatedMac(id, need.network.id)), settings),
    ];
  }

  #takeLocal(id: string, { address, ipv6Address, networkId }: EndpointConfig): Attachment {
    const network = this.#findLocal(networkId);
    if (network === undefined) throw failure("not-found", `network ${networkId} not found`);
    const taken = this.#options.users.addressesOf(network).take(id, address, ipv6Address);
    return localAttachment(network, taken, generatedMac(id, network.id), ipv6Address);
  }

  /** Ports are open before the container starts, or it does not start. One without a way out has none. */
  async #openPorts({ id, name }: Container, host: HostConfig): Promise<void> {
    const { locals, reconciler, users } = this.#options;
    const user = { attachments: users.get(id)?.attachments ?? [] };
    const way = wayOut(user, gatewaysOf(reconciler.assignment.networks, locals()));
    if (way === null) return;
    const network = locals().find(({ id }) => id === way.attachment.networkId);
    // Its ports are open at its own address, and the machine has none for it.
    if (network?.macvlan !== undefined) return;
    const portAddress = network?.portAddress ?? null;
    const asked = [...host.ports, ...(host.publishAll ? exposed(host) : [])].map((port) =>
      portAddress === null ? port : { hostAddress: portAddress, ...port },
    );
    const unreachable = asked.find(({ hostAddress = "" }) => isIpv6(hostAddress));
    if (
      unreachable !== undefined &&
      ipv6WayOut(user, ipv6GatewaysOf(reconciler.assignment.networks, locals())) === null
    ) {
      throw failure(
        "invalid",
        `port ${unreachable.target} cannot be published on ${unreachable.hostAddress}: container ${name} has no IPv6 address; connect it to a network that was made with --ipv6`,
      );
    }
    for (;;) {
      users.takePorts(id, asked);
      const failures = asked.length > 0 ? await reconciler.applyFor(id) : noFailures;
      const problem = users.portProblem(id, asked, failures);
      if (problem === null) return;
      if (problem === "again") continue;
      throw failure(
        "internal",
        `driver failed programming external connectivity on endpoint ${name} (${id}): ${problem.why}`,
      );
    }
  }

  #connectionOf(id: string): Connection {
    const user = this.#options.users.get(id);
    if (user === null) return none;
    return {
      ports: user.hostPorts,
      networks: user.attachments.map(({ ipv6: chosen, links: _, ...attachment }) => {
        const network = this.#known(attachment.networkId);
        const { gateway, ipv6: own, name } = network;
        const ipv6 = attachment.ipv6Disabled
          ? undefined
          : (chosen ?? ipv6On(network, attachment.address));
        const six = ipv6 && { ipv6: { ...ipv6, gateway: own?.gateway ?? "" } };
        return { ...attachment, networkName: name, gateway, ...six };
      }),
    };
  }

  /** Publishes how the container's networks differ from those that it was known to have. */
  #tell(container: string, now: readonly KnownNetwork[]): void {
    const before = this.#told.get(container) ?? [];
    if (now.length > 0) this.#told.set(container, now);
    else this.#told.delete(container);
    const publish = (action: string, { driver, id, name }: KnownNetwork) =>
      this.#options.publish({
        type: "network",
        action,
        actorId: id,
        scope: "local",
        attributes: { container, name, type: driver },
      });
    const isIn = (networks: readonly KnownNetwork[], { id }: KnownNetwork) =>
      networks.some((other) => other.id === id);
    for (const one of before) if (!isIn(now, one)) publish("disconnect", one);
    for (const one of now) if (!isIn(before, one)) publish("connect", one);
  }
}

function driverOf({ macvlan }: LocalNetwork): KnownNetwork["driver"] {
  return macvlan === undefined ? "bridge" : "macvlan";
}

/** The reason why a container cannot have this address on the network, in docker's words; null when it can. */
function addressProblem(
  { addressRange, isStatic, subnet }: LocalNetwork,
  text: string | null,
): string | null {
  if (text === null) return null;
  if (!isStatic) {
    return "user specified IP address is supported only when connecting to networks with user configured subnets";
  }
  const address = parseIpv4(text);
  const blocks = [subnet, ...(addressRange === null ? [] : [addressRange])];
  const isInside =
    address !== null &&
    blocks.some((block) => {
      const parsed = parseCidr(block);
      return parsed !== null && contains(parsed.block, address);
    });
  return isInside ? null : `no configured subnet or ip-range contain the IP address ${text}`;
}

/** Exposed ports that no published one leads to yet. */
function exposed({ exposedPorts, ports }: HostConfig): readonly PublishedPort[] {
  const published = new Set(ports.map(({ protocol, target }) => `${target}/${protocol}`));
  return exposedPorts.flatMap((text) => {
    const [number = "", protocol = "tcp"] = text.split("/");
    const target = Number(number);
    if (protocol !== "tcp" && protocol !== "udp" && protocol !== "sctp") return [];
    if (published.has(`${target}/${protocol}`)) return [];
    return [{ name: "", protocol, target, published: 0, mode: "host" as const }];
  });
}
