/** The network operations of the native core, and the state that it reads back from the kernel. */
import type { NetworkSecret } from "../model/encryption.ts";

/** One step on the node's networks. All are idempotent: adding what is there as wanted, or removing what is gone, succeeds. */
export type NetworkOp =
  /** A network namespace of its own, pinned at EXEC_ROOT/netns/NAME. */
  | { readonly op: "sandbox-add"; readonly sandbox: string }
  | { readonly op: "sandbox-remove"; readonly sandbox: string }
  /** Bridge `br0` in the sandbox, with the gateway address `a.b.c.d/len` and, unless it is null, this `mac`. */
  | {
      readonly op: "bridge-add";
      readonly sandbox: string;
      readonly address: string;
      readonly mac: string | null;
      readonly mtu: number;
    }
  /** A bridge in the host's namespace with its filter rules. An existing one is changed in place. `localRoute` is a further address of the host. */
  | ({
      readonly op: "host-bridge-add";
      readonly device: string;
      readonly localRoute?: string;
    } & NativeBridgeSettings)
  | { readonly op: "host-bridge-remove"; readonly device: string }
  /** As endpoint-add, on a bridge of the host. */
  | ({ readonly op: "host-endpoint-add"; readonly bridge: string } & NativeEndpoint)
  | { readonly op: "host-endpoint-remove"; readonly bridge: string; readonly port: string }
  /**
   * The sandbox's link to the host: a veth pair of `gw0` in the sandbox and `device` in the host's namespace. Egress and published ports use it.
   * With `masquerade`, what comes in has the sandbox's bridge address as its source (ingress: the answer must come back here).
   */
  | {
      readonly op: "uplink-add";
      readonly sandbox: string;
      readonly device: string;
      /** The sandbox's address, `a.b.c.d`: in the subnet of `bridge`, or else link-local and unique on this machine. */
      readonly address: string;
      /** `a.b.c.d/len` */
      readonly subnet: string;
      readonly masquerade: boolean;
      /** True: containers leave this machine with their own addresses. Absent: with the machine's. */
      readonly routed?: true;
      /** The host bridge of which `device` is a port. Absent: a point-to-point link. */
      readonly bridge?: string;
    }
  | { readonly op: "uplink-remove"; readonly sandbox: string; readonly device: string }
  /** The bridge has this IPv6 address, too, `fd00::1/64`, and what uses the uplink may use it by IPv6. After both. */
  | { readonly op: "ipv6-add"; readonly sandbox: string; readonly address: string }
  /** Changes the MTU of the bridge, the VXLAN device and both ends of each of `ports` in place. */
  | {
      readonly op: "mtu-set";
      readonly sandbox: string;
      readonly mtu: number;
      readonly ports: readonly { readonly port: string; readonly containerId: string }[];
    }
  /** New connections to `address` go to the backends in turn; those that there are stay where they are. */
  | {
      readonly op: "service-put";
      readonly sandbox: string;
      readonly address: string;
      readonly backends: readonly string[];
    }
  | { readonly op: "service-remove"; readonly sandbox: string; readonly address: string }
  /** New connections to this port of any address of this machine go to the targets in turn. */
  | {
      readonly op: "port-put";
      readonly protocol: "tcp" | "udp" | "sctp";
      readonly port: number;
      /** The one address of this machine that it is open on; absent: every one of IPv4; `::`: every one of IPv6. Two ports of one number with different addresses are two ports. One of IPv6 has one target. */
      readonly address?: string;
      /** The sandbox that the targets are in; absent: told from their addresses. */
      readonly sandbox?: string;
      readonly targets: readonly NativeTarget[];
      /** True: the targets see the client's address although the sandbox's uplink masquerades. Absent: false. */
      readonly keepsClient?: true;
      /** True: the one target is a container on a host bridge. Absent: the targets are in a sandbox. */
      readonly direct?: true;
    }
  | {
      readonly op: "port-remove";
      readonly protocol: "tcp" | "udp" | "sctp";
      readonly port: number;
      readonly address?: string;
    }
  /** VXLAN device `vxlan0`, made in the host namespace and moved, a port of br0, no learning. */
  | {
      readonly op: "vxlan-add";
      readonly sandbox: string;
      readonly vni: number;
      readonly local: string;
      readonly port: number;
      readonly mtu: number;
      /** True: packets to this UDP port leave and arrive encrypted, or not at all. Absent: as they are. */
      readonly encrypted?: true;
    }
  /** The keys between this node and the remote ones; they take the place of all before. */
  | ({ readonly op: "encryption-put" } & Omit<NativeEncryption, "secrets"> & {
        readonly secrets: readonly NetworkSecret[];
      })
  /** After the last device whose packets are encrypted. */
  | { readonly op: "encryption-remove" }
  /** veth pair: `port` on br0 of the sandbox, `name` in the container's namespace, up, addressed, with `mac`; the container's default route, unless `gateway` is null. */
  | ({ readonly op: "endpoint-add"; readonly sandbox: string } & NativeEndpoint)
  | { readonly op: "endpoint-remove"; readonly sandbox: string; readonly port: string }
  /** Static, permanent, REPLACE: `mac` is behind the node at `remote`. */
  | {
      readonly op: "fdb-put";
      readonly sandbox: string;
      readonly mac: string;
      readonly remote: string;
    }
  | {
      readonly op: "fdb-remove";
      readonly sandbox: string;
      readonly mac: string;
      readonly remote: string;
    }
  | {
      readonly op: "neighbour-put";
      readonly sandbox: string;
      readonly address: string;
      readonly mac: string;
    }
  | { readonly op: "neighbour-remove"; readonly sandbox: string; readonly address: string };

