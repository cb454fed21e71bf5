/** Reads a key and its chain from PEM text, and checks that a proxy can serve them. */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { createSecureContext } from "node:tls";
import "reflect-metadata";
import * as x509 from "@peculiar/x509";
import type { InstantMs } from "../../../../lib/clock.ts";
import { errorMessage } from "../../../../lib/errors.ts";
import type { Secret } from "../../../../model/secret.ts";
import { decodeSecret } from "../../control/lookup.ts";
import type { Certificate, SecretOrigin } from "../../model/host.ts";
import {
  findBlockProblem,
  isCertificateBlock,
  isKeyBlock,
  listBlocks,
} from "../../model/pem-file.ts";
import { pemBytesMax } from "../limits.ts";
import { exportKey, formatIssuer, toCertificate } from "./pem.ts";
import { listPublicRoots } from "./public-roots.ts";

export interface Bundle {
  readonly certificate: Certificate;
  /** The DNS names of the certificate, in lower case. */
  readonly names: readonly string[];
  /** When the first intermediate expires. Clients can do without later ones, which cross-sign a root. */
  readonly issuerNotAfter?: InstantMs | undefined;
}

const rsaBitsMin = 2048;
/** The curves that browsers support. */
const curves = ["prime256v1", "secp384r1"];
const md5WithRsa = "1.2.840.113549.1.1.4";
const certificatesMax = 16;

/** Returns the content of a secret, with what is known about the end of its chain. */
export function readSecretBundle(
  secret: Secret,
  roots: readonly X509Certificate[] = listPublicRoots(),
): Bundle | string {
  const origin = { kind: "secret", secretId: secret.id, secretName: secret.spec.name } as const;
  return readBundle(decodeSecret(secret), origin, roots);
}

/** Returns the bundle, or the reason why it is unusable. The reason quotes nothing of the key. */
export function readBundle(
  text: string,
  origin: Certificate["origin"],
  roots: readonly X509Certificate[] = [],
): Bundle | string {
  const problem = findBlockProblem(text);
  if (problem !== null) return problem;
  const blocks = listBlocks(text);
  const keys = blocks.filter(isKeyBlock);
  const links = blocks.filter(isCertificateBlock);
  const advice = "it must contain the certificate, its intermediates and its key in PEM format";
  if (links.length === 0) return `it has no certificate; ${advice}`;
  if (keys[0] === undefined) return `it has no private key; ${advice}`;
  if (keys.length > 1) return `it has ${keys.length} private keys; keep only one`;
  if (links.length > certificatesMax) return `it has more than ${certificatesMax} certificates`;
  let part = "its private key";
  try {
    const key = createPrivateKey(keys[0].pem);
    part = "one of its certificates";
    const certificates = links.map(({ pem }) => new X509Certificate(pem));
    return assemble(key, certificates, origin, roots);
  } catch {
    return `${part} is damaged; ${advice}`;
  }
}

function assemble(
  key: KeyObject,
  certificates: readonly X509Certificate[],
  origin: Certificate["origin"],
  roots: readonly X509Certificate[],
): Bundle | string {
  // A file to which a renewed certificate was appended has several for one key.
  const [leaf] = certificates
    .filter((certificate) => certificate.checkPrivateKey(key))
    .sort((a, b) => Date.parse(b.validTo) - Date.parse(a.validTo));
  if (leaf === undefined) return "its private key does not belong to its certificate";
  const intermediates = listIssuers(leaf, certificates);
  const judged =
    origin.kind === "secret"
      ? { ...origin, ...judgeChain([leaf, ...intermediates], certificates, roots) }
      : origin;
  const certificate = toCertificate(leaf, intermediates, exportKey(key), judged);
  const issuerNotAfter = intermediates[0] && (Date.parse(intermediates[0].validTo) as InstantMs);
  if (!(certificate.notBefore < certificate.notAfter)) {
    return "its certificate has no valid dates";
  }
  const names = (leaf.subjectAltName ?? "")
    .split(", ")
    .filter((entry) => entry.startsWith("DNS:"))
    .map((entry) => entry.slice("DNS:".length).toLowerCase());
  // Node.js lists the extended key usages under this name.
  if (leaf.keyUsage?.includes("1.3.6.1.5.5.7.3.1") === false) {
    return "its certificate is not for servers: its extended key usage lacks serverAuth";
  }
  return (
    findKeyProblem(key) ??
    findChainProblem([leaf, ...intermediates]) ??
    findServingProblem(certificate) ?? { certificate, names, issuerNotAfter }
  );
}

