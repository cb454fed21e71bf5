import { X509Certificate } from "node:crypto";
import type { TLSSocket } from "node:tls";
import { expect, test } from "vitest";
import { instant } from "../../../../model/testing/rows.ts";
import { authenticate } from "../../control/authenticate.ts";
import { createSwarmView } from "../../control/testing/forbidden-specs.ts";
import {
  createSigningRequest,
  createUserAuthority,
  issueClientCertificate,
  readClientCredential,
} from "./user-certificates.ts";

const now = instant(Date.UTC(2026, 0, 1));
const [own, foreign] = [await createUserAuthority(now), await createUserAuthority(now)];
const ownKey = new X509Certificate(own.certificatePem).publicKey;

test.for([
  ["no certificate", null, 0, "the client sent no certificate"],
  ["a certificate of another swarm", foreign, 0, "was not issued by this swarm's authority"],
  ["a certificate that no user has", own, 0, "of user ana has been revoked"],
  ["an expired certificate that was removed", own, 60_000, "of user ana expired at"],
] as const)("a client with %s is refused", async ([, authority, elapsedMs, message]) => {
  const issued = authority && (await issueClientCertificate(authority, "ana", null, now, 60_000));
  const certificate = issued ? new X509Certificate(issued.certificatePem) : undefined;
  const socket = { getPeerX509Certificate: () => certificate } as TLSSocket;
  const credential = readClientCredential(socket, [ownKey]);
  expect(() => authenticate(createSwarmView(), credential, instant(now + elapsedMs))).toThrow(
    message,
  );
});

test("a signing request must be signed by its own key", async () => {
  const { csrPem } = await createSigningRequest();
  const der = Buffer.from(csrPem.replace(/-----.*-----/g, ""), "base64");
  der.writeUInt8(der.readUInt8(der.length - 1) ^ 1, der.length - 1);
  const altered = csrPem.replace(/(?<=-----\n)[^-]+/, `${der.toString("base64")}\n`);
  const issue = (pem: string) => issueClientCertificate(own, "ana", pem, now, 60_000);
  expect(await issue(csrPem)).toMatchObject({ keyPem: null });
  await expect(issue(altered)).rejects.toThrow("its signature does not match its key");
});
