/** The backend contract for networks. */
import type { Ipv4 } from "../lib/ipv4.ts";
import type { LocalNetworkSpec, Network, NetworkSpec } from "../model/network.ts";

/** A network that exists on this node alone: `bridge`, `host`, `none`, and those that users make. */
export interface LocalNetwork {
  readonly id: string;
  readonly name: string;
  readonly driver: string;
  readonly createdAtMs: number;
  /** Null where there are no addresses to give. */
  readonly subnet: { readonly block: string; readonly gateway: string } | null;
  /** Absent: it has IPv4 alone. */
  readonly ipv6?: { readonly subnet: string; readonly gateway: string };
  /** The range that a predefined network allocates addresses from. Absent or null: its whole subnet. */
  readonly addressRange?: string | null;
  /** As its user asked for it. Absent: predefined. */
  readonly asked?: LocalNetworkSpec;
  /** Of a predefined one, as docker tells them. */
  readonly driverOptions?: Readonly<Record<string, string>>;
}
/** One check of `shoal network doctor`. */
export interface NetworkFinding {
  readonly node: string;
  /** Null: it is about one node. */
  readonly peer: string | null;
  readonly check: string;
  /** Null: nothing is wrong. */
  readonly problem: { readonly what: string; readonly advice: string } | null;
}
export interface NetworkBackend {
  /** Default driver options of new bridge networks. */
  readonly defaultBridgeOptions?: Readonly<Record<string, string>>;
  /** Swarm networks: all on a manager; on a worker those that its tasks use. */
  list(): Promise<readonly Network[]>;
  local(): Promise<readonly LocalNetwork[]>;
  get(reference: string): Promise<Network | LocalNetwork>;
  create(
    spec: NetworkSpec | LocalNetworkSpec,
  ): Promise<{ readonly id: string; readonly warning: string }>;
  remove(reference: string): Promise<void>;
  /** Returns the IPv4 addresses that the swarm has allocated on a network. Null on a worker, and for a local network. */
  usedAddresses(networkId: string): Promise<readonly Ipv4[] | null>;
  /** Checks of the ways between all nodes; asked of managers. `reference`: a network of the swarm; null: all. */
  examine(reference: string | null): Promise<readonly NetworkFinding[]>;
}
