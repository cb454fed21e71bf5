/** The fingerprint by which `shoal login --ca` recognizes the certificate authority for users. */
import { createHash, X509Certificate } from "node:crypto";

export function getFingerprint(certificatePem: string): string {
  const { raw } = new X509Certificate(certificatePem);
  return `sha256:${createHash("sha256").update(raw).digest("hex")}`;
}
