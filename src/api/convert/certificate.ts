/** The issuer's name and key out of a PEM certificate: docker's command shows both, base64 of their DER. */
import { X509Certificate } from "node:crypto";
import { failure } from "../../lib/errors.ts";
import type { Cluster } from "../../model/cluster.ts";
import type { CertificateDigests } from "../../model/node.ts";

export interface TlsInfo {
  readonly TrustRoot: string;
  readonly CertIssuerSubject: string;
  readonly CertIssuerPublicKey: string;
}

/** Parsed roots by their PEM: they are asked for with every node, and a swarm has few. */
const known = new Map<string, Issuer>();
const knownMax = 16;
type Issuer = Omit<TlsInfo, "TrustRoot">;

/** TLSInfo of the swarm: the root to trust, and the one that signs, which while a rotation lasts is the next one. */
export function writeClusterTls({
  rootCa,
  nextRoot,
}: Pick<Cluster, "rootCa" | "nextRoot">): TlsInfo {
  return {
    TrustRoot: rootCa.certificatePem,
    ...issuerOf((nextRoot ?? rootCa).certificatePem),
  };
}

/** TLSInfo of a node as it is there: docker shows whether it is the swarm's. Empty when the node does not say. */
export function writeNodeTls(
  held: CertificateDigests | undefined,
  cluster: Pick<Cluster, "rootCa" | "nextRoot">,
): Partial<TlsInfo> {
  const { rootCa, nextRoot } = cluster;
  const earlier = rootCa.earlier ?? [];
  if (held === undefined) return earlier.length === 0 ? writeClusterTls({ rootCa }) : {};
  const roots = [rootCa, ...(nextRoot == null ? [] : [nextRoot]), ...earlier];
  const trusted = roots.find(({ digest }) => digest === held.trustRoot);
  // The one root of an earlier release does not say its key.
  const issuer = roots.find(
    ({ keyDigest }) => keyDigest === undefined || keyDigest === held.issuerKey,
  );
  return {
    ...(trusted !== undefined && { TrustRoot: trusted.certificatePem }),
    ...(issuer !== undefined && issuerOf(issuer.certificatePem)),
  };
}

function issuerOf(pem: string): Issuer {
  const found = known.get(pem);
  if (found !== undefined) return found;
  const certificate = new X509Certificate(pem);
  const issuer = {
    CertIssuerSubject: Buffer.from(subjectOf(certificate.raw)).toString("base64"),
    CertIssuerPublicKey: certificate.publicKey
      .export({ type: "spki", format: "der" })
      .toString("base64"),
  };
  if (known.size >= knownMax) known.clear();
  known.set(pem, issuer);
  return issuer;
}

/** The DER of the subject: version [0], serial, signature, issuer and validity come before it (RFC 5280 section 4.1). */
function subjectOf(certificate: Uint8Array): Uint8Array {
  const whole = elementAt(certificate, 0);
  const body = elementAt(certificate, whole.contentAt);
  let at = body.contentAt;
  const hasVersion = certificate[at] === 0xa0;
  const before = hasVersion ? 5 : 4;
  for (let field = 0; field < before; field++) at = elementAt(certificate, at).end;
  return certificate.subarray(at, elementAt(certificate, at).end);
}

/** Where the content of the DER element at `at` begins and ends (X.690 section 8.1.3). */
function elementAt(
  der: Uint8Array,
  at: number,
): { readonly contentAt: number; readonly end: number } {
  const first = der[at + 1] ?? 0;
  if (first < 0x80) return { contentAt: at + 2, end: at + 2 + first };
  const octets = first & 0x7f;
  let length = 0;
  for (let octet = 0; octet < octets; octet++) length = length * 256 + (der[at + 2 + octet] ?? 0);
  const end = at + 2 + octets + length;
  if (end > der.length) {
    throw failure("internal", "the cluster's root certificate is cut short: its DER ends early");
  }
  return { contentAt: at + 2 + octets, end };
}
