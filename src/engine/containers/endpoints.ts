/**
 * Connects existing containers to networks and disconnects them (`docker network connect` and
 * `disconnect`).
 */
import type { NetworkName } from "../../backend/containers.ts";
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import {
  byGatewayPriority,
  type EndpointConfig,
  type HostConfig,
} from "../../model/host-config.ts";
import { legacyLinks, linkAlias, withLinkTargets } from "../../model/links.ts";
import type { KeyedQueue } from "../keyed-queue.ts";
import { updateEtcFiles } from "./etc-writer.ts";
import { withLinks } from "./links.ts";
import type { CreateContext } from "./native-create.ts";
import type { ContainerNetworks } from "./networks.ts";
import type { ContainerTable, Entry } from "./table.ts";

export interface EndpointsOptions {
  readonly table: ContainerTable;
  readonly networks: ContainerNetworks;
  readonly context: CreateContext;
  /** The locks that serialize operations, keyed by container ID. */
  readonly containerLocks: KeyedQueue;
}

export class ContainerEndpoints {
  readonly #options: EndpointsOptions;

  constructor(options: EndpointsOptions) {
    this.#options = options;
  }

  /**
   * Connects the container to a network, immediately if it is running and again at every start. On
   * failure, it rolls back and throws an error with Docker's wording.
   */
  async connect(id: string, requested: EndpointConfig): Promise<void> {
    await this.#options.containerLocks.run(id, async () => {
      const entry = this.#options.table.require(id);
      const hostConfig = requireHostConfig(entry.container);
      if (hostConfig.networkMode === "host" || hostConfig.networkMode.startsWith("container:")) {
        throw failure(
          "invalid",
          "container sharing network namespace with another container or host cannot be connected to any other network",
        );
      }
      const isRunning = entry.container.state === "running";
      const [endpoint = requested] = await this.#options.networks.resolve([requested], {
        allowMissing: !isRunning,
      });
      const network = { id: endpoint.networkId, name: endpoint.networkName };
      const existingEndpoint = hostConfig.endpoints.find((candidate) =>
        isEndpointOf(network, candidate),
      );
      if (existingEndpoint !== undefined && isRunning) {
        throw failure(
          "forbidden",
          `endpoint with name ${entry.container.name} already exists in network ${endpoint.networkName}`,
        );
      }
      // For a stopped container, the new endpoint settings replace the old ones. Legacy links
      // belong to the container, so they are kept.
      const keptLinks = network.name === "bridge" ? (existingEndpoint?.links ?? []) : [];
      const newEndpoint = { ...endpoint, links: [...new Set([...keptLinks, ...endpoint.links])] };
      const endpoints =
        existingEndpoint === undefined
          ? [...hostConfig.endpoints, newEndpoint]
          : hostConfig.endpoints.map((candidate) =>
              candidate === existingEndpoint ? newEndpoint : candidate,
            );
      await this.#applyEndpoints(entry, hostConfig, byGatewayPriority(endpoints));
    });
  }

  async disconnect(id: string, network: NetworkName): Promise<void> {
    await this.#options.containerLocks.run(id, async () => {
      const entry = this.#options.table.require(id);
      const hostConfig = requireHostConfig(entry.container);
      const remaining = hostConfig.endpoints.filter((endpoint) => !isEndpointOf(network, endpoint));
      if (remaining.length < hostConfig.endpoints.length)
        return await this.#applyEndpoints(entry, hostConfig, remaining);
      if (hostConfig.networkMode === network.name && network.name === "host") {
        throw failure(
          "invalid",
          "cannot disconnect container from host network - container was created in host network mode",
        );
      }
      // Scripts disconnect a container from `none` before they connect it to another network.
      const isOnNoneNetwork =
        hostConfig.networkMode === "none" && hostConfig.endpoints.length === 0;
      if (isOnNoneNetwork && network.name === "none") return;
      const article = entry.container.state === "running" ? "" : "the ";
      throw failure(
        "internal",
        `container ${id} is not connected to ${article}network ${network.name}`,
      );
    });
  }

  /** Removes the legacy link named `alias` from this container and its /etc/hosts. */
  async unlink(id: string, alias: string): Promise<void> {
    await this.#options.containerLocks.run(id, async () => {
      const entry = this.#options.table.require(id);
      const hostConfig = requireHostConfig(entry.container);
      let isFound = false;
      const endpoints = hostConfig.endpoints.map((endpoint) => {
        if (endpoint.networkName !== "bridge") return endpoint;
        const links = endpoint.links.filter((link) => linkAlias(link) !== alias);
        isFound ||= links.length < endpoint.links.length;
        return { ...endpoint, links };
      });
      if (isFound) return await this.#applyEndpoints(entry, hostConfig, endpoints);
      throw failure("not-found", `No such container: ${entry.container.name}/${alias}`);
    });
  }

  /** Updates the container's name on its networks, and in the legacy links that point to it. */
  async handleRename(id: string, oldName: string): Promise<void> {
    const { table, containerLocks, context } = this.#options;
    const name = table.find(id)?.container.name ?? oldName;
    for (const parent of table.containers()) {
      if (!legacyLinks(parent).some(({ target }) => target === oldName)) continue;
      await containerLocks.run(parent.id, async () => {
        const entry = table.find(parent.id);
        if (!entry?.container.host) return;
        table.change(entry, {
          host: withLinkTargets(entry.container.host, (target) =>
            target === oldName ? name : target,
          ),
        });
        await context.records.save(entry.container, true);
      });
    }
    await this.#options.containerLocks.run(id, async () => {
      const entry = this.#options.table.find(id);
      const hostConfig = entry?.container.host;
      if (hostConfig !== undefined && entry?.container.state === "running") {
        await this.#applyEndpoints(entry, hostConfig, hostConfig.endpoints);
      }
    });
  }

  async #applyEndpoints(
    entry: Entry,
    hostConfig: HostConfig,
    endpoints: readonly EndpointConfig[],
  ): Promise<void> {
    const { table, networks, context } = this.#options;
    const before = entry.container;
    const updated = { ...before, host: { ...hostConfig, endpoints } };
    if (before.state !== "running") {
      table.change(entry, { host: updated.host });
    } else {
      const connection = await networks.connect(updated);
      table.change(entry, { host: updated.host, ...connection });
      try {
        await networks.attach(before.id);
        // Existing links are already in /etc/hosts, and their target containers may have stopped
        // since.
        const hasNewLinks = legacyLinks(updated).length > legacyLinks(before).length;
        const after = hasNewLinks
          ? withLinks(entry.container, table.containers())
          : entry.container;
        await updateEtcFiles(context, before, after);
      } catch (error) {
        const { networks: previousNetworks, ports = [] } = before;
        table.change(entry, { host: hostConfig, networks: previousNetworks, ports });
        await networks.connect(before);
        // Roll back the kernel state too. Ignore a failure here, so that the original error is
        // reported.
        await networks.attach(before.id).catch(() => {});
        throw error;
      }
    }
    await context.records.save(entry.container, true);
  }
}

/**
 * Returns true if the endpoint belongs to the network. An endpoint whose network has not been
 * resolved yet is matched by name.
 */
function isEndpointOf(network: NetworkName, { networkId, networkName }: EndpointConfig): boolean {
  return networkId === "" ? networkName === network.name : networkId === network.id;
}

function requireHostConfig({ id, host: hostConfig }: Container): HostConfig {
  if (hostConfig !== undefined) return hostConfig;
  throw failure(
    "not-implemented",
    `container ${id} belongs to a service; change the networks of the service instead`,
  );
}
