/** Users of a node's networks: tasks and containers with their interfaces, and the way by which each gets out. */
import type { InterfaceSettings } from "../../model/endpoint-options.ts";
import type { Network } from "../../model/network.ts";
import type { PublishedPort } from "../../model/port.ts";
import type { Attachment } from "../../model/task.ts";
import { ipv6On } from "./ipv6.ts";
import type { LocalNetwork } from "./local-network.ts";

/** Without `interfaceName`, the interface is named `eth` followed by the attachment's index. */
export interface UserAttachment extends Attachment, Partial<InterfaceSettings> {
  /** `CONTAINER:ALIAS`: its own names for others on the network. Absent: none. */
  readonly links?: readonly string[];
  /** Further addresses of its interface, from 169.254.0.0/16. Absent: none. */
  readonly linkLocal?: readonly string[];
  /** True for the attachment to `docker_gwbridge` that the node added. It has the default route. */
  readonly isGateway?: true;
}
/** A task of this node, or a container that somebody made, and that needs its networks. */
export interface NetworkUser {
  /** The task's, or the container's. */
  readonly id: string;
  /** Null until its container is there. */
  readonly containerId: string | null;
  /** In the order of its interfaces; a task's one on the node's own network comes last. */
  readonly attachments: readonly UserAttachment[];
  /** Each with its number. */
  readonly hostPorts: readonly PublishedPort[];
}

/** Returns the attachment with the settings of its interface. */
export function withInterface(
  attachment: UserAttachment,
  settings: InterfaceSettings | undefined,
): UserAttachment {
  const { ipv6: _, ...ipv4Only } = attachment;
  return { ...(settings?.ipv6Disabled ? ipv4Only : attachment), ...settings };
}

/** Gateways of the networks that lead out, by network: those that are neither internal nor the ingress network. */
export function gatewaysOf(
  networks: readonly Network[],
  locals: readonly LocalNetwork[],
): ReadonlyMap<string, string> {
  return new Map([
    ...networks
      .filter(({ spec }) => !spec.internal && !spec.ingress)
      .map(({ id, gateway }) => [id, gateway] as const),
    ...locals.filter(({ internal }) => !internal).map(({ id, gateway }) => [id, gateway] as const),
  ]);
}

/** As `gatewaysOf`, for IPv6. */
export function ipv6GatewaysOf(
  networks: readonly Network[],
  locals: readonly LocalNetwork[],
): ReadonlyMap<string, string> {
  const all = [
    ...networks.map(({ id, ipv6, spec: { internal } }) => ({ id, internal, ipv6 })),
    ...locals,
  ];
  return new Map(
    all.flatMap(({ id, internal, ipv6 }) =>
      internal || ipv6 === undefined ? [] : [[id, ipv6.gateway] as const],
    ),
  );
}

/** Users with the IPv6 addresses that follow from those of IPv4, which are all that managers tell. */
export function withIpv6(
  users: readonly NetworkUser[],
  networks: readonly Network[],
): readonly NetworkUser[] {
  const dual = new Map(
    networks.flatMap((network) =>
      network.ipv6 === undefined ? [] : [[network.id, network] as const],
    ),
  );
  if (dual.size === 0) return users;
  return users.map((user) => ({
    ...user,
    attachments: user.attachments.map((attachment) => {
      const network = dual.get(attachment.networkId);
      const ipv6 = network && ipv6On(network, attachment.address);
      return ipv6 === undefined || attachment.ipv6Disabled ? attachment : { ...attachment, ipv6 };
    }),
  }));
}

/** Where a user's default route leads. */
export interface WayOut {
  readonly attachment: UserAttachment;
  readonly gateway: string;
  /** By the ingress network. Absent: false. */
  readonly isIngress?: true;
}
/** The way out of a task whose ports show the client's address: answers leave by the network that the requests came by. `gateway` is this node's address there. */
export function answerWay(
  user: Pick<NetworkUser, "attachments">,
  ingressId: string,
  gateway: string,
): WayOut | null {
  const attachment = user.attachments.find(({ networkId }) => networkId === ingressId);
  return attachment === undefined ? null : { attachment, gateway, isIngress: true };
}

/** Returns the first network with an IPv6 gateway on which the user has IPv6 enabled, or null. */
export function ipv6WayOut(
  { attachments }: Pick<NetworkUser, "attachments">,
  gateways: ReadonlyMap<string, string>,
): WayOut | null {
  return wayOut({ attachments: attachments.filter(({ ipv6Disabled }) => !ipv6Disabled) }, gateways);
}

/** Returns `docker_gwbridge` if the node added it, or else the first network with a gateway, or null. */
export function wayOut(
  user: Pick<NetworkUser, "attachments">,
  gateways: ReadonlyMap<string, string>,
): WayOut | null {
  const preferred = user.attachments.filter(({ isGateway }) => isGateway);
  for (const attachment of [...preferred, ...user.attachments]) {
    const gateway = gateways.get(attachment.networkId);
    if (gateway !== undefined) return { attachment, gateway };
  }
  return null;
}
