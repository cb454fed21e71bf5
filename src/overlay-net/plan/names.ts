/** The names that answer on a network, from the same table as its paths: services, tasks, containers, hosts, aliases. */
import type { Network } from "../../model/network.ts";
import type { ResolverZone } from "../../wire/native.ts";
import type { NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";
import { ipv6On } from "./ipv6.ts";
import type { LocalNetwork } from "./local-network.ts";
import type { UserAttachment } from "./network-user.ts";

/** Containers come and go with other addresses: their answers are good for the moment only. */
const taskTtlSeconds = 0;
/** A service keeps its virtual address for life; a client that asked before the service was removed forgets it soon. */
const serviceTtlSeconds = 5;
/** RFC 1035 section 2.3.4, in bytes of text. */
const labelBytesMax = 63;
const nameBytesMax = 253;

interface Answer {
  readonly addresses: Set<string>;
  readonly ttlSeconds: number;
}

/**
 * The zone of `network`: services with their virtual addresses, and the tasks that serve. `shortIdOf` gives the 12 digits that a
 * task's container is known by. A name that DNS cannot carry is left out. Containers' names come first: they answer reverse look-ups.
 */
export function zoneOf(
  network: Network,
  peers: readonly NetworkPeer[],
  endpoints: readonly ServiceEndpoint[],
  shortIdOf: (taskId: string) => string,
): ResolverZone {
  const containers = new Names();
  const services = new Names();
  const others = new Names();
  const virtual = new Set<string>();
  for (const { key, serviceName, virtualAddresses } of endpoints) {
    for (const { networkId, address, aliases } of virtualAddresses) {
      if (networkId !== network.id) continue;
      virtual.add(key);
      for (const one of addressesOf({ address, ipv6: ipv6On(network, address) })) {
        for (const name of [serviceName, ...aliases]) services.add(name, one, serviceTtlSeconds);
      }
    }
  }
  for (const peer of peers) {
    if (!peer.named || peer.networkId !== network.id) continue;
    const ipv6 = peer.ipv6Disabled ? undefined : ipv6On(network, peer.address);
    for (const address of addressesOf({ address: peer.address, ipv6 })) {
      containers.add(peer.containerName, address, taskTtlSeconds);
      for (const name of [peer.serviceName, ...peer.aliases]) {
        if (name === "") continue;
        if (!virtual.has(peer.serviceId)) services.add(name, address, taskTtlSeconds);
        others.add(`tasks.${name}`, address, taskTtlSeconds);
      }
      others.add(shortIdOf(peer.taskId), address, taskTtlSeconds);
      others.add(peer.hostname, address, taskTtlSeconds);
    }
  }
  // A container whose host is called as a service does not take its clients away.
  const records = [containers, services, others].flatMap((names, at, all) =>
    names.records().filter(({ name }) => !all.slice(0, at).some((earlier) => earlier.has(name))),
  );
  return {
    networkId: network.id,
    networkName: network.spec.name.toLowerCase(),
    records,
  };
}

/** A container that somebody made, as others on its networks know it. */
export interface NamedContainer {
  /** Its own name first, then what else it is called. */
  readonly names: readonly string[];
  readonly attachments: readonly Pick<
    UserAttachment,
    "networkId" | "address" | "aliases" | "ipv6"
  >[];
}

/** The zone of a network of this node alone: names, aliases, short ids and hosts of its containers. */
export function localZoneOf(
  network: Pick<LocalNetwork, "id" | "name">,
  containers: readonly NamedContainer[],
): ResolverZone {
  const all = new Names();
  const own = new Names();
  for (const { names, attachments } of containers) {
    for (const attachment of attachments) {
      if (attachment.networkId !== network.id) continue;
      for (const address of addressesOf(attachment)) {
        for (const name of names.slice(0, 1)) own.add(name, address, taskTtlSeconds);
        for (const name of [...names, ...attachment.aliases]) {
          all.add(name, address, taskTtlSeconds);
        }
      }
    }
  }
  const records = all.records();
  return {
    networkId: network.id,
    networkName: network.name.toLowerCase(),
    records: [
      ...records.filter(({ name }) => own.has(name)),
      ...records.filter(({ name }) => !own.has(name)),
    ],
  };
}

/** The names that one container alone has for others (`--link CONTAINER:ALIAS`). */
export function linkZoneOf(
  id: string,
  attachments: readonly UserAttachment[],
  containers: readonly NamedContainer[],
): ResolverZone {
  const names = new Names();
  for (const { links = [], networkId } of attachments) {
    for (const link of links) {
      const [target = "", alias = target] = link.split(":");
      const linked = containers.find((container) => container.names.includes(target));
      const there = linked?.attachments.find((item) => item.networkId === networkId);
      if (there === undefined) continue;
      for (const address of addressesOf(there)) names.add(alias, address, taskTtlSeconds);
    }
  }
  return { networkId: id, networkName: "links", records: names.records() };
}

/** Of IPv4 and, where it has one, of IPv6. */
function addressesOf({
  address,
  ipv6,
}: {
  readonly address: string;
  readonly ipv6?: UserAttachment["ipv6"] | undefined;
}): readonly string[] {
  return ipv6 === undefined ? [address] : [address, ipv6.address];
}

class Names {
  readonly #answers = new Map<string, Answer>();

  add(name: string, address: string, ttlSeconds: number): void {
    const key = name.toLowerCase().replace(/\.$/, "");
    if (!isDnsName(key)) return;
    const known = this.#answers.get(key);
    if (known === undefined) this.#answers.set(key, { addresses: new Set([address]), ttlSeconds });
    else known.addresses.add(address);
  }

  has(name: string): boolean {
    return this.#answers.has(name);
  }

  records(): ResolverZone["records"] {
    return [...this.#answers]
      .map(([name, { addresses, ttlSeconds }]) => ({
        name,
        addresses: [...addresses].sort(),
        ttlSeconds,
      }))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
  }
}

function isDnsName(name: string): boolean {
  const bytes = (text: string) => new TextEncoder().encode(text).length;
  return (
    bytes(name) <= nameBytesMax &&
    name.split(".").every((label) => label !== "" && bytes(label) <= labelBytesMax)
  );
}
