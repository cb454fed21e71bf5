/**
 * X.509 for the cluster: a P-256 root, certificates for nodes, and what a certificate says of its holder.
 * As swarmkit's: CN is the node id, OU the role, O the cluster id (swarmkit ca/certificates.go).
 */
import "reflect-metadata";
import { createPrivateKey, webcrypto, X509Certificate } from "node:crypto";
import * as x509 from "@peculiar/x509";
import { assert } from "../../lib/assert.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { CertificateAuthority, Identity, NodeKey } from "../../manager/ca/authority.ts";
import { backdateMs } from "../../manager/ca/renewal.ts";
import type { CertificateDigests, NodeRole } from "../../model/node.ts";
import {
  authorityKeyId,
  certificatesIn,
  crossSign,
  keyDigest,
  readRoot,
  rootDigest,
  type SigningKey,
  serial,
  signingKeyOf,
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
    const keys = await webcrypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
    const certificate = await x509.X509CertificateGenerator.createSelfSigned({
      serialNumber: serial(),
      name: "CN=swarm-ca",
      notBefore: new Date(now - backdateMs),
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
    Promise.reject(failure("invalid", "there is no manager yet to ask an external CA")),

  async sign(root, csrPem, identity, lifetimeMs, now) {
    let request: x509.Pkcs10CertificateRequest;
    try {
      request = new x509.Pkcs10CertificateRequest(csrPem);
      if (!(await request.verify())) throw new Error("its signature does not match its key");
    } catch (error) {
      throw failure(
        "invalid",
        `signing a certificate: the request is broken: ${String(error)}`,
        error,
      );
    }
    const { signing, issuer, keyId } = await signerOf(root);
    const certificate = await x509.X509CertificateGenerator.create({
      serialNumber: serial(),
      subject: subjectOf(identity),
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
/** The root that signed last: parsing it is a third of the work of each certificate. */
let lastSigner: Signer | null = null;

async function signerOf(root: {
  readonly certificatePem: string;
  readonly keyPem: string;
}): Promise<Signer> {
  const pem = root.certificatePem + root.keyPem;
  if (lastSigner?.pem === pem) return lastSigner;
  const issuer = new x509.X509Certificate(root.certificatePem);
  const signer = {
    pem,
    issuer,
    signing: await signingKeyOf(root.keyPem),
    keyId: await authorityKeyId(issuer),
  };
  lastSigner = signer;
  return signer;
}

/** A fresh node key and the request that asks a manager to certify it. The manager fills in the subject. */
export async function createNodeKey(): Promise<NodeKey> {
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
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

/** The identity in a certificate; null when it is not in our form. Does not check whether it can be trusted. */
export function identityOf(certificatePem: string): Identity | null {
  const subject = new Map(
    new X509Certificate(certificatePem).subject.split("\n").flatMap((line): [string, string][] => {
      const at = line.indexOf("=");
      return at < 0 ? [] : [[line.slice(0, at), line.slice(at + 1)]];
    }),
  );
  return identityFrom(subject.get("CN"), subject.get("OU"), subject.get("O"));
}

/** The identity in subject fields as TLS gives them. */
export function identityFrom(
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

/** True for a whole, self-signed certificate of an authority. */
export function isRoot(certificatePem: string): boolean {
  return holds(() => {
    const root = new X509Certificate(certificatePem);
    return root.ca && root.verify(root.publicKey);
  });
}

/**
 * True when the certificate is the root's, itself or over the bridges that follow it in its text, and the key is the
 * certificate's. Says nothing of dates.
 */
export function certifies(rootPem: string, certificatePem: string, keyPem: string): boolean {
  return holds(() => {
    const [leaf, ...bridges] = parsed(certificatePem);
    const root = new X509Certificate(rootPem);
    if (leaf === undefined || !leaf.checkPrivateKey(createPrivateKey(keyPem))) return false;
    let last = leaf;
    while (!last.verify(root.publicKey)) {
      const at = bridges.findIndex((bridge) => last.verify(bridge.publicKey));
      const [next] = at < 0 ? [] : bridges.splice(at, 1);
      if (next === undefined) return false;
      last = next;
    }
    return true;
  });
}

/** The certificate of a node in the digests by which managers know it. */
export function heldCertificate(caPem: string, certificatePem: string): CertificateDigests {
  const [leaf, ...bridges] = parsed(certificatePem);
  assert(leaf !== undefined, "a node has a certificate");
  const issuer = [new X509Certificate(caPem), ...bridges].find((one) => leaf.verify(one.publicKey));
  return {
    trustRoot: rootDigest(caPem),
    issuerKey: issuer === undefined ? "" : keyDigest(issuer),
    key: keyDigest(leaf),
  };
}

function parsed(text: string): X509Certificate[] {
  return certificatesIn(text).map((pem) => new X509Certificate(pem));
}

/** False, too, for what does not parse: Node then throws OpenSSL's words, which say nothing to a user. */
function holds(check: () => boolean): boolean {
  try {
    return check();
  } catch {
    return false;
  }
}

/** Since when and until when a certificate is good. */
export function validityOf(certificatePem: string): {
  readonly from: InstantMs;
  readonly until: InstantMs;
} {
  const { validFrom, validTo } = new X509Certificate(certificatePem);
  return { from: Date.parse(validFrom) as InstantMs, until: Date.parse(validTo) as InstantMs };
}

function subjectOf(identity: Identity): string {
  return `CN=${identity.nodeId}, OU=${roleUnits[identity.role]}, O=${identity.clusterId}`;
}

async function exportKey(key: webcrypto.CryptoKey): Promise<string> {
  const der = Buffer.from(await webcrypto.subtle.exportKey("pkcs8", key));
  return createPrivateKey({ key: der, type: "pkcs8", format: "der" })
    .export({ type: "pkcs8", format: "pem" })
    .toString();
}
