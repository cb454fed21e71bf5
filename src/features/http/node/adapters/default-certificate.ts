/** Creates the self-signed certificate that a proxy presents for a name without a certificate. */
import "reflect-metadata";
import { KeyObject } from "node:crypto";
import * as x509 from "@peculiar/x509";

const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" } as const;
const lifetimeMs: number = 10 * 365 * 24 * 3_600_000;

/** Returns the key, followed by the certificate. */
export async function createDefaultCertificate(now: number): Promise<string> {
  const keys = await crypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: "CN=No certificate yet: see shoal http ls",
    notBefore: new Date(now),
    notAfter: new Date(now + lifetimeMs),
    signingAlgorithm: algorithm,
    keys,
  });
  const keyPem = KeyObject.from(keys.privateKey).export({ type: "pkcs8", format: "pem" });
  return `${keyPem}${certificate.toString("pem")}\n`;
}
