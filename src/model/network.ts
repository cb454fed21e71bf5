/**
 * A cluster network and its allocated values. All of them are stored in the Raft log, so nodes
 * never choose them locally.
 */
import type { InstantMs } from "../lib/clock.ts";
import type { Labels, Stored } from "./stored.ts";

export interface NetworkSpec {
  readonly name: string;
  readonly labels: Labels;
  readonly driver: "overlay";
  readonly driverOptions: Readonly<Record<string, string>>;
  readonly internal: boolean;
  readonly attachable: boolean;
  readonly ingress: boolean;
  /** The requested subnet in CIDR notation. If null, one is allocated from the address pools. */
  readonly subnet: string | null;
  readonly gateway: string | null;
  /**
   * The CIDR range from which endpoint addresses are allocated. If null, the whole subnet is used.
   */
  readonly addressRange: string | null;
  /**
   * Addresses that are used outside the cluster and are never allocated, keyed by a user-defined
   * name.
   */
  readonly reservedAddresses: Readonly<Record<string, string>>;
  /** IPAM options. They are stored and displayed, but not used. */
  readonly ipamOptions?: Readonly<Record<string, string>>;
  /**
   * The IPv6 settings of a dual-stack network. Null values are allocated automatically. Absent if
   * IPv6 is disabled.
   */
  readonly ipv6?: {
    readonly subnet: string | null;
    readonly gateway: string | null;
    readonly range?: string;
  };
}
/** The spec of a network that is local to one node. */
export interface LocalNetworkSpec extends Omit<NetworkSpec, "driver" | "ingress"> {
  readonly driver: "bridge" | "macvlan";
  /** True for a configuration-only network, which only holds settings for other networks. */
  readonly configOnly?: true;
  /** The name of the configuration-only network that provides the settings, if any. */
  readonly configFrom?: string;
}
export interface Network extends Stored {
  readonly spec: NetworkSpec;
  /** The VXLAN network identifier, from 4096 to 2^24-1. It is unique in the cluster. */
  readonly vni: number;
  readonly subnet: string;
  readonly gateway: string;
  readonly mtu: number;
  /**
   * The time at which the leader raises `mtu`, provided that all nodes still support a larger one.
   */
  readonly mtuRaiseAt?: InstantMs | null;
  /** Absent for an IPv4-only network. */
  readonly ipv6?: { readonly subnet: string; readonly gateway: string; readonly range?: string };
  /**
   * The most recently allocated address. The next search starts after it, so that freed addresses
   * are reused last.
   */
  readonly cursor: string;
  /**
   * True once a user has removed the network. Lookups skip it, and its subnet and VNI are released
   * when the last stopping task has left it.
   */
  readonly removed: boolean;
}
