/** Creates the keys of sites, and converts their certificates to the stored form. */
import { generateKeyPairSync, type KeyObject, type X509Certificate } from "node:crypto";
import type { InstantMs } from "../../../../lib/clock.ts";
import type { Certificate } from "../../model/host.ts";

export function createKeyPem(): string {
  return exportKey(generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey);
}

export function exportKey(key: KeyObject): string {
  return key.export({ type: "pkcs8", format: "pem" }).toString();
}

export function toCertificate(
  leaf: X509Certificate,
  intermediates: readonly X509Certificate[],
  keyPem: string,
  origin: Certificate["origin"],
): Certificate {
  return {
    chainPem: [leaf, ...intermediates].map((link) => `${link.toString().trim()}\n`).join(""),
    keyPem,
    serial: leaf.serialNumber.toLowerCase(),
    issuer: formatIssuer(leaf),
    notBefore: Date.parse(leaf.validFrom) as InstantMs,
    notAfter: Date.parse(leaf.validTo) as InstantMs,
    origin,
  };
}

/** Returns a name such as `Let's Encrypt E7`. */
export function formatIssuer({ issuer = "" }: X509Certificate): string {
  const read = (field: string) => new RegExp(`^${field}=(.*)$`, "m").exec(issuer)?.[1] ?? "";
  const [organization, name] = [read("O"), read("CN")];
  const text = name.includes(organization) ? name : `${organization} ${name}`;
  return text
    .replaceAll(/\\|\p{Cc}/gu, "")
    .trim()
    .slice(0, 100);
}
