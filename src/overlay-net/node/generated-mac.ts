/** MAC addresses of containers on the networks of one node. */
import { createHash } from "node:crypto";

/**
 * Returns a locally administered address that is stable for one container or task on one network.
 * It does not depend on the IP address: tools that recreate a container pass its MAC address on, and its IP address is then reused.
 */
export function generatedMac(userId: string, networkId: string): string {
  const bytes = createHash("sha256").update(`${userId}/${networkId}`).digest().subarray(0, 6);
  bytes.writeUInt8((bytes.readUInt8(0) & 0xfc) | 0x02, 0);
  return [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join(":");
}
