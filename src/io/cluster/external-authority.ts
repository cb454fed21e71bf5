/**
 * The client for external CAs that use the CFSSL protocol. An external CA holds the root's key and
 * signs certificates when a manager requests it.
 */
import "reflect-metadata";
import { X509Certificate } from "node:crypto";
import { type RequestOptions, request } from "node:https";
import * as x509 from "@peculiar/x509";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { CertificateAuthority, Identity, RootCa } from "../../wire/authority.ts";
import { importSigningKey, keyDigest, splitCertificates } from "./authority-keys.ts";
import { certificateAuthority, parseIdentity, roleUnits } from "./certificates.ts";
import type { TlsIdentity } from "./listener.ts";

/** The timeout for a request to one external CA. */
const requestTimeoutMs = 5_000;
const responseBytesMax = 256 * 1024;
/** The name of the CFSSL profile that issues CA certificates, the same as in Docker. */
const authorityProfile = "CA";

/**
 * Creates the managers' certificate authority. If a root has external CA URLs, signing requests are
 * sent to those URLs, with `identity` as the client certificate.
 */
export function createManagerAuthority(identity: () => TlsIdentity): CertificateAuthority {
  return {
    ...certificateAuthority,
    async sign(root, csrPem, subject, lifetimeMs, now) {
      if (root.urls === undefined || root.urls.length === 0) {
        return await certificateAuthority.sign(root, csrPem, subject, lifetimeMs, now);
      }
      const organizationalUnit = roleUnits[subject.role];
      const pem = await requestCertificate(root, identity(), {
        certificate_request: csrPem,
        hosts: [
          organizationalUnit,
          subject.nodeId,
          ...(subject.role === "manager" ? ["swarm-ca"] : []),
        ],
        subject: { CN: subject.nodeId, names: [{ OU: organizationalUnit, O: subject.clusterId }] },
      });
      requireSubject(pem, subject);
      return pem;
    },
    async crossSign(root, next) {
      if (root.urls === undefined || root.urls.length === 0) {
        return await certificateAuthority.crossSign(root, next);
      }
      const crossSigned = await requestCertificate(root, identity(), {
        certificate_request: await createRootCsr(next),
        subject: {
          CN: new x509.X509Certificate(next.certificatePem).subjectName.getField("CN")[0],
        },
        profile: authorityProfile,
      });
      const issued = new X509Certificate(crossSigned);
      if (!issued.ca || keyDigest(issued) !== next.keyDigest) {
        throw failure(
          "invalid",
          `the external CA did not certify the new root as an authority; its profile "${authorityProfile}" must allow that`,
        );
      }
      return crossSigned;
    },
    async verifyExternalCa(root) {
      const problems: string[] = [];
      for (const url of root.urls ?? []) {
        try {
          await send(url, root, identity(), { method: "GET" }, null);
          return;
        } catch (error) {
          problems.push(errorMessage(error));
        }
      }
      throw failure("invalid", problems.join("; ") || "no URL is configured for it");
    },
  };
}

/**
 * Requests a certificate from each external CA in turn, and returns the first one that is signed by
 * `root`.
 */
async function requestCertificate(
  root: RootCa & { readonly urls?: readonly string[] },
  identity: TlsIdentity,
  body: object,
): Promise<string> {
  const problems: string[] = [];
  for (const url of root.urls ?? []) {
    try {
      const { status, text } = await send(url, root, identity, { method: "POST" }, body);
      const pem = parseSignResponse(text, status);
      if (!new X509Certificate(pem).verify(new X509Certificate(root.certificatePem).publicKey)) {
        throw new Error("the returned certificate was not issued by the expected root");
      }
      return pem;
    } catch (error) {
      problems.push(`${url}: ${errorMessage(error)}`);
    }
  }
  throw failure("unavailable", `no external CA signed a certificate: ${problems.join("; ")}`);
}

/**
 * Extracts the certificate from a CFSSL response, which has the form `{success, result:
 * {certificate}, errors: [{code, message}]}`.
 */
function parseSignResponse(text: string, status: number): string {
  let response: {
    readonly success?: unknown;
    readonly result?: { readonly certificate?: unknown } | null;
    readonly errors?: readonly { readonly message?: unknown }[];
  } | null;
  try {
    response = JSON.parse(text);
  } catch {
    throw new Error(`status ${status}, and the response is not valid JSON: ${text.slice(0, 100)}`);
  }
  const certificate = response?.result?.certificate;
  if (response?.success === true && typeof certificate === "string") {
    const [pem] = splitCertificates(`${certificate}\n`);
    if (pem !== undefined) return `${pem.trim()}\n`;
  }
  const errors = (response?.errors ?? []).map(({ message }) => String(message)).join(", ");
  throw new Error(`status ${status}: ${errors || "it sent no certificate"}`);
}

function requireSubject(pem: string, expected: Identity): void {
  const issued = parseIdentity(pem);
  const isSame =
    issued?.nodeId === expected.nodeId &&
    issued.clusterId === expected.clusterId &&
    issued.role === expected.role;
  if (isSame) return;
  throw failure(
    "unavailable",
    `the external CA changed the subject of the certificate for node ${expected.nodeId}; it must keep CN, OU and O`,
  );
}

/**
 * Creates a certificate signing request for the root's own key, so that another CA can cross-sign
 * it.
 */
async function createRootCsr(root: RootCa): Promise<string> {
  const certificate = new x509.X509Certificate(root.certificatePem);
  const { key, algorithm } = await importSigningKey(root.keyPem);
  const publicKey = await certificate.publicKey.export(
    { ...algorithm, ...(key.algorithm as object) },
    ["verify"],
  );
  const csr = await x509.Pkcs10CertificateRequestGenerator.create({
    name: certificate.subjectName,
    keys: { publicKey, privateKey: key },
    signingAlgorithm: algorithm,
    extensions: [new x509.BasicConstraintsExtension(true, undefined, true)],
  });
  return `${csr.toString("pem").trim()}\n`;
}

/**
 * Sends a request to an external CA. As in Docker, its server certificate must be issued by the
 * root that it signs for.
 */
async function send(
  url: string,
  root: Pick<RootCa, "certificatePem">,
  identity: TlsIdentity,
  options: RequestOptions,
  body: object | null,
): Promise<{ readonly status: number; readonly text: string }> {
  if (!URL.canParse(url) || new URL(url).protocol !== "https:") {
    throw new Error(`"${url}" is not an https URL`);
  }
  const response = await new Promise<import("node:http").IncomingMessage>((resolve, reject) => {
    const outgoing = request(
      url,
      {
        ...options,
        agent: false,
        ca: root.certificatePem,
        cert: identity.certificatePem,
        key: identity.keyPem,
        headers: { "Content-Type": "application/json" },
        signal: AbortSignal.timeout(requestTimeoutMs),
      },
      resolve,
    );
    outgoing.once("error", reject);
    outgoing.end(body === null ? undefined : JSON.stringify(body));
  });
  let text = "";
  for await (const chunk of response) {
    text += String(chunk);
    if (text.length > responseBytesMax) throw new Error("the response is too long");
  }
  return { status: response.statusCode ?? 0, text };
}
