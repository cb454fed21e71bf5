/** The core's calls for the WireGuard interface (native/crates/net/src/mesh). Keys are hexadecimal. */

export interface NativeMeshSettings {
  readonly device: string;
  readonly privateKey: string;
  /** The UDP port of WireGuard, and the TCP port that other nodes may connect to. */
  readonly port: number;
  readonly mtu: number;
  /** The largest packet that all paths carry. */
  readonly pathMtu: number;
  readonly address: string;
  /** Each relay's copy of `address`. */
  readonly relayAddresses: readonly string[];
  readonly isRelay: boolean;
  readonly vxlanPorts: readonly number[];
  /** If true, VXLAN packets outside the mesh are dropped. */
  readonly isExclusive: boolean;
}

export type Prefix = readonly [address: string, length: number];

export interface NativePeerChange {
  readonly key: string;
  /** Replaces the peer's allowed addresses. Null removes the peer. */
  readonly allowed: readonly Prefix[] | null;
  /** Null keeps the endpoint. */
  readonly endpoint: string | null;
}

export interface NativeMeshPeer {
  readonly key: string;
  readonly allowed: readonly Prefix[];
  /** The endpoint that was set, or from which the last authentic packet came. */
  readonly endpoint: string | null;
  readonly receivedBytes: number;
  readonly sentBytes: number;
}

/** Packets to the node `to` leave with these addresses, which belong to a relay. */
export interface Detour {
  readonly to: string;
  readonly source: string;
  readonly destination: string;
}

export interface Ping {
  readonly address: string;
  /** The size of the whole IP packet. */
  readonly bytes: number;
}
export interface PingReply extends Ping {
  readonly roundTripUs: number;
}

export interface NativeMeshUpdate {
  /** Applied in order. */
  readonly peers: readonly NativePeerChange[];
  /** All detours, or null to keep them. */
  readonly detours: readonly Detour[] | null;
  readonly pings: readonly Ping[];
}

export interface NativeMeshState {
  readonly isKernel: boolean;
  /** False if another program has removed the interface's address or rules, or has set it down. */
  readonly isIntact: boolean;
  readonly peers: readonly NativeMeshPeer[];
  readonly detours: readonly Detour[];
  /** The replies to pings since the previous call. */
  readonly replies: readonly PingReply[];
}

export type NativeMeshCall =
  /** Creates or updates the interface and its rules, and keeps peers and detours. */
  | ({ readonly call: "mesh-put" } & NativeMeshSettings)
  | { readonly call: "mesh-read"; readonly device: string }
  | ({ readonly call: "mesh-update"; readonly device: string } & NativeMeshUpdate)
  | { readonly call: "mesh-remove" };

export interface NativeMeshResults {
  readonly "mesh-put": { readonly state: null };
  /** The state is null if the interface does not exist. */
  readonly "mesh-read": { readonly state: NativeMeshState | null };
  readonly "mesh-update": { readonly state: null };
  readonly "mesh-remove": { readonly state: null };
}
