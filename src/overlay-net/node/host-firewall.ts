/** The host's firewall, as the network reconciler needs it. Problems become warnings in `docker info`, so no method rejects. */

export interface HostFirewall {
  /** Enables IPv6 forwarding and keeps it enabled. Call it before a network with IPv6 is created. */
  requireIpv6(): Promise<void>;
  /** Resolves when the firewall forwards the packets of these interfaces. It runs no program if it already does. */
  allow(interfaces: readonly string[]): Promise<void>;
  /** Stops repairing the rules. They stay, because containers keep running. */
  stop(): void;
}
