/** A container port that is published on nodes. */
export interface PublishedPort {
  /** An optional, user-defined name. */
  readonly name: string;
  readonly protocol: "tcp" | "udp" | "sctp";
  /** The port inside the container. */
  readonly target: number;
  /** The port on the node, or 0 if it has not been allocated yet. */
  readonly published: number;
  /**
   * If set, a free port between `published` and this value is chosen. Only standalone containers
   * use it.
   */
  readonly publishedMax?: number;
  /**
   * With `ingress`, every node routes to every task. With `host`, a node routes only to the task
   * that runs on it.
   */
  readonly mode: "ingress" | "host";
  /**
   * The host address to listen on, or absent for all addresses. Only standalone containers use it.
   */
  readonly hostAddress?: string;
  /** True if the port was requested on `0.0.0.0`, which excludes the IPv6 addresses. */
  readonly ipv4Only?: true;
}

/** Returns true if the port is requested on all IPv4 and all IPv6 addresses. */
export function isOnBothFamilies({ hostAddress, ipv4Only }: PublishedPort): boolean {
  return hostAddress === undefined && ipv4Only !== true;
}

/**
 * Returns the key that identifies a published port: `tcp/80`, or `tcp/127.0.0.1:80` if it is bound
 * to one address.
 */
export function portKey({
  protocol,
  published,
  hostAddress,
}: Pick<PublishedPort, "protocol" | "published" | "hostAddress">): string {
  return `${protocol}/${hostAddress === undefined ? "" : `${hostAddress}:`}${published}`;
}
