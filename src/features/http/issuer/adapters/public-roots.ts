/** The roots that browsers trust. They are those built into Node.js, so that all managers agree. */
import { X509Certificate } from "node:crypto";
import { rootCertificates } from "node:tls";

let roots: readonly X509Certificate[] | undefined;

export function listPublicRoots(): readonly X509Certificate[] {
  roots ??= rootCertificates.map((pem) => new X509Certificate(pem));
  return roots;
}
