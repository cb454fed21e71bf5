/** The values that ACME derives from keys and certificates. */
import "reflect-metadata";
import { createHash, createHmac, createPublicKey } from "node:crypto";
import * as x509 from "@peculiar/x509";
import { importSigningKey } from "../../../../io/cluster/authority-keys.ts";
import type { AccountBinding } from "../../model/settings.ts";

const sha256 = (text: string) => createHash("sha256").update(text).digest("base64url");

/** Returns the JWK thumbprint (RFC 7638) of an elliptic curve key. */
export function getThumbprint(keyPem: string): string {
  const { crv, kty, x, y } = createPublicKey(keyPem).export({ format: "jwk" });
  return sha256(JSON.stringify({ crv, kty, x, y }));
}

/** Returns the field `externalAccountBinding` of a request to `url` that registers the key. */
export function signBinding(
  { keyId, hmacKey }: AccountBinding,
  keyPem: string,
  url: string,
): object {
  const encode = (value: object) => Buffer.from(JSON.stringify(value)).toString("base64url");
  const header = encode({ alg: "HS256", kid: keyId, url });
  const payload = encode(createPublicKey(keyPem).export({ format: "jwk" }));
  const hmac = createHmac("sha256", Buffer.from(hmacKey, "base64url"));
  const signature = hmac.update(`${header}.${payload}`).digest("base64url");
  return { protected: header, payload, signature };
}

export function getRecordValue(token: string, thumbprint: string): string {
  return sha256(`${token}.${thumbprint}`);
}

/** Returns a certificate signing request for a P-256 key, in base64url. */
export async function createRequest(name: string, keyPem: string): Promise<string> {
  const { key: privateKey, algorithm } = await importSigningKey(keyPem);
  const spki = createPublicKey(keyPem).export({ type: "spki", format: "der" });
  const publicKey = await crypto.subtle.importKey("spki", spki, algorithm, true, ["verify"]);
  const request = await x509.Pkcs10CertificateRequestGenerator.create({
    keys: { privateKey, publicKey },
    signingAlgorithm: algorithm,
    extensions: [new x509.SubjectAlternativeNameExtension([{ type: "dns", value: name }], true)],
  });
  return Buffer.from(request.rawData).toString("base64url");
}

/** Returns the certificate's identifier for ARI (RFC 9773), or null if it cannot have one. */
export function getRenewalId(chainPem: string): string | null {
  const leaf = new x509.X509Certificate(chainPem);
  const keyId = leaf.getExtension(x509.AuthorityKeyIdentifierExtension)?.keyId;
  if (keyId === undefined) return null;
  // The serial number is a DER integer, which has a leading zero if its first bit is set.
  const serial = leaf.serialNumber.replace(/^(?=[89a-f])/i, "00");
  return [keyId, serial].map((hex) => Buffer.from(hex, "hex").toString("base64url")).join(".");
}
