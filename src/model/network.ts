/** A cluster network and its numbers: everything in the log, nothing guessed by a node. */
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
  /** As asked for, CIDR; null: from the pools. */
  readonly subnet: string | null;
  readonly gateway: string | null;
  /** The part of the subnet that endpoints get their addresses from, CIDR; null: all of it. */
  readonly addressRange: string | null;
  /** Addresses that are used outside the cluster and never given out, by what the user calls them. */
  readonly reservedAddresses: Readonly<Record<string, string>>;
  /** Options for the one that gives out addresses, which knows none: they are only shown. Absent: not asked for. */
  readonly ipamOptions?: Readonly<Record<string, string>>;
  /** IPv6 beside IPv4, each null where a free one is to be taken. Absent: none. */
  readonly ipv6?: {
    readonly subnet: string | null;
    readonly gateway: string | null;
    readonly range?: string;
  };
}
/** A network of one node alone, as its user asks for it. */
export interface LocalNetworkSpec extends Omit<NetworkSpec, "driver" | "ingress"> {
  readonly driver: "bridge" | "macvlan";
  /** True: no network, but settings for others. Absent: false. */
  readonly configOnly?: true;
  /** Name of the network that it has its settings from. Absent: its own. */
  readonly configFrom?: string;
}
export interface Network extends Stored {
  readonly spec: NetworkSpec;
  /** 4096 to 2^24-1; one for each network of the cluster. */
  readonly vni: number;
  readonly subnet: string;
  readonly gateway: string;
  readonly mtu: number;
  /** When the leader raises `mtu`, if the nodes still allow a larger one then. */
  readonly mtuRaiseAt?: InstantMs | null;
  /** Absent: it has IPv4 alone. */
  readonly ipv6?: { readonly subnet: string; readonly gateway: string; readonly range?: string };
  /** Last address given out; the next search starts behind it, so that a freed address rests. */
  readonly cursor: string;
  /** Its user removed it: nobody finds it any more, and its numbers are free once the last task that was stopping has left it. */
  readonly removed: boolean;
}
