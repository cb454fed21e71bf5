/**
 * X.509 helpers for root CAs: imports signing keys, validates user-supplied roots, and cross-signs
 * a new root with the current one.
 */
import "reflect-metadata";
import { createHash, createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import * as x509 from "@peculiar/x509";
import type { InstantMs } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { RootCa } from "../../wire/authority.ts";

/** The minimum remaining validity of a user-supplied root certificate. */
const userRootValidityMinMs = 365 * 24 * 3600 * 1000;
const rsaBitsMin = 2048;
const certificateBlock = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n?/g;
const curves: Readonly<Record<string, string>> = {
  prime256v1: "P-256",
  secp384r1: "P-384",
  secp521r1: "P-521",
};

/** A key that signs certificates, with its signature algorithm. */
export interface SigningKey {
  readonly key: CryptoKey;
  readonly algorithm: { readonly name: string; readonly hash: string };
}

/**
 * Returns the SHA-256 of a certificate's public key, which is the same for all certificates with
 * that key.
 */
export function keyDigest(certificate: X509Certificate): string {
  const spki = certificate.publicKey.export({ type: "spki", format: "der" });
  return createHash("sha256").update(spki).digest("hex");
}

/**
 * Returns the SHA-256 of a root certificate's PEM in base 36. Join tokens contain it to pin the CA.
 */
export function rootDigest(certificatePem: string): string {
  const hex = createHash("sha256").update(certificatePem.trim()).digest("hex");
  return BigInt(`0x${hex}`).toString(36).padStart(50, "0");
}

/** Splits PEM text into its individual certificates. */
export function splitCertificates(text: string): readonly string[] {
  return text.match(certificateBlock) ?? [];
}

export async function importSigningKey(keyPem: string): Promise<SigningKey> {
  const key = createPrivateKey(keyPem);
  const curve = curves[key.asymmetricKeyDetails?.namedCurve ?? ""];
  const algorithm =
    key.asymmetricKeyType === "rsa"
      ? { name: "RSASSA-PKCS1-v1_5", hash: "SHA-256" }
      : { name: "ECDSA", hash: "SHA-256", namedCurve: curve ?? "" };
  const der = key.export({ type: "pkcs8", format: "der" });
  return {
    key: await crypto.subtle.importKey("pkcs8", der, algorithm, false, ["sign"]),
    algorithm,
  };
}

/**
 * Returns the authority key identifier extension. It must match the issuer's own subject key
 * identifier, or OpenSSL does not accept the issuer for this certificate.
 */
export async function authorityKeyId(issuer: x509.X509Certificate): Promise<x509.Extension> {
  const subjectKeyId = issuer.getExtension(x509.SubjectKeyIdentifierExtension);
  return subjectKeyId === null
    ? await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey)
    : new x509.AuthorityKeyIdentifierExtension(subjectKeyId.keyId);
}

export function randomSerialNumber(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  // Clear the top bit, which would make the DER integer negative.
  bytes[0] = ((bytes[0] ?? 0) & 0x7f) | 0x40;
  return Buffer.from(bytes).toString("hex");
}

/**
 * Signs the certificate of `next` with `root`, so that nodes that trust only `root` accept
 * certificates issued by `next`.
 */
export async function crossSign(
  root: Pick<RootCa, "certificatePem" | "keyPem">,
  next: Pick<RootCa, "certificatePem">,
): Promise<string> {
  const [issuer, subject] = [
    new x509.X509Certificate(root.certificatePem),
    new x509.X509Certificate(next.certificatePem),
  ];
  const { key, algorithm } = await importSigningKey(root.keyPem);
  const subjectKeyId = subject.getExtension(x509.SubjectKeyIdentifierExtension);
  const crossSigned = await x509.X509CertificateGenerator.create({
    serialNumber: randomSerialNumber(),
    subject: subject.subjectName,
    issuer: issuer.subjectName,
    notBefore: new Date(Math.max(Number(subject.notBefore), Number(issuer.notBefore))),
    notAfter: new Date(Math.min(Number(subject.notAfter), Number(issuer.notAfter))),
    signingAlgorithm: algorithm,
    publicKey: subject.publicKey,
    signingKey: key,
    extensions: [
      new x509.BasicConstraintsExtension(true, undefined, true),
      new x509.KeyUsagesExtension(
        x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign,
        true,
      ),
      subjectKeyId ?? (await x509.SubjectKeyIdentifierExtension.create(subject.publicKey)),
      await authorityKeyId(issuer),
    ],
  });
  return `${crossSigned.toString("pem").trim()}\n`;
}

/**
 * Parses and validates a user-supplied root. `keyPem` is empty if an external CA holds the key.
 * Throws ShoalError("invalid").
 */
export function readRoot(certificatePem: string, keyPem: string, now: InstantMs): RootCa {
  const invalidRoot = (reason: string, cause?: unknown) => failure("invalid", reason, cause);
  const [pem, ...extraCertificates] = splitCertificates(`${certificatePem.replaceAll("\r", "")}\n`);
  if (extraCertificates.length > 0) {
    throw invalidRoot("the desired CA certificate cannot contain multiple certificates");
  }
  let certificate: X509Certificate;
  try {
    certificate = new X509Certificate(pem ?? certificatePem);
  } catch (error) {
    throw invalidRoot(
      "could not parse the desired CA certificate: it must be in PEM format",
      error,
    );
  }
  const usages = new x509.X509Certificate(certificate.raw).getExtension(x509.KeyUsagesExtension);
  const maySign = usages === null || (usages.usages & x509.KeyUsageFlags.keyCertSign) !== 0;
  if (!certificate.ca || !maySign) {
    throw invalidRoot(
      "the desired CA certificate is not a CA certificate: it is not allowed to sign certificates",
    );
  }
  if (!certificate.verify(certificate.publicKey)) {
    throw invalidRoot(
      "the desired CA certificate is not a root certificate: it must be self-signed",
    );
  }
  if (Date.parse(certificate.validTo) < now + userRootValidityMinMs) {
    throw invalidRoot(
      "CA certificate expires too soon: it must be valid for at least one more year",
    );
  }
  const text = `${certificate.toString().trim()}\n`;
  return {
    certificatePem: text,
    keyPem: keyPem === "" ? "" : parseRootKey(keyPem, certificate),
    digest: rootDigest(text),
    keyDigest: keyDigest(certificate),
  };
}

/**
 * Returns the key in PKCS#8 format. Throws if it does not match the certificate or has an
 * unsupported type.
 */
function parseRootKey(keyPem: string, certificate: X509Certificate): string {
  let key: KeyObject;
  try {
    key = createPrivateKey(keyPem);
  } catch (error) {
    const reason = keyPem.includes("ENCRYPTED")
      ? "it is encrypted; provide it without a passphrase"
      : errorMessage(error);
    throw failure("invalid", `could not read the desired CA key: ${reason}`, error);
  }
  if (!certificate.checkPrivateKey(key)) {
    throw failure("invalid", "the desired CA key does not match the desired CA certificate");
  }
  const { namedCurve = "", modulusLength = 0 } = key.asymmetricKeyDetails ?? {};
  const isSupported =
    key.asymmetricKeyType === "rsa" ? modulusLength >= rsaBitsMin : namedCurve in curves;
  if (!isSupported) {
    throw failure(
      "invalid",
      `the desired CA key must be ECDSA (P-256, P-384 or P-521) or RSA with at least ${rsaBitsMin} bits`,
    );
  }
  return key.export({ type: "pkcs8", format: "pem" }).toString();
}