function isSignedBy(link: X509Certificate, issuer: X509Certificate): boolean {
  return link.checkIssued(issuer) && link.verify(issuer.publicKey);
}

/** `all` has the certificates of the file, among which may be a private root. */
function judgeChain(
  chain: readonly X509Certificate[],
  all: readonly X509Certificate[],
  roots: readonly X509Certificate[],
): Pick<SecretOrigin, "isPublic" | "unknownIssuer"> {
  if (chain.some((link) => roots.some((root) => isSignedBy(link, root)))) return { isPublic: true };
  const last = chain.at(-1);
  // A self-signed certificate whose key usage forbids signing does not count as its own issuer.
  const isComplete =
    last === undefined || last.verify(last.publicKey) || all.some((link) => isSignedBy(last, link));
  return isComplete ? {} : { unknownIssuer: formatIssuer(last) };
}

/** Returns the chain above `leaf` in order. Clients have the root already, so it is left out. */
function listIssuers(leaf: X509Certificate, all: readonly X509Certificate[]): X509Certificate[] {
  const chain: X509Certificate[] = [];
  const candidates = all
    .filter((link) => link !== leaf && !link.checkIssued(link))
    .sort((a, b) => Date.parse(b.validTo) - Date.parse(a.validTo));
  for (let last = leaf; ;) {
    const index = candidates.findIndex((link) => isSignedBy(last, link));
    const [next] = index < 0 ? [] : candidates.splice(index, 1);
    if (next === undefined) return chain;
    chain.push(next);
    last = next;
  }
}

function findKeyProblem({ asymmetricKeyType, asymmetricKeyDetails }: KeyObject): string | null {
  const { modulusLength = 0, namedCurve = "" } = asymmetricKeyDetails ?? {};
  const advice = `use RSA with at least ${rsaBitsMin} bits, or ECDSA with P-256 or P-384`;
  if (asymmetricKeyType === "rsa") {
    return modulusLength < rsaBitsMin ? `its RSA key has ${modulusLength} bits; ${advice}` : null;
  }
  return curves.includes(namedCurve)
    ? null
    : `browsers do not support its key type ${namedCurve || asymmetricKeyType}; ${advice}`;
}

/** Applies OpenSSL's security level 2, whose rules vary with the release that Node.js contains. */
function findChainProblem(chain: readonly X509Certificate[]): string | null {
  if (chain.some(hasWeakSignature)) {
    return "a certificate in it is signed with SHA-1 or MD5; get one that is signed with SHA-256";
  }
  const hasShortKey = ({ publicKey }: X509Certificate) =>
    (publicKey.asymmetricKeyDetails?.modulusLength ?? rsaBitsMin) < rsaBitsMin;
  return chain.some(hasShortKey)
    ? `a certificate of its chain has a key of less than ${rsaBitsMin} bits`
    : null;
}

/** The signature of a self-signed certificate proves nothing, so no client checks it. */
function hasWeakSignature(link: X509Certificate): boolean {
  if (link.checkIssued(link)) return false;
  const { name, hash } = new x509.X509Certificate(link.toString()).signatureAlgorithm;
  return name === md5WithRsa || hash?.name === "SHA-1";
}

/** A proxy's OpenSSL runs at security level 2, and a certificate that it refuses stops a reload. */
function findServingProblem({ chainPem, keyPem }: Certificate): string | null {
  const bytes = chainPem.length + keyPem.length;
  if (bytes > pemBytesMax)
    return `its key and chain have ${bytes} bytes; the limit is ${pemBytesMax}`;
  try {
    createSecureContext({ ciphers: "DEFAULT:@SECLEVEL=2", cert: chainPem, key: keyPem });
    return null;
  } catch (error) {
    return `OpenSSL refuses it: ${errorMessage(error)}`;
  }
}
