/** Keeps the containers' resolver as assigned: the names of each network in use, and who may ask for them. */

import { taskContainerId } from "../../engine/containers/task-container-id.ts";
import type { NativeArguments, NativeCore } from "../../engine/native-core.ts";
import { errorMessage, ShoalError } from "../../lib/errors.ts";
import { parseIpv4 } from "../../lib/ipv4.ts";
import { parseIpv6 } from "../../lib/ipv6.ts";
import type { ResolverClient, ResolverZone } from "../../wire/native.ts";
import type { LocalNetwork } from "../plan/local-network.ts";
import { linkZoneOf, localZoneOf, zoneOf } from "../plan/names.ts";
import { gatewaysOf, wayOut } from "../plan/network-user.ts";
import type { KnownUser } from "./network-users.ts";
import type { NetworkAssignment } from "./networks.ts";

/** Digits of a container's id that answer as its name. */
const shortIdDigits = 12;

export interface ResolverInput {
  readonly assignment: NetworkAssignment;
  /** Networks that this node has for itself. */
  readonly locals: readonly LocalNetwork[];
  /** Networks that are up on this node. */
  readonly networkIds: ReadonlySet<string>;
  readonly users: readonly KnownUser[];
  /** The node's own name servers. */
  readonly nameservers: readonly string[];
}
interface ResolverState {
  readonly zones: ReadonlyMap<string, string>;
  readonly clients: ReadonlyMap<string, string>;
}
type Update = NativeArguments<"resolver">;
const noUpdate: Update = {
  zones: [],
  clients: [],
  removeZones: [],
  removeClients: [],
};

export class ResolverReconciler {
  readonly #native: NativeCore;
  /** Zones and clients that the resolver has, as text, by id; null: unknown, send all. */
  #told: ResolverState | null = null;

  constructor(native: NativeCore) {
    this.#native = native;
  }

  /** The resolver may have forgotten. */
  forget(): void {
    this.#told = null;
  }

  /** Tells what the resolver does not have yet. Answers why something was refused, by network or container id. */
  async apply(input: ResolverInput): Promise<ReadonlyMap<string, string>> {
    const zones = new Map(zonesOf(input).map((zone) => [zone.networkId, zone]));
    const clients = new Map(clientsOf(input).map((client) => [client.containerId, client]));
    const known = this.#told ?? { zones: new Map(), clients: new Map() };
    const update = {
      zones: [...zones.values()].filter(
        (zone) => known.zones.get(zone.networkId) !== JSON.stringify(zone),
      ),
      clients: [...clients.values()].filter(
        (client) => known.clients.get(client.containerId) !== JSON.stringify(client),
      ),
      removeZones: [...known.zones.keys()].filter((id) => !zones.has(id)),
      removeClients: [...known.clients.keys()].filter((id) => !clients.has(id)),
    };
    if (Object.values(update).every((list) => list.length === 0)) return new Map();
    this.#told = null;
    const refused = await this.#tell(update);
    for (const id of refused.keys()) {
      zones.delete(id);
      clients.delete(id);
    }
    this.#told = {
      zones: new Map([...zones].map(([id, zone]) => [id, JSON.stringify(zone)])),
      clients: new Map([...clients].map(([id, client]) => [id, JSON.stringify(client)])),
    };
    return refused;
  }

  /** All at once; when that is refused one by one, so that a bad one does not keep the others out. */
  async #tell(update: Update): Promise<ReadonlyMap<string, string>> {
    const refused = new Map<string, string>();
    if (await this.#accepts(update, "", refused)) return new Map();
    refused.clear();
    const { zones, clients, ...removals } = update;
    await this.#accepts({ ...noUpdate, ...removals }, "", refused);
    for (const zone of zones) {
      await this.#accepts({ ...noUpdate, zones: [zone] }, zone.networkId, refused);
    }
    for (const client of clients) {
      await this.#accepts({ ...noUpdate, clients: [client] }, client.containerId, refused);
    }
    return refused;
  }

  async #accepts(update: Update, id: string, refused: Map<string, string>): Promise<boolean> {
    try {
      await this.#native.call("resolver", update);
      return true;
    } catch (error) {
      if (error instanceof ShoalError && error.code === "unavailable") throw error;
      refused.set(id, errorMessage(error));
      return false;
    }
  }
}

function zonesOf({
  assignment,
  locals,
  networkIds,
  users,
}: ResolverInput): readonly ResolverZone[] {
  const { endpoints, networks, peers } = assignment;
  const shortIdOf = (taskId: string) => taskContainerId(taskId).slice(0, shortIdDigits);
  const attached = users.filter(({ containerId }) => containerId !== null);
  return [
    // Services find each other on networks that they share by choice: the ingress network is none.
    ...networks
      .filter(({ id, spec }) => networkIds.has(id) && !spec.ingress)
      .map((network) => zoneOf(network, peers, endpoints, shortIdOf)),
    ...locals
      .filter((network) => networkIds.has(network.id) && hasNames(network))
      .map((network) => localZoneOf(network, attached)),
    ...attached
      .filter(hasLinks)
      .map(({ attachments, id }) => linkZoneOf(linkZone(id), attachments, attached)),
  ];
}

/** As docker has it, containers on `bridge` and `docker_gwbridge` do not find each other by name. */
function hasNames({ isGateway, number }: LocalNetwork): boolean {
  return number !== 0 && !isGateway;
}

function hasLinks({ attachments }: KnownUser): boolean {
  return attachments.some(({ links = [] }) => links.length > 0);
}

function linkZone(containerId: string): string {
  return `links-${containerId}`;
}

function clientsOf(input: ResolverInput): readonly ResolverClient[] {
  const { assignment, locals, nameservers, users } = input;
  const gateways = gatewaysOf(assignment.networks, locals);
  const named = new Set([
    ...assignment.networks.filter(({ spec }) => !spec.ingress).map(({ id }) => id),
    ...locals.filter(hasNames).map(({ id }) => id),
  ]);
  return users.flatMap((user) => {
    const { attachments, containerId, dns, id } = user;
    if (containerId === null || attachments.length === 0) return [];
    const isAsked = dns !== null && dns.nameservers.length > 0;
    const internal = wayOut(user, gateways) === null;
    return [
      {
        containerId,
        networkIds: [
          ...attachments.map(({ networkId }) => networkId).filter((one) => named.has(one)),
          ...(hasLinks(user) ? [linkZone(id)] : []),
        ],
        // Servers that the spec names may live on the container's networks; those of the node may be on its loopback.
        upstreams: (isAsked ? dns.nameservers : internal ? [] : nameservers).filter(isServer),
        inside: isAsked,
      },
    ];
  });
}

/** Entries of the host's resolv.conf that are not plain IP addresses are skipped. */
function isServer(text: string): boolean {
  return parseIpv4(text) !== null || parseIpv6(text) !== null;
}
