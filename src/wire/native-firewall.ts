/** The core's observations of the host's firewall (native/crates/net/src/host_firewall.rs). */

/** The address of a container on one of the operator's bridges. */
export interface ExternalEndpoint {
  readonly bridge: string;
  readonly address: string;
}

export interface NativeFirewallResults {
  /** The changes since the previous call. */
  readonly "firewall-changes": {
    /** Another program changed Shoal's nftables table. */
    readonly ownTable: boolean;
    /** Other rules changed, or the list of other programs' bridges did. */
    readonly host: boolean;
    /** Notifications were lost, so anything may have changed. */
    readonly overflow: boolean;
  };
  readonly "firewall-state": {
    /** Shoal's interfaces, excluding bridge ports. */
    readonly interfaces: readonly string[];
    readonly foreignBridges: readonly string[];
    readonly externalEndpoints?: readonly ExternalEndpoint[];
    /** The nftables tables of other programs that have an input or forward chain, as `FAMILY NAME`. */
    readonly tables: readonly string[];
  };
}

export type NativeFirewallCall =
  { readonly call: "firewall-changes" } | { readonly call: "firewall-state" };
