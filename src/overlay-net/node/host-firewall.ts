/**
 * The network reconciler's interface to the host's firewall. Problems become warnings in `docker
 * info`, so no method rejects.
 */

export interface HostFirewall {
  /** Enables IPv6 forwarding and keeps it enabled. Call it before a network with IPv6 is created. */
  requireIpv6(): Promise<void>;
  /**
   * Resolves when the firewall forwards the packets of `interfaces`. No firewall command is run if
   * they are already allowed.
   */
  allow(interfaces: readonly string[]): Promise<void>;
  /** Stops repairing the rules. They are left in place, because containers keep running. */
  stop(): void;
}
