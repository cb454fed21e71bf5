/** Networks that a container gets and loses after it was made (`docker network connect`). */
import type { NetworkName } from "../api/container-backend.ts";
import { failure } from "../lib/errors.ts";
import type { Container } from "../model/container.ts";
import { byGatewayPriority, type EndpointConfig, type HostConfig } from "../model/host-config.ts";
import type { ContainerNetworks } from "./container-networks.ts";
import type { ContainerTable, Entry } from "./container-table.ts";
import type { KeyedQueue } from "./keyed-queue.ts";
import { aliasOf, withLinks } from "./links.ts";
import { type CreateContext, writeEtcFiles } from "./native-create.ts";

export interface EndpointsOptions {
  readonly table: ContainerTable;
  readonly networks: ContainerNetworks;
  readonly context: CreateContext;
  /** By container. */
  readonly turns: KeyedQueue;
}

export class ContainerEndpoints {
  readonly #options: EndpointsOptions;

  constructor(options: EndpointsOptions) {
    this.#options = options;
  }

  /** At once when it runs, and at each start. Throws in docker's words; then everything is as before. */
  async connect(id: string, asked: EndpointConfig): Promise<void> {
    await this.#options.turns.take(id, async () => {
      const entry = this.#options.table.require(id);
      const host = hostOf(entry.container);
      if (host.networkMode === "host" || host.networkMode.startsWith("container:")) {
        throw failure(
          "invalid",
          "container sharing network namespace with another container or host cannot be connected to any other network",
        );
      }
      const [endpoint = asked] = await this.#options.networks.resolve([asked]);
      if (host.endpoints.some(({ networkId }) => networkId === endpoint.networkId)) {
        throw failure(
          "forbidden",
          `endpoint with name ${entry.container.name} already exists in network ${endpoint.networkName}`,
        );
      }
      await this.#change(entry, host, byGatewayPriority([...host.endpoints, endpoint]));
    });
  }

  async disconnect(id: string, network: NetworkName): Promise<void> {
    await this.#options.turns.take(id, async () => {
      const entry = this.#options.table.require(id);
      const host = hostOf(entry.container);
      const left = host.endpoints.filter(({ networkId }) => networkId !== network.id);
      if (left.length < host.endpoints.length) return await this.#change(entry, host, left);
      if (host.networkMode === network.name && network.name === "host") {
        throw failure(
          "invalid",
          "cannot disconnect container from host network - container was created in host network mode",
        );
      }
      // Scripts leave this network before they connect the container to another one.
      const isOnNone = host.networkMode === "none" && host.endpoints.length === 0;
      if (isOnNone && network.name === "none") return;
      const the = entry.container.state === "running" ? "" : "the ";
      throw failure(
        "internal",
        `container ${id} is not connected to ${the}network ${network.name}`,
      );
    });
  }

  /** Another container loses its name `alias` in this one's /etc/hosts. */
  async unlink(id: string, alias: string): Promise<void> {
    await this.#options.turns.take(id, async () => {
      const entry = this.#options.table.require(id);
      const host = hostOf(entry.container);
      let isFound = false;
      const endpoints = host.endpoints.map((endpoint) => {
        if (endpoint.networkName !== "bridge") return endpoint;
        const links = endpoint.links.filter((link) => aliasOf(link) !== alias);
        isFound ||= links.length < endpoint.links.length;
        return { ...endpoint, links };
      });
      if (isFound) return await this.#change(entry, host, endpoints);
      throw failure("not-found", `No such container: ${entry.container.name}/${alias}`);
    });
  }

  /** Its networks learn its new name. */
  async renamed(id: string): Promise<void> {
    await this.#options.turns.take(id, async () => {
      const entry = this.#options.table.find(id);
      const host = entry?.container.host;
      if (host !== undefined && entry?.container.state === "running") {
        await this.#change(entry, host, host.endpoints);
      }
    });
  }

  async #change(
    entry: Entry,
    host: HostConfig,
    endpoints: readonly EndpointConfig[],
  ): Promise<void> {
    const { table, networks, context } = this.#options;
    const before = entry.container;
    const wanted = { ...before, host: { ...host, endpoints } };
    if (before.state !== "running") {
      table.change(entry, { host: wanted.host });
    } else {
      const connection = await networks.connect(wanted);
      table.change(entry, { host: wanted.host, ...connection });
      try {
        await networks.attach(before.id);
        await writeEtcFiles(context, withLinks(entry.container, table.containers()));
      } catch (error) {
        const { networks: had, ports = [] } = before;
        table.change(entry, { host, networks: had, ports });
        await networks.connect(before);
        throw error;
      }
    }
    await context.records.save(entry.container, true);
  }
}

function hostOf({ id, host }: Container): HostConfig {
  if (host !== undefined) return host;
  throw failure(
    "not-implemented",
    `container ${id} belongs to a service; change the networks of the service instead`,
  );
}
