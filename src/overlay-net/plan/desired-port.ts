/** The desired state of a container's interface on a bridge. */
import type { NativeMacvlan } from "../../wire/native.ts";

export interface DesiredPort {
  /** The name of the veth in the sandbox. */
  readonly port: string;
  readonly containerId: string;
  /** The name of the interface in the container. */
  readonly name: string;
  /** The IPv4 address with its prefix length. */
  readonly address: string;
  readonly mac: string;
  readonly mtu: number;
  /** The gateway of the container's default route, or null if that route uses another interface. */
  readonly gateway: string | null;
  /** If true, the port cannot reach other isolated ports. */
  readonly isolated?: true;
  /** The IPv6 settings. Absent for an IPv4-only interface. */
  readonly ipv6?: { readonly address: string; readonly gateway: string | null };
  readonly linkLocal?: readonly string[];
  readonly sysctls?: readonly string[];
  /** The macvlan settings. Absent for an ordinary bridge port. */
  readonly macvlan?: NativeMacvlan;
}
