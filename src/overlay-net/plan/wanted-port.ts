/** The desired state of a container's interface on a bridge. */
import type { NativeMacvlan } from "../../wire/native.ts";

export interface WantedPort {
  /** Name of the veth in the sandbox. */
  readonly port: string;
  readonly containerId: string;
  /** Name of the interface in the container. */
  readonly name: string;
  /** `a.b.c.d/len`. */
  readonly address: string;
  readonly mac: string;
  readonly mtu: number;
  /** Where the container's default route leads; null when that is another interface's. */
  readonly gateway: string | null;
  /** It reaches no other such port. Absent: false. */
  readonly isolated?: true;
  /** Absent: it has IPv4 alone. */
  readonly ipv6?: { readonly address: string; readonly gateway: string | null };
  readonly linkLocal?: readonly string[];
  readonly sysctls?: readonly string[];
  /** Absent: it is a port of the sandbox's bridge. */
  readonly macvlan?: NativeMacvlan;
}
