/**
 * Implements X.509 for the cluster: a P-256 root, node certificates, and parsing of the identity in
 * a certificate. As in swarmkit, CN is the node ID, OU the role and O the cluster ID (swarmkit
 * ca/certificates.go).
 */
import "reflect-metadata";
import { createPrivateKey, X509Certificate } from "node:crypto";
import * as x509 from "@peculiar/x509";
import { assert } from "../../lib/assert.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { CertificateDigests, NodeRole } from "../../model/node.ts";
import type { CertificateAuthority, Identity, NodeKey } from "../../wire/authority.ts";
import { backdateMs } from "../../wire/authority.ts";
import {
  authorityKeyId,
  crossSign,
  importSigningKey,
  keyDigest,
  randomSerialNumber,
  readRoot,
  rootDigest,
  type SigningKey,
  splitCertificates,
} from "./authority-keys.ts";

export { rootDigest } from "./authority-keys.ts";

const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" } as const;
const rootLifetimeMs = 20 * 365 * 24 * 3600 * 1000;
export const roleUnits: Readonly<Record<NodeRole, string>> = {
  manager: "swarm-manager",
  worker: "swarm-worker",
};

export const certificateAuthority: CertificateAuthority = {
  async createRoot(now) {
    const keys = await crypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
    const certificate = await x509.X509CertificateGenerator.createSelfSigned({
      serialNumber: randomSerialNumber(),
      name: "CN=swarm-ca",
      // Unlike a node's certificate, a root from a clock that was ahead cannot be replaced automatically.
      notBefore: new Date(Math.max(0, now - rootLifetimeMs)),
      notAfter: new Date(now + rootLifetimeMs),
      signingAlgorithm: algorithm,
      keys,
      extensions: [
        new x509.BasicConstraintsExtension(true, 1, true),
        new x509.KeyUsagesExtension(
          x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign,
          true,
        ),
        await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
      ],
    });
    const certificatePem = `${certificate.toString("pem").trim()}\n`;
    return {
      certificatePem,
      keyPem: await exportKey(keys.privateKey),
      digest: rootDigest(certificatePem),
      keyDigest: keyDigest(new X509Certificate(certificatePem)),
    };
  },
  readRoot,
  crossSign,
  verifyExternalCa: () =>
    Promise.reject(
      failure("invalid", "cannot contact an external CA before the manager has started"),
    ),

  async sign(root, csrPem, identity, lifetimeMs, now) {
    let request: x509.Pkcs10CertificateRequest;
    try {
      request = new x509.Pkcs10CertificateRequest(csrPem);
      if (!(await request.verify())) throw new Error("its signature does not match its key");
    } catch (error) {
      throw failure(
        "invalid",
        `signing a certificate: the request is malformed: ${String(error)}`,
        error,
      );
    }
    const { signing, issuer, keyId } = await getSigner(root);
    const certificate = await x509.X509CertificateGenerator.create({
      serialNumber: randomSerialNumber(),
      subject: formatSubject(identity),
      issuer: issuer.subjectName,
      notBefore: new Date(now - backdateMs),
      notAfter: new Date(now + lifetimeMs),
      signingAlgorithm: signing.algorithm,
      publicKey: request.publicKey,
      signingKey: signing.key,
      extensions: [
        new x509.BasicConstraintsExtension(false, undefined, true),
        new x509.KeyUsagesExtension(
          x509.KeyUsageFlags.digitalSignature | x509.KeyUsageFlags.keyEncipherment,
          true,
        ),
        new x509.ExtendedKeyUsageExtension([
          x509.ExtendedKeyUsage.serverAuth,
          x509.ExtendedKeyUsage.clientAuth,
        ]),
        new x509.SubjectAlternativeNameExtension([
          { type: "dns", value: roleUnits[identity.role] },
          { type: "dns", value: identity.nodeId },
        ]),
        keyId,
      ],
    });
    return `${certificate.toString("pem").trim()}\n`;
  },
};

interface Signer {
  readonly pem: string;
  readonly signing: SigningKey;
  readonly issuer: x509.X509Certificate;
  readonly keyId: x509.Extension;
}
/**
 * Caches the most recently used root, because parsing it takes a third of the time to issue a
 * certificate.
 */
let lastSigner: Signer | null = null;

async function getSigner(root: {
  readonly certificatePem: string;
  readonly keyPem: string;
}): Promise<Signer> {
  const pem = root.certificatePem + root.keyPem;
  if (lastSigner?.pem === pem) return lastSigner;
  const issuer = new x509.X509Certificate(root.certificatePem);
  const signer = {
    pem,
    issuer,
    signing: await importSigningKey(root.keyPem),
    keyId: await authorityKeyId(issuer),
  };
  lastSigner = signer;
  return signer;
}

