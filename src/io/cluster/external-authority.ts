/** Authorities outside the swarm that speak cfssl's protocol: they sign what the managers ask them to, and keep the root's key. */
import { X509Certificate } from "node:crypto";
import { type RequestOptions, request } from "node:https";
import * as x509 from "@peculiar/x509";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { CertificateAuthority, Identity, RootCa } from "../../manager/ca/authority.ts";
import { certificatesIn, keyDigest, signingKeyOf } from "./authority-keys.ts";
import { certificateAuthority, identityOf, roleUnits } from "./certificates.ts";
import type { TlsIdentity } from "./listener.ts";

/** How long one authority may take to answer, in ms. */
const answerMs = 5_000;
const answerBytesMax = 256 * 1024;
/** Name of cfssl's profile that makes certificates of authorities, as docker asks for it. */
const authorityProfile = "CA";

/** The managers' authority: a root with URLs is signed for at those, with `identity` as the client. */
export function authorityWith(identity: () => TlsIdentity): CertificateAuthority {
  return {
    ...certificateAuthority,
    async sign(root, csrPem, subject, lifetimeMs, now) {
      if (root.urls === undefined || root.urls.length === 0) {
        return await certificateAuthority.sign(root, csrPem, subject, lifetimeMs, now);
      }
      const unit = roleUnits[subject.role];
      const pem = await askAny(root, identity(), {
        certificate_request: csrPem,
        hosts: [unit, subject.nodeId, ...(subject.role === "manager" ? ["swarm-ca"] : [])],
        subject: { CN: subject.nodeId, names: [{ OU: unit, O: subject.clusterId }] },
      });
      refuseOther(pem, subject);
      return pem;
    },
    async crossSign(root, next) {
      if (root.urls === undefined || root.urls.length === 0) {
        return await certificateAuthority.crossSign(root, next);
      }
      const bridge = await askAny(root, identity(), {
        certificate_request: await requestOf(next),
        subject: {
          CN: new x509.X509Certificate(next.certificatePem).subjectName.getField("CN")[0],
        },
        profile: authorityProfile,
      });
      const given = new X509Certificate(bridge);
      if (!given.ca || keyDigest(given) !== next.keyDigest) {
        throw failure(
          "invalid",
          `the external CA did not certify the new root as an authority; its profile "${authorityProfile}" must allow that`,
        );
      }
      return bridge;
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
      throw failure("invalid", problems.join("; ") || "none is given for it");
    },
  };
}

/** The certificate that the first authority to answer makes; it must be of `root`. */
async function askAny(
  root: RootCa & { readonly urls?: readonly string[] },
  identity: TlsIdentity,
  body: object,
): Promise<string> {
  const problems: string[] = [];
  for (const url of root.urls ?? []) {
    try {
      const { status, text } = await send(url, root, identity, { method: "POST" }, body);
      const pem = certificateIn(text, status);
      if (!new X509Certificate(pem).verify(new X509Certificate(root.certificatePem).publicKey)) {
        throw new Error("what it signed is not of the root certificate that it is to sign for");
      }
      return pem;
    } catch (error) {
      problems.push(`${url}: ${errorMessage(error)}`);
    }
  }
  throw failure("unavailable", `no external CA signed a certificate: ${problems.join("; ")}`);
}

/** cfssl answers {success, result: {certificate}, errors: [{code, message}]}. */
function certificateIn(text: string, status: number): string {
  let answer: {
    readonly success?: unknown;
    readonly result?: { readonly certificate?: unknown } | null;
    readonly errors?: readonly { readonly message?: unknown }[];
  } | null;
  try {
    answer = JSON.parse(text);
  } catch {
    throw new Error(`status ${status}, and the answer is no JSON: ${text.slice(0, 100)}`);
  }
  const certificate = answer?.result?.certificate;
  if (answer?.success === true && typeof certificate === "string") {
    const [pem] = certificatesIn(`${certificate}\n`);
    if (pem !== undefined) return `${pem.trim()}\n`;
  }
  const errors = (answer?.errors ?? []).map(({ message }) => String(message)).join(", ");
  throw new Error(`status ${status}: ${errors || "it sent no certificate"}`);
}

function refuseOther(pem: string, wanted: Identity): void {
  const given = identityOf(pem);
  const isSame =
    given?.nodeId === wanted.nodeId &&
    given.clusterId === wanted.clusterId &&
    given.role === wanted.role;
  if (isSame) return;
  throw failure(
    "unavailable",
    `the external CA changed the subject of the certificate for node ${wanted.nodeId}; it must keep CN, OU and O`,
  );
}

/** The request that has the root's own key certified by another authority. */
async function requestOf(root: RootCa): Promise<string> {
  const certificate = new x509.X509Certificate(root.certificatePem);
  const { key, algorithm } = await signingKeyOf(root.keyPem);
  const publicKey = await certificate.publicKey.export(
    { ...algorithm, ...(key.algorithm as object) },
    ["verify"],
  );
  const made = await x509.Pkcs10CertificateRequestGenerator.create({
    name: certificate.subjectName,
    keys: { publicKey, privateKey: key },
    signingAlgorithm: algorithm,
    extensions: [new x509.BasicConstraintsExtension(true, undefined, true)],
  });
  return `${made.toString("pem").trim()}\n`;
}

/** Its server must have a certificate of the root that it signs for, as docker wants it. */
async function send(
  url: string,
  root: Pick<RootCa, "certificatePem">,
  identity: TlsIdentity,
  options: RequestOptions,
  body: object | null,
): Promise<{ readonly status: number; readonly text: string }> {
  if (!URL.canParse(url) || new URL(url).protocol !== "https:") {
    throw new Error(`"${url}" is no https URL`);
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
        signal: AbortSignal.timeout(answerMs),
      },
      resolve,
    );
    outgoing.once("error", reject);
    outgoing.end(body === null ? undefined : JSON.stringify(body));
  });
  let text = "";
  for await (const chunk of response) {
    text += String(chunk);
    if (text.length > answerBytesMax) throw new Error("its answer is too long");
  }
  return { status: response.statusCode ?? 0, text };
}
