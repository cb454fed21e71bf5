/**
 * Divides the names of overlay networks among zones, so that a deployer's names on a shared network
 * cannot hide those of another stack. A container searches, for each of its networks, the zone of its
 * stack and then the network's zone. Only after all of them does it search the deployers' aliases.
 */
import type { Network } from "../../model/network.ts";
import type { ResolverZone } from "../../wire/native.ts";
import type { NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";
import { buildOverlayZone } from "./names.ts";

export interface ScopedZoneInput {
  readonly peers: readonly NetworkPeer[];
  readonly endpoints: readonly ServiceEndpoint[];
  /** The stacks that have a container on this node. */
  readonly localStacks: ReadonlySet<string>;
  readonly shortContainerId: (taskId: string) => string;
}

/** Returns the network's own zone, followed by those of its scoped names, if it has any. */
export function buildScopedZones(
  network: Network,
  input: ScopedZoneInput,
): readonly ResolverZone[] {
  const peers = input.peers.filter(({ networkId }) => networkId === network.id);
  const endpoints = input.endpoints.flatMap((endpoint) => {
    const address = endpoint.virtualAddresses.find(({ networkId }) => networkId === network.id);
    return address === undefined ? [] : [{ ...address, endpoint, stack: endpoint.stack }];
  });
  /** Builds a zone from the members for which `select` returns aliases. */
  const build = (
    id: string,
    select: (member: Member) => readonly string[] | null,
    hasHostnames: boolean,
  ) => {
    const zone = buildOverlayZone(
      network,
      peers.flatMap((peer) => {
        const aliases = select(peer);
        const hostname = hasHostnames || !isScoped(peer) ? peer.hostname : "";
        return aliases === null ? [] : [{ ...peer, aliases, hostname }];
      }),
      endpoints.flatMap(({ endpoint, ...address }) => {
        const aliases = select(address);
        return aliases === null
          ? []
          : [{ ...endpoint, virtualAddresses: [{ ...address, aliases }] }];
      }),
      input.shortContainerId,
    );
    return { ...zone, networkId: id };
  };
  const scoped = [...peers, ...endpoints].filter(isScoped);
  if (scoped.length === 0)
    return [buildOverlayZone(network, peers, input.endpoints, input.shortContainerId)];
  const stacks = new Set(scoped.map(({ stack }) => stack));
  return [
    build(network.id, (member) => (isScoped(member) ? [] : member.aliases), false),
    build(
      aliasZoneId(network.id),
      (member) => (isScoped(member) && member.aliases.length > 0 ? member.aliases : null),
      false,
    ),
    ...[...input.localStacks]
      .filter((stack) => stacks.has(stack))
      .map((stack) =>
        build(
          stackZoneId(network.id, stack),
          (member) =>
            isScoped(member) && member.stack === stack
              ? [...member.aliases, ...(member.stackAliases ?? [])]
              : null,
          true,
        ),
      ),
  ];
}

/** Returns the IDs of the zones that a container of `stack` searches, in order. */
export function listSearchedZones(
  networkIds: readonly string[],
  stack: string | undefined,
  zones: Pick<ReadonlySet<string>, "has">,
): readonly string[] {
  const ifPresent = (id: string) => (zones.has(id) ? [id] : []);
  return [
    ...networkIds.flatMap((id) => [
      ...(stack === undefined ? [] : ifPresent(stackZoneId(id, stack))),
      id,
    ]),
    ...networkIds.flatMap((id) => ifPresent(aliasZoneId(id))),
  ];
}

/** A task or a virtual IP on the network. */
interface Member {
  readonly aliases: readonly string[];
  readonly stackAliases?: readonly string[];
  readonly stack?: string | undefined;
}

function isScoped({ stackAliases }: Member): boolean {
  return stackAliases !== undefined;
}

function stackZoneId(networkId: string, stack: string): string {
  return `${networkId}/stack/${stack}`;
}

function aliasZoneId(networkId: string): string {
  return `${networkId}/aliases`;
}
