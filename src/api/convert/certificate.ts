/**
 * Builds the TLSInfo of a swarm or node. The Docker API reports the issuer's subject and public key
 * as base64-encoded DER.
 */
import { X509Certificate } from "node:crypto";
import { failure } from "../../lib/errors.ts";
import type { Cluster } from "../../model/cluster.ts";
import type { CertificateDigests } from "../../model/node.ts";

export interface TlsInfo {
  readonly TrustRoot: string;
  readonly CertIssuerSubject: string;
  readonly CertIssuerPublicKey: string;
}

/**
 * Caches parsed root certificates by PEM. Every node in a response needs one, and a swarm has few
 * roots.
 */
const issuerCache = new Map<string, Issuer>();
const issuerCacheMax = 16;
type Issuer = Omit<TlsInfo, "TrustRoot">;

/**
 * Returns the swarm's TLSInfo: the trusted root and the issuer. During a root rotation, the issuer
 * is the new root.
 */
export function writeClusterTls({
  rootCa,
  nextRoot,
}: Pick<Cluster, "rootCa" | "nextRoot">): TlsInfo {
  return {
    TrustRoot: rootCa.certificatePem,
    ...parseIssuer((nextRoot ?? rootCa).certificatePem),
  };
}

/**
 * Returns the TLSInfo that a node currently has, which the Docker CLI compares with the swarm's.
 * Fields that cannot be determined are omitted.
 */
export function writeNodeTls(
  nodeDigests: CertificateDigests | undefined,
  cluster: Pick<Cluster, "rootCa" | "nextRoot">,
): Partial<TlsInfo> {
  const { rootCa, nextRoot } = cluster;
  const previousRoots = rootCa.earlier ?? [];
  if (nodeDigests === undefined)
    return previousRoots.length === 0 ? writeClusterTls({ rootCa }) : {};
  const roots = [rootCa, ...(nextRoot == null ? [] : [nextRoot]), ...previousRoots];
  const trusted = roots.find(({ digest }) => digest === nodeDigests.trustRoot);
  // A root created by an earlier release has no key digest. Such a swarm has only that root.
  const issuer = roots.find(
    ({ keyDigest }) => keyDigest === undefined || keyDigest === nodeDigests.issuerKey,
  );
  return {
    ...(trusted !== undefined && { TrustRoot: trusted.certificatePem }),
    ...(issuer !== undefined && parseIssuer(issuer.certificatePem)),
  };
}

function parseIssuer(pem: string): Issuer {
  const cached = issuerCache.get(pem);
  if (cached !== undefined) return cached;
  const certificate = new X509Certificate(pem);
  const issuer = {
    CertIssuerSubject: Buffer.from(extractSubject(certificate.raw)).toString("base64"),
    CertIssuerPublicKey: certificate.publicKey
      .export({ type: "spki", format: "der" })
      .toString("base64"),
  };
  if (issuerCache.size >= issuerCacheMax) issuerCache.clear();
  issuerCache.set(pem, issuer);
  return issuer;
}

/**
 * Returns the DER-encoded subject. It follows the version [0], serial number, signature, issuer and
 * validity fields (RFC 5280 section 4.1).
 */
function extractSubject(certificate: Uint8Array): Uint8Array {
  const outer = readElement(certificate, 0);
  const body = readElement(certificate, outer.contentAt);
  let offset = body.contentAt;
  const hasVersion = certificate[offset] === 0xa0;
  const precedingFields = hasVersion ? 5 : 4;
  for (let field = 0; field < precedingFields; field++)
    offset = readElement(certificate, offset).end;
  return certificate.subarray(offset, readElement(certificate, offset).end);
}

/**
 * Returns the start and end offsets of the content of the DER element at `offset` (X.690 section
 * 8.1.3).
 */
function readElement(
  der: Uint8Array,
  offset: number,
): { readonly contentAt: number; readonly end: number } {
  const first = der[offset + 1] ?? 0;
  if (first < 0x80) return { contentAt: offset + 2, end: offset + 2 + first };
  const octets = first & 0x7f;
  let length = 0;
  for (let octet = 0; octet < octets; octet++)
    length = length * 256 + (der[offset + 2 + octet] ?? 0);
  const end = offset + 2 + octets + length;
  if (end > der.length) {
    throw failure("internal", "the cluster's root certificate is truncated");
  }
  return { contentAt: offset + 2 + octets, end };
}
