/** Networks that a container gets and loses after it was made (`docker network connect`). */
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
      const isRunning = entry.container.state === "running";
      const [endpoint = asked] = await this.#options.networks.resolve([asked], {
        allowMissing: !isRunning,
      });
      const network = { id: endpoint.networkId, name: endpoint.networkName };
      const before = host.endpoints.find((one) => isEndpointOf(network, one));
      if (before !== undefined && isRunning) {
        throw failure(
          "forbidden",
          `endpoint with name ${entry.container.name} already exists in network ${endpoint.networkName}`,
        );
      }
      // The new settings of a stopped container replace the old ones. Legacy links belong to the container, so they stay.
      const kept = network.name === "bridge" ? (before?.links ?? []) : [];
      const next = { ...endpoint, links: [...new Set([...kept, ...endpoint.links])] };
      const endpoints =
        before === undefined
          ? [...host.endpoints, next]
          : host.endpoints.map((one) => (one === before ? next : one));
      await this.#change(entry, host, byGatewayPriority(endpoints));
    });
  }

  async disconnect(id: string, network: NetworkName): Promise<void> {
    await this.#options.turns.take(id, async () => {
      const entry = this.#options.table.require(id);
      const host = hostOf(entry.container);
      const left = host.endpoints.filter((endpoint) => !isEndpointOf(network, endpoint));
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
        const links = endpoint.links.filter((link) => linkAlias(link) !== alias);
        isFound ||= links.length < endpoint.links.length;
        return { ...endpoint, links };
      });
      if (isFound) return await this.#change(entry, host, endpoints);
      throw failure("not-found", `No such container: ${entry.container.name}/${alias}`);
    });
  }

  /** Updates the container's name on its networks, and in the legacy links that lead to it. */
  async renamed(id: string, oldName: string): Promise<void> {
    const { table, turns, context } = this.#options;
    const name = table.find(id)?.container.name ?? oldName;
    for (const parent of table.containers()) {
      if (!legacyLinks(parent).some(({ target }) => target === oldName)) continue;
      await turns.take(parent.id, async () => {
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
        // Existing links are in the file already, and their containers may have stopped since.
        const hasNewLinks = legacyLinks(wanted).length > legacyLinks(before).length;
        const after = hasNewLinks
          ? withLinks(entry.container, table.containers())
          : entry.container;
        await updateEtcFiles(context, before, after);
      } catch (error) {
        const { networks: had, ports = [] } = before;
        table.change(entry, { host, networks: had, ports });
        await networks.connect(before);
        // The kernel goes back too. The first error is the one to report.
        await networks.attach(before.id).catch(() => {});
        throw error;
      }
    }
    await context.records.save(entry.container, true);
  }
}

/** An endpoint whose network has not been found yet is known by name only. */
function isEndpointOf(network: NetworkName, { networkId, networkName }: EndpointConfig): boolean {
  return networkId === "" ? networkName === network.name : networkId === network.id;
}

function hostOf({ id, host }: Container): HostConfig {
  if (host !== undefined) return host;
  throw failure(
    "not-implemented",
    `container ${id} belongs to a service; change the networks of the service instead`,
  );
}
