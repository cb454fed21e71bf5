import { X509Certificate } from "node:crypto";
import { expect, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import {
  certificateAuthority,
  createNodeKey,
  isRoot,
  isValidChain,
  parseIdentity,
  parseValidity,
  rootDigest,
} from "./certificates.ts";

const now = Date.parse("2026-11-21T00:00:00Z") as InstantMs;

test("sign issues a certificate under the root with the node ID, role and cluster ID", async () => {
  const root = await certificateAuthority.createRoot(now);
  const key = await createNodeKey();
  const identity = { nodeId: "n".repeat(25), clusterId: "c".repeat(25), role: "worker" } as const;
  const pem = await certificateAuthority.sign(root, key.csrPem, identity, 90 * 86_400_000, now);
  expect(parseIdentity(pem)).toEqual(identity);
  const leaf = new X509Certificate(pem);
  expect(leaf.verify(new X509Certificate(root.certificatePem).publicKey)).toBe(true);
  expect(leaf.ca).toBe(false);
  expect(parseValidity(pem)).toEqual({ from: now - 3_600_000, until: now + 90 * 86_400_000 });
  expect(root.digest).toBe(rootDigest(root.certificatePem));
  expect(root.digest).toMatch(/^[0-9a-z]{50}$/);
});

test("sign rejects a malformed request", async () => {
  const root = await certificateAuthority.createRoot(now);
  const identity = { nodeId: "n", clusterId: "c", role: "manager" } as const;
  await expect(certificateAuthority.sign(root, "rubbish", identity, 1, now)).rejects.toThrow(
    "the request is malformed",
  );
});

test("detects whether a key, a certificate and a root belong together", async () => {
  const [root, other] = [
    await certificateAuthority.createRoot(now),
    await certificateAuthority.createRoot(now),
  ];
  const [key, otherKey] = [await createNodeKey(), await createNodeKey()];
  const identity = { nodeId: "n", clusterId: "c", role: "worker" } as const;
  const pem = await certificateAuthority.sign(root, key.csrPem, identity, 86_400_000, now);
  expect(isRoot(root.certificatePem)).toBe(true);
  expect(isRoot(pem)).toBe(false);
  expect(isValidChain(root.certificatePem, pem, key.keyPem)).toBe(true);
  expect(isValidChain(root.certificatePem, pem, otherKey.keyPem)).toBe(false);
  expect(isValidChain(other.certificatePem, pem, key.keyPem)).toBe(false);
  expect(isValidChain(root.certificatePem, pem, "rubbish")).toBe(false);
  // A flipped bit anywhere between the PEM markers is detected.
  const body = pem.indexOf("\n") + 1;
  for (let at = body; at < pem.lastIndexOf("\n-----END"); at += 7) {
    const bytes = Buffer.from(pem);
    bytes[at] = (bytes[at] ?? 0) ^ 0x04;
    expect(isValidChain(root.certificatePem, bytes.toString(), key.keyPem)).toBe(false);
  }
  for (let at = 30; at < root.certificatePem.length - 30; at += 7) {
    const bytes = Buffer.from(root.certificatePem);
    bytes[at] = (bytes[at] ?? 0) ^ 0x04;
    expect(isRoot(bytes.toString())).toBe(false);
  }
});

test("a user's root is accepted only if it can sign for another year", async () => {
  const { createRoot, crossSign, readRoot, sign } = certificateAuthority;
  const [root, other] = [await createRoot(now), await createRoot(now)];
  const identity = { nodeId: "n", clusterId: "c", role: "manager" } as const;
  const leaf = await sign(root, (await createNodeKey()).csrPem, identity, 1e12, now);
  const { certificatePem: pem, keyPem } = root;
  const lastDay = (parseValidity(pem).until - 86_400_000) as InstantMs;
  expect(readRoot(pem, keyPem, now).digest).toBe(root.digest);
  expect(() => readRoot(pem, other.keyPem, now)).toThrow("does not match");
  expect(() => readRoot(pem, keyPem, lastDay)).toThrow("expires too soon");
  expect(() => readRoot(pem + other.certificatePem, "", now)).toThrow("multiple certificates");
  expect(() => readRoot(leaf, "", now)).toThrow("not a CA certificate");
  const intermediate = await crossSign(root, other);
  expect(() => readRoot(intermediate, "", now)).toThrow("must be self-signed");
});