/**
 * Creates a node key and a certificate signing request for it. The manager fills in the subject.
 */
export async function createNodeKey(): Promise<NodeKey> {
  const keys = await crypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
  const request = await x509.Pkcs10CertificateRequestGenerator.create({
    name: "CN=joining-node",
    keys,
    signingAlgorithm: algorithm,
  });
  return {
    keyPem: await exportKey(keys.privateKey),
    csrPem: `${request.toString("pem").trim()}\n`,
  };
}

/**
 * Returns the identity in a certificate, or null if the subject is not a node identity. Does not
 * verify the certificate.
 */
export function parseIdentity(certificatePem: string): Identity | null {
  const subject = new Map(
    new X509Certificate(certificatePem).subject.split("\n").flatMap((line): [string, string][] => {
      const index = line.indexOf("=");
      return index < 0 ? [] : [[line.slice(0, index), line.slice(index + 1)]];
    }),
  );
  return identityFromSubject(subject.get("CN"), subject.get("OU"), subject.get("O"));
}

/**
 * Builds an identity from a certificate's subject fields. Returns null if the fields do not
 * describe a node.
 */
export function identityFromSubject(
  commonName: string | undefined,
  unit: string | undefined,
  organization: string | undefined,
): Identity | null {
  if (commonName === undefined || organization === undefined) return null;
  for (const role of ["manager", "worker"] as const) {
    if (unit === roleUnits[role]) return { nodeId: commonName, clusterId: organization, role };
  }
  return null;
}

/** Returns true for a well-formed, self-signed CA certificate. */
export function isRoot(certificatePem: string): boolean {
  return tryCheck(() => {
    const root = new X509Certificate(certificatePem);
    return root.ca && root.verify(root.publicKey);
  });
}

/**
 * Returns true if the key matches the certificate, and the certificate chains to the root, either
 * directly or through the intermediates that follow it in the PEM text. Validity dates are not
 * checked.
 */
export function isValidChain(rootPem: string, certificatePem: string, keyPem: string): boolean {
  return tryCheck(() => {
    const [leaf, ...intermediates] = parseCertificates(certificatePem);
    const root = new X509Certificate(rootPem);
    if (leaf === undefined || !leaf.checkPrivateKey(createPrivateKey(keyPem))) return false;
    let last = leaf;
    while (!last.verify(root.publicKey)) {
      const index = intermediates.findIndex((intermediate) => last.verify(intermediate.publicKey));
      const [next] = index < 0 ? [] : intermediates.splice(index, 1);
      if (next === undefined) return false;
      last = next;
    }
    return true;
  });
}

/** Returns the digests by which managers identify a node's certificate. */
export function computeCertificateDigests(
  caPem: string,
  certificatePem: string,
): CertificateDigests {
  const [leaf, ...intermediates] = parseCertificates(certificatePem);
  assert(leaf !== undefined, "a node has a certificate");
  const issuer = [new X509Certificate(caPem), ...intermediates].find((candidate) =>
    leaf.verify(candidate.publicKey),
  );
  return {
    trustRoot: rootDigest(caPem),
    issuerKey: issuer === undefined ? "" : keyDigest(issuer),
    key: keyDigest(leaf),
  };
}

function parseCertificates(text: string): X509Certificate[] {
  return splitCertificates(text).map((pem) => new X509Certificate(pem));
}

/**
 * Runs `check` and returns false if it throws. Node.js throws OpenSSL errors for unparsable input,
 * and they are not useful to users.
 */
function tryCheck(check: () => boolean): boolean {
  try {
    return check();
  } catch {
    return false;
  }
}

/** Returns the validity period of a certificate. */
export function parseValidity(certificatePem: string): {
  readonly from: InstantMs;
  readonly until: InstantMs;
} {
  const { validFrom, validTo } = new X509Certificate(certificatePem);
  return { from: Date.parse(validFrom) as InstantMs, until: Date.parse(validTo) as InstantMs };
}

function formatSubject(identity: Identity): string {
  return `CN=${identity.nodeId}, OU=${roleUnits[identity.role]}, O=${identity.clusterId}`;
}

async function exportKey(key: CryptoKey): Promise<string> {
  const der = Buffer.from(await crypto.subtle.exportKey("pkcs8", key));
  return createPrivateKey({ key: der, type: "pkcs8", format: "der" })
    .export({ type: "pkcs8", format: "pem" })
    .toString();
}
