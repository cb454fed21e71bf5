/** Implements X.509 for users: their certificate authority, client certificates and server certificates. */
import "reflect-metadata";
import { createHash, createPublicKey, KeyObject } from "node:crypto";
import { isIP } from "node:net";
import type { TLSSocket } from "node:tls";
import * as x509 from "@peculiar/x509";
import type { UserCredential } from "../../../../backend/requests.ts";
import {
  authorityKeyId,
  importSigningKey,
  randomSerialNumber,
} from "../../../../io/cluster/authority-keys.ts";
import type { InstantMs } from "../../../../lib/clock.ts";
import { errorMessage, failure } from "../../../../lib/errors.ts";
import type { AuthorityKeys } from "../../../../model/cluster.ts";
import { backdateMs } from "../../../../wire/authority.ts";
import type { UserCertificate } from "../../model/user.ts";

const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" } as const;
const authorityLifetimeMs = 20 * 365 * 24 * 3600 * 1000;
const rsaBitsMin = 2048;

export async function createUserAuthority(now: InstantMs, generation = 0): Promise<AuthorityKeys> {
  const keys = await generateKeys();
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    serialNumber: randomSerialNumber(),
    // During a rotation, clients trust two authorities and must be able to tell them apart.
    name: generation === 0 ? "CN=shoal-user-ca" : `CN=shoal-user-ca-${generation}`,
    notBefore: new Date(now - backdateMs),
    notAfter: new Date(now + authorityLifetimeMs),
    signingAlgorithm: algorithm,
    keys,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return { certificatePem: toPem(certificate), keyPem: exportKey(keys), generation };
}

/** Issues a client certificate. Only the public key of `csrPem` is used, never its subject. */
export async function issueClientCertificate(
  authority: AuthorityKeys,
  userName: string,
  csrPem: string | null,
  now: InstantMs,
  lifetimeMs: number,
): Promise<UserCertificate & { certificatePem: string; keyPem: string | null }> {
  const keys = await generateKeys();
  // X.509 stores whole seconds.
  const expiresAt = (Math.ceil((now + lifetimeMs) / 1000) * 1000) as InstantMs;
  const certificate = await sign(authority, {
    commonName: userName,
    publicKey: csrPem === null ? keys.publicKey : await readPublicKey(csrPem),
    notBefore: new Date(now - backdateMs),
    notAfter: new Date(expiresAt),
    extensions: [new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.clientAuth])],
  });
  return {
    serial: certificate.serialNumber.toLowerCase(),
    fingerprint: sha256(Buffer.from(certificate.rawData)),
    expiresAt,
    generation: authority.generation ?? 0,
    certificatePem: toPem(certificate),
    keyPem: csrPem === null ? exportKey(keys) : null,
  };
}

/** Returns the SHA-256 of the request's public key. Throws ShoalError("invalid") unless that key has signed it. */
export async function readKeyId(csrPem: string): Promise<string> {
  return sha256(Buffer.from((await readPublicKey(csrPem)).rawData));
}

/** Creates a key, and a request for a certificate that proves its possession. */
export async function createSigningRequest(): Promise<{ keyPem: string; csrPem: string }> {
  const keys = await generateKeys();
  const request = await x509.Pkcs10CertificateRequestGenerator.create({
    name: "CN=shoal login",
    keys,
    signingAlgorithm: algorithm,
  });
  return { keyPem: exportKey(keys), csrPem: request.toString("pem") };
}

/** Issues a manager's server certificate. Its key exists only in memory, until the daemon stops. */
export async function issueServerCertificate(
  authority: AuthorityKeys,
  hosts: readonly string[],
): Promise<{ readonly cert: string; readonly key: string }> {
  const keys = await generateKeys();
  const { notBefore, notAfter } = new x509.X509Certificate(authority.certificatePem);
  const certificate = await sign(authority, {
    commonName: "shoal manager",
    publicKey: keys.publicKey,
    notBefore,
    notAfter,
    extensions: [
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
      new x509.SubjectAlternativeNameExtension(
        [...new Set(hosts)].map((value) => ({
          type: isIP(value) === 0 ? ("dns" as const) : ("ip" as const),
          value,
        })),
      ),
    ],
  });
  return { cert: toPem(certificate), key: exportKey(keys) };
}

/**
 * Returns the credential of a TLS client. The handshake has proven that the client holds the
 * certificate's key. `authorityKeys` are the public keys of the trusted authorities for users.
 */
export function readClientCredential(
  socket: TLSSocket,
  authorityKeys: readonly KeyObject[],
): UserCredential {
  const certificate = socket.getPeerX509Certificate();
  if (certificate === undefined) {
    const reason = "the client sent no certificate of this swarm's authority for users";
    return { kind: "untrusted", reason };
  }
  if (!authorityKeys.some((key) => certificate.verify(key))) {
    const reason = /^OU=swarm-(manager|worker)$/m.test(certificate.subject ?? "")
      ? "the certificate belongs to a node, and this listener requires a user's certificate"
      : "the certificate was not issued by this swarm's authority for users";
    return { kind: "untrusted", reason };
  }
  return {
    kind: "certificate",
    fingerprint: sha256(certificate.raw),
    userName: certificate.subject.replace(/^CN=/, ""),
    serial: certificate.serialNumber.toLowerCase(),
    expiresAt: Date.parse(certificate.validTo) as InstantMs,
  };
}

async function sign(
  authority: AuthorityKeys,
  fields: {
    readonly commonName: string;
    readonly publicKey: CryptoKey | x509.PublicKey;
    readonly notBefore: Date;
    readonly notAfter: Date;
    readonly extensions: readonly x509.Extension[];
  },
): Promise<x509.X509Certificate> {
  const issuer = new x509.X509Certificate(authority.certificatePem);
  const signing = await importSigningKey(authority.keyPem);
  return await x509.X509CertificateGenerator.create({
    serialNumber: randomSerialNumber(),
    subject: [{ CN: [fields.commonName] }],
    issuer: issuer.subjectName,
    notBefore: fields.notBefore,
    notAfter: fields.notAfter,
    signingAlgorithm: signing.algorithm,
    publicKey: fields.publicKey,
    signingKey: signing.key,
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      ...fields.extensions,
      await authorityKeyId(issuer),
    ],
  });
}

async function readPublicKey(csrPem: string): Promise<x509.PublicKey> {
  try {
    const request = new x509.Pkcs10CertificateRequest(csrPem);
    if (!(await request.verify())) throw new Error("its signature does not match its key");
    const der = Buffer.from(request.publicKey.rawData);
    const key = createPublicKey({ key: der, format: "der", type: "spki" });
    if ((key.asymmetricKeyDetails?.modulusLength ?? rsaBitsMin) < rsaBitsMin) {
      throw new Error(`an RSA key must have at least ${rsaBitsMin} bits`);
    }
    return request.publicKey;
  } catch (error) {
    throw failure("invalid", `invalid certificate signing request: ${errorMessage(error)}`, error);
  }
}

function generateKeys(): Promise<CryptoKeyPair> {
  return crypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
}

function exportKey({ privateKey }: CryptoKeyPair): string {
  return KeyObject.from(privateKey).export({ type: "pkcs8", format: "pem" }).toString();
}

function toPem(certificate: x509.X509Certificate): string {
  return `${certificate.toString("pem").trim()}\n`;
}

function sha256(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}