/** A container's interface on a network, and the name of its port on the bridge. */
export interface NativeEndpoint {
  readonly port: string;
  readonly containerId: string;
  readonly name: string;
  readonly address: string;
  readonly mac: string;
  readonly mtu: number;
  readonly gateway: string | null;
  /** True: it reaches the bridge, but no other port that is isolated. Absent: false. */
  readonly isolated?: boolean;
  /** Its address, with its prefix length, and its default route, unless that is null. Absent: it has no IPv6. */
  readonly ipv6?: { readonly address: string; readonly gateway: string | null };
  /** Further IPv4 addresses, each with its prefix length. Absent: none. */
  readonly linkLocal?: readonly string[];
  /** Sysctls of the interface, each as `net.ipv4.conf.IFNAME.forwarding=1`. Absent: none. */
  readonly sysctls?: readonly string[];
  /** Present: no veth pair, but an interface beside one of the machine's. The sandbox has no bridge then. */
  readonly macvlan?: NativeMacvlan;
}

export interface NativeBridgeSettings {
  /** The gateway address, `a.b.c.d/len`. */
  readonly address: string;
  readonly ipv6?: string;
  readonly mtu: number;
  /** Containers reach other networks with the host's address, with their own, or not at all. */
  readonly mode: "nat" | "routed" | "internal";
  /** True: containers on the bridge cannot reach each other. */
  readonly isolated: boolean;
}
/** A bridge that this core created on the host. */
export interface NativeHostBridge {
  readonly device: string;
  /** Null if the bridge is down, or lacks its address or its filter rules. */
  readonly settings: NativeBridgeSettings | null;
  readonly ports: readonly string[];
}

/** Encryption between this node and others. */
export interface NativeEncryption {
  /** UDP port whose packets are encrypted. */
  readonly port: number;
  readonly local: string;
  readonly remotes: readonly string[];
  /** Numbers of the secrets that packets may arrive with. */
  readonly secrets: readonly number[];
  /** Number of the one that they are sent with. */
  readonly sending: number;
}

/** Parent and mode of a network's macvlan interfaces. */
export interface NativeMacvlan {
  /** The machine's interface; null: an own one of the sandbox, which leads nowhere. */
  readonly parent: string | null;
  readonly mode: "private" | "vepa" | "bridge" | "passthru";
}

export interface NativeTarget {
  readonly address: string;
  readonly port: number;
}
/** A port of this machine and where it leads. */
export interface NativePort {
  readonly protocol: "tcp" | "udp" | "sctp";
  readonly port: number;
  /** Absent: every address of this machine. */
  readonly address?: string;
  /** In the order of address and port. */
  readonly targets: readonly NativeTarget[];
  /** As for port-put. */
  readonly keepsClient?: true;
}

/** The kernel's networks, read back by dump, in the words of NetworkOp. */
export interface NativeSandbox {
  readonly sandbox: string;
  readonly bridge: { readonly address: string; readonly mtu: number } | null;
  readonly vxlan: {
    readonly vni: number;
    readonly local: string;
    readonly port: number;
    readonly mtu: number;
  } | null;
  /** Names of the veth ports on br0; without a bridge those of containers that have their interface beside one of the machine's. */
  readonly ports: readonly string[];
  readonly fdb: readonly { readonly mac: string; readonly remote: string }[];
  readonly neighbours: readonly { readonly address: string; readonly mac: string }[];
  readonly uplink: {
    readonly device: string;
    readonly address: string;
    readonly subnet: string;
    readonly masquerade: boolean;
    readonly routed?: true;
    readonly bridge?: string;
  } | null;
  /** By address; backends in the order of their addresses. */
  readonly services: readonly { readonly address: string; readonly backends: readonly string[] }[];
  /** The bridge's address, with its prefix length. Absent: none. */
  readonly ipv6?: string;
}
