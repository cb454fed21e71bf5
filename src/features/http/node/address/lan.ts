/** What the holder of the shared address does on its host. Each method rejects with the reason. */
import type { HostAddress } from "../../../../io/host/shared-address.ts";

export interface Lan {
  listAddresses(): Promise<readonly HostAddress[]>;
  /** Adds the address with Shoal's mark, or extends its lifetime. */
  renew(ip: string, device: string): Promise<void>;
  /** Removes the address wherever it has Shoal's mark. */
  remove(ip: string): Promise<void>;
  /** Returns the MAC address of another host that answers one of `count` ARP requests, or null. */
  probe(ip: string, device: string, count: number): Promise<string | null>;
  /** Sends a gratuitous ARP request. */
  announce(ip: string, device: string): Promise<void>;
}
