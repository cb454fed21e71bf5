/** The swarm's own certificate authority for sites. */
import "reflect-metadata";
import { createPublicKey, KeyObject, X509Certificate } from "node:crypto";
import * as x509 from "@peculiar/x509";
import {
  authorityKeyId,
  importSigningKey,
  randomSerialNumber,
} from "../../../../io/cluster/authority-keys.ts";
import type { InstantMs } from "../../../../lib/clock.ts";
import type { AuthorityKeys } from "../../../../model/cluster.ts";
import type { Certificate } from "../../model/host.ts";
import { dayMs, hourMs, internalLifetimeMs } from "../limits.ts";
import { createKeyPem, exportKey, toCertificate } from "./pem.ts";

const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" } as const;
/** Clients install the root, so it must stay valid even if it was created with a wrong clock. */
const rootValidFrom = Date.UTC(2000, 0);
const rootValidUntilMin = Date.UTC(2049, 0);
const rootLifetimeMs = 20 * 365 * dayMs;
const commonNameLengthMax = 64;

export async function createAuthority(now: InstantMs): Promise<AuthorityKeys> {
  const keys = await crypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
  const serialNumber = randomSerialNumber();
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    serialNumber,
    // A client that trusts several swarms tells their roots apart by name.
    name: `CN=Shoal site CA ${serialNumber.slice(-8)}`,
    notBefore: new Date(rootValidFrom),
    notAfter: new Date(Math.max(rootValidUntilMin, now + rootLifetimeMs)),
    signingAlgorithm: algorithm,
    keys,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(
        x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign,
        true,
      ),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return {
    certificatePem: `${certificate.toString("pem").trim()}\n`,
    keyPem: exportKey(KeyObject.from(keys.privateKey)),
  };
}

async function loadSigner({ certificatePem, keyPem }: AuthorityKeys) {
  const root = new x509.X509Certificate(certificatePem);
  return { root, keyId: await authorityKeyId(root), ...(await importSigningKey(keyPem)) };
}

const signers = new WeakMap<AuthorityKeys, ReturnType<typeof loadSigner>>();

export async function signSite(
  authority: AuthorityKeys,
  name: string,
  now: InstantMs,
): Promise<Certificate> {
  const loading = signers.get(authority) ?? loadSigner(authority);
  signers.set(authority, loading);
  const signer = await loading;
  const keyPem = createKeyPem();
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: randomSerialNumber(),
    subject: name.length > commonNameLengthMax ? [{ O: ["Shoal"] }] : [{ CN: [name] }],
    issuer: signer.root.subjectName,
    notBefore: new Date(now - hourMs),
    notAfter: new Date(now + internalLifetimeMs),
    signingAlgorithm: signer.algorithm,
    publicKey: createPublicKey(keyPem).export({ type: "spki", format: "der" }),
    signingKey: signer.key,
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
      new x509.SubjectAlternativeNameExtension([{ type: "dns", value: name }]),
      signer.keyId,
    ],
  });
  const leaf = new X509Certificate(Buffer.from(certificate.rawData));
  return toCertificate(leaf, [], keyPem, { kind: "internal" });
}
