/** Generates the MAC addresses of containers on node-local networks. */
import { createHash } from "node:crypto";

/**
 * Returns a locally administered MAC address that is stable for one container or task on one
 * network. It is not derived from the IP address, because tools that recreate a container copy its
 * MAC address, while its IP address may go to another container.
 */
export function generatedMac(userId: string, networkId: string): string {
  const bytes = createHash("sha256").update(`${userId}/${networkId}`).digest().subarray(0, 6);
  bytes.writeUInt8((bytes.readUInt8(0) & 0xfc) | 0x02, 0);
  return [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join(":");
}
