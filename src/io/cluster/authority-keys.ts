/** Roots as X.509: the key of one in any usual form, what a user gives as a root, and the bridge from one root to the next. */
import {
  createHash,
  createPrivateKey,
  type KeyObject,
  webcrypto,
  X509Certificate,
} from "node:crypto";
import * as x509 from "@peculiar/x509";
import type { InstantMs } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { RootCa } from "../../manager/ca/authority.ts";

/** Least remaining life of a root that a user gives. */
const givenLifeMinMs = 365 * 24 * 3600 * 1000;
const rsaBitsMin = 2048;
const certificateBlock = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n?/g;
const curves: Readonly<Record<string, string>> = {
  prime256v1: "P-256",
  secp384r1: "P-384",
  secp521r1: "P-521",
};

/** A key that signs certificates, and the algorithm that it signs by. */
export interface SigningKey {
  readonly key: webcrypto.CryptoKey;
  readonly algorithm: { readonly name: string; readonly hash: string };
}

/** SHA-256 of a certificate's public key: the same for every certificate of that key. */
export function keyDigest(certificate: X509Certificate): string {
  const spki = certificate.publicKey.export({ type: "spki", format: "der" });
  return createHash("sha256").update(spki).digest("hex");
}

/** SHA-256 of a root certificate's PEM in base 36: the part of a join token that pins the CA. */
export function rootDigest(certificatePem: string): string {
  const hex = createHash("sha256").update(certificatePem.trim()).digest("hex");
  return BigInt(`0x${hex}`).toString(36).padStart(50, "0");
}

/** The certificates in a text, each as its own PEM. */
export function certificatesIn(text: string): readonly string[] {
  return text.match(certificateBlock) ?? [];
}

export async function signingKeyOf(keyPem: string): Promise<SigningKey> {
  const key = createPrivateKey(keyPem);
  const curve = curves[key.asymmetricKeyDetails?.namedCurve ?? ""];
  const algorithm =
    key.asymmetricKeyType === "rsa"
      ? { name: "RSASSA-PKCS1-v1_5", hash: "SHA-256" }
      : { name: "ECDSA", hash: "SHA-256", namedCurve: curve ?? "" };
  const der = key.export({ type: "pkcs8", format: "der" });
  return {
    key: await webcrypto.subtle.importKey("pkcs8", der, algorithm, false, ["sign"]),
    algorithm,
  };
}

/** Names the issuer's key as the issuer does itself: OpenSSL takes no other root for this certificate. */
export async function authorityKeyId(issuer: x509.X509Certificate): Promise<x509.Extension> {
  const own = issuer.getExtension(x509.SubjectKeyIdentifierExtension);
  return own === null
    ? await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey)
    : new x509.AuthorityKeyIdentifierExtension(own.keyId);
}

export function serial(): string {
  const bytes = webcrypto.getRandomValues(new Uint8Array(16));
  // A leading bit would make the DER integer negative.
  bytes[0] = ((bytes[0] ?? 0) & 0x7f) | 0x40;
  return Buffer.from(bytes).toString("hex");
}

/** The certificate of `next`, signed by `root`: who trusts only `root` accepts what `next` signs. */
export async function crossSign(
  root: Pick<RootCa, "certificatePem" | "keyPem">,
  next: Pick<RootCa, "certificatePem">,
): Promise<string> {
  const [issuer, subject] = [
    new x509.X509Certificate(root.certificatePem),
    new x509.X509Certificate(next.certificatePem),
  ];
  const { key, algorithm } = await signingKeyOf(root.keyPem);
  const ownId = subject.getExtension(x509.SubjectKeyIdentifierExtension);
  const bridge = await x509.X509CertificateGenerator.create({
    serialNumber: serial(),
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
      ownId ?? (await x509.SubjectKeyIdentifierExtension.create(subject.publicKey)),
      await authorityKeyId(issuer),
    ],
  });
  return `${bridge.toString("pem").trim()}\n`;
}

/** The root in what a user gave; `keyPem` is empty where another authority has the key. Throws ShoalError("invalid"). */
export function readRoot(certificatePem: string, keyPem: string, now: InstantMs): RootCa {
  const refuse = (why: string, cause?: unknown) => failure("invalid", why, cause);
  const [pem, ...more] = certificatesIn(`${certificatePem.replaceAll("\r", "")}\n`);
  if (more.length > 0) {
    throw refuse("the desired CA certificate cannot contain multiple certificates");
  }
  let certificate: X509Certificate;
  try {
    certificate = new X509Certificate(pem ?? certificatePem);
  } catch (error) {
    throw refuse("could not parse the desired CA certificate: it must be one in PEM", error);
  }
  const usages = new x509.X509Certificate(certificate.raw).getExtension(x509.KeyUsagesExtension);
  const maySign = usages === null || (usages.usages & x509.KeyUsageFlags.keyCertSign) !== 0;
  if (!certificate.ca || !maySign) {
    throw refuse("the desired CA certificate is not an authority's: it may not sign certificates");
  }
  if (!certificate.verify(certificate.publicKey)) {
    throw refuse("the desired CA certificate is no root: it must be signed by its own key");
  }
  if (Date.parse(certificate.validTo) < now + givenLifeMinMs) {
    throw refuse("CA certificate expires too soon: it must be good for at least one more year");
  }
  const text = `${certificate.toString().trim()}\n`;
  return {
    certificatePem: text,
    keyPem: keyPem === "" ? "" : readKey(keyPem, certificate),
    digest: rootDigest(text),
    keyDigest: keyDigest(certificate),
  };
}

/** The key as PKCS#8, when it is the certificate's and of a kind that signs here. */
function readKey(keyPem: string, certificate: X509Certificate): string {
  let key: KeyObject;
  try {
    key = createPrivateKey(keyPem);
  } catch (error) {
    const why = keyPem.includes("ENCRYPTED")
      ? "it is encrypted; give it without a passphrase"
      : errorMessage(error);
    throw failure("invalid", `could not read the desired CA key: ${why}`, error);
  }
  if (!certificate.checkPrivateKey(key)) {
    throw failure("invalid", "the desired CA key is not the key of the desired CA certificate");
  }
  const { namedCurve = "", modulusLength = 0 } = key.asymmetricKeyDetails ?? {};
  const isKnown =
    key.asymmetricKeyType === "rsa" ? modulusLength >= rsaBitsMin : namedCurve in curves;
  if (!isKnown) {
    throw failure(
      "invalid",
      `the desired CA key must be ECDSA (P-256, P-384 or P-521) or RSA with at least ${rsaBitsMin} bits`,
    );
  }
  return key.export({ type: "pkcs8", format: "pem" }).toString();
}
