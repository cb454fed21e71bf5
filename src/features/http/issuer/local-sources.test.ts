import { X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test, vi } from "vitest";
import { testService } from "../../../manager/testing/rows.ts";
import type { Secret } from "../../../model/secret.ts";
import { instant } from "../../../model/testing/rows.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import { findSecret, getHttpState } from "../control/lookup.ts";
import { aCertificate, routedSpec } from "../control/testing/route-fixture.ts";
import type { Certificate } from "../model/host.ts";
import { readBundle, readSecretBundle } from "./adapters/certificate-bundle.ts";
import { judgeSecret, type SecretContent } from "./decisions/secret.ts";
import { dayMs } from "./limits.ts";
import { IssuerFixture } from "./testing/issuer-fixture.ts";
import { createPem, openssl } from "./testing/openssl.ts";

const folder = mkdtempSync(join(tmpdir(), "shoal-issuer-"));
afterAll(() => rmSync(folder, { recursive: true }));
const split = (pem: string) => pem.split(/(?=-----BEGIN)/) as [string, string];

function withDamagedDate(pem: string): string {
  const der = new X509Certificate(pem).raw.toString("latin1").replace(/\d{12}Z/, "999999999999Z");
  return `-----BEGIN CERTIFICATE-----\n${btoa(der)}\n-----END CERTIFICATE-----\n`;
}

describe("the swarm's own CA", () => {
  test.each(["shop.test", "*.shop.test", `${"a".repeat(63)}.shop.test`])(
    "signs a certificate for %s that OpenSSL accepts",
    async (name) => {
      const fixture = new IssuerFixture().start();
      fixture.addHost(name, { kind: "internal" });
      writeFileSync(join(folder, "leaf.pem"), (await fixture.certificate(name)).chainPem);
      const { authority, account } = getHttpState(fixture.store.view());
      writeFileSync(join(folder, "root.pem"), authority?.certificatePem ?? "");
      const checks = `-x509_strict -purpose sslserver -verify_hostname ${name.replace("*", "x")}`;
      expect(openssl(`verify ${checks} -CAfile root.pem leaf.pem`, folder)).toContain("OK");
      expect(account).toBeNull();
    },
  );

  test("takes over a private name from an ACME server when that is due, or the label says so", async () => {
    const fixture = new IssuerFixture();
    const now = fixture.clock.now();
    const certificate = {
      ...aCertificate({ kind: "acme", directory: "https://ca.corp/" }, now + 90 * dayMs),
      notBefore: now,
    };
    for (const name of ["due.test", "label.test"]) {
      fixture.addHost(name, { kind: "internal" });
      fixture.update(name, { certificate });
    }
    const spec = routedSpec("web", "label.test:80", { "shoal.http.tls": "internal" });
    fixture.start().addHost("new.test", { kind: "internal" });
    await fixture.certificate("new.test");
    fixture.proposer.commit([insertRow("services", testService("web", spec))]);
    await fixture.certificate("label.test", certificate);
    expect(fixture.host("due.test").certificate).toEqual(certificate);
    fixture.clock.skip(60 * dayMs);
    await fixture.certificate("due.test", certificate);
  });

  test("renews at two thirds, on request, and after the clock was set back", async () => {
    const fixture = new IssuerFixture().start();
    fixture.addHost("a.test", { kind: "internal" });
    const first = await fixture.certificate("a.test");
    fixture.clock.skip(60 * dayMs);
    const second = await fixture.certificate("a.test", first);
    fixture.update("a.test", { renewalRequestedAt: fixture.clock.now() });
    const third = await fixture.certificate("a.test", second);
    expect(third.keyPem).not.toBe(second.keyPem);
    expect(fixture.host("a.test").renewalRequestedAt).toBeNull();
    fixture.clock.jumpedMs = -60 * dayMs;
    fixture.clock.skip(61_000);
    expect((await fixture.certificate("a.test", third)).notBefore).toBeLessThan(Date.now());
  });

  test.each([100 * dayMs, dayMs / 12, -100 * dayMs])(
    "signs nothing while the leader's clock is off by %d ms, and says so to each request",
    async (offsetMs) => {
      const fixture = new IssuerFixture().start();
      fixture.addHost("a.test", { kind: "internal" });
      const first = await fixture.certificate("a.test");
      fixture.clock.jumpedMs = offsetMs;
      fixture.clockDoubt = { kind: "offset", offsetMs };
      fixture.clock.skip(61_000);
      for (const failureCount of [1, 2]) {
        fixture.clock.skip(1);
        fixture.update("a.test", { renewalRequestedAt: fixture.clock.now() });
        await vi.waitUntil(() => fixture.host("a.test").issuance?.failureCount === failureCount);
      }
      fixture.addHost("b.test", { kind: "internal" });
      await vi.waitUntil(() => fixture.host("b.test").issuance);
      expect(fixture.host("a.test").certificate).toEqual(first);
      expect(fixture.host("b.test")).toMatchObject({
        certificate: null,
        issuance: { reason: expect.stringMatching(/^the leader's clock is .* the other nodes/) },
      });

      fixture.clock.jumpedMs = 0;
      fixture.clockDoubt = null;
      fixture.clock.skip(1_000);
      expect((await fixture.certificate("a.test", first)).notBefore).toBeLessThan(Date.now());
      await fixture.certificate("b.test");
      expect(fixture.host("a.test").issuance).toBeNull();
    },
  );

  test("signs many hosts with one root and shared log entries", async () => {
    const fixture = new IssuerFixture();
    const names = Array.from({ length: 100 }, (_, index) => `s${index}.test`);
    for (const name of names) fixture.addHost(name, { kind: "internal" });
    const { propose } = fixture.proposer;
    const slowDisk = () => new Promise((resolve) => setTimeout(resolve, 100));
    fixture.proposer.propose = (groups) => slowDisk().then(() => propose(groups));
    fixture.start();
    const issuers = new Set<string>();
    for (const name of names) issuers.add((await fixture.certificate(name)).issuer);
    expect(issuers.size).toBe(1);
    expect(fixture.proposer.entries.length - names.length).toBeLessThan(names.length * 0.8);
  });
});

describe("a secret", () => {
  const read = (text: string) => readBundle(text, { kind: "internal" });
  const root = createPem("root.test");
  writeFileSync(join(folder, "ca.pem"), root);
  const middle = createPem("middle.test", "-CA ca.pem", folder);
  writeFileSync(join(folder, "middle.pem"), middle);
  const signed = (flags = "") => createPem("a.test", `-CA middle.pem${flags}`, folder);
  const [key, leaf] = split(signed());

  test("may have any order, CRLF, a byte order mark and an RSA key in the old format", () => {
    const [rsaKey, rsaLeaf] = split(signed(" -newkey rsa:2048"));
    writeFileSync(join(folder, "rsa.pem"), rsaKey);
    const oldKey = openssl("rsa -traditional -in rsa.pem", folder);
    const text = `\uFEFF${split(root)[1]}${split(middle)[1]}comment\n${oldKey}${rsaLeaf}`;
    expect(read(text.replaceAll("\n", "\r\n"))).toMatchObject({
      names: ["a.test"],
      certificate: { keyPem: rsaKey, chainPem: rsaLeaf + split(middle)[1], issuer: "middle.test" },
    });
  });

  writeFileSync(join(folder, "key.pem"), key);
  const signedBy = (keyType: string, flags = "") => {
    const issuer = createPem("other.test", `-CA ca.pem -newkey ${keyType}`, folder);
    writeFileSync(join(folder, "other.pem"), issuer);
    return createPem("a.test", `-CA other.pem${flags}`, folder) + split(issuer)[1];
  };
  test.each([
    ["rsa:2048", ""],
    ["rsa:2048", " -sigopt rsa_padding_mode:pss"],
    ["ed25519", ""],
  ])("may be signed by a key of the type %s%s", (keyType, flags) => {
    expect(read(signedBy(keyType, flags))).toMatchObject({ names: ["a.test"] });
  });

  const toPkcs7 = () => openssl("crl2pkcs7 -nocrl -certfile middle.pem", folder);
  test("may have a trusted certificate, parameters, and what the advice makes of PKCS#7", () => {
    writeFileSync(join(folder, "chain.p7b"), toPkcs7());
    for (const intermediate of [
      openssl("x509 -in middle.pem -addtrust serverAuth", folder),
      openssl("pkcs7 -print_certs -in chain.p7b", folder),
    ]) {
      const text = openssl("ecparam -name prime256v1") + key + leaf + intermediate;
      expect(read(text)).toMatchObject({ certificate: { chainPem: leaf + split(middle)[1] } });
    }
  });

  /** The root of `root.test` counts as public if `isPublic`. */
  const readSecret = (content: string | Buffer, isPublic = false, name = "tls") => {
    const spec = {
      name,
      labels: {},
      data: Buffer.from(content).toString("base64"),
      templating: null,
    };
    const roots = isPublic ? [new X509Certificate(root)] : [];
    return { secretName: name, bundle: readSecretBundle({ id: "s", spec } as Secret, roots) };
  };
  const full = key + leaf + split(middle)[1];

  test("may be in UTF-16", () => {
    const bytes = Buffer.from(`\uFEFF${full}`, "utf16le");
    for (const content of [bytes, Buffer.from(bytes).swap16()]) {
      expect(readSecret(content)).toEqual(readSecret(full));
    }
  });

  const selfSigned = createPem("a.test");
  const impostor = split(createPem("middle.test", "-CA ca.pem", folder))[1];
  test.for<[string, string, string, boolean, string, string | null]>([
    ["a shorter chain", full, key + leaf, false, "tls", 'unknown issuer "middle.test"'],
    ["a wrong intermediate", full, key + leaf + impostor, true, "tls", "unknown issuer"],
    ["another secret's incomplete chain", full, key + leaf, true, "new", "unknown issuer"],
    ["a self-signed certificate", full, selfSigned, true, "tls", "a secret with another name"],
    ["another secret's self-signed certificate", full, selfSigned, true, "new", null],
    ["a private CA's certificate after a self-signed one", selfSigned, full, false, "tls", null],
    ["a complete chain", key + leaf, full, true, "tls", null],
  ])("with %s", ([, before, next, isPublic, name, refusal]) => {
    const judge = (certificate: Certificate | null, content: SecretContent, at = Date.now()) =>
      judgeSecret({ name: "a.test", certificate }, [], content, instant(at));
    const { certificate } = judge(null, readSecret(before, isPublic)).changes;
    const { changes, until } = judge(certificate, readSecret(next, isPublic, name));
    expect(changes.issuance?.reason ?? null).toEqual(refusal && expect.stringContaining(refusal));
    expect(changes.certificate === certificate).toBe(refusal !== null);
    expect(until === certificate?.notAfter).toBe(refusal !== null);
  });

  test("does not replace a working certificate if it is early or its intermediate has expired", () => {
    const now = instant(Date.now());
    const { bundle } = readSecret(full);
    if (typeof bundle === "string") throw new Error(bundle);
    // Private CAs repeat serial numbers.
    const certificate = { ...bundle.certificate, chainPem: "CURRENT" };
    const judge = (changes: object) =>
      judgeSecret(
        { name: "a.test", certificate },
        [],
        { secretName: "tls", bundle: { ...bundle, ...changes } },
        now,
      ).changes;
    const early = { ...bundle.certificate, notBefore: now + dayMs };
    expect([judge({ certificate: early }), judge({ issuerNotAfter: now - 1 })]).toMatchObject([
      { certificate, issuance: { reason: expect.stringContaining("is not valid before") } },
      {
        certificate,
        issuance: { reason: expect.stringContaining("intermediate certificate has") },
      },
    ]);
  });

  const manyNames = Array.from({ length: 400 }, (_, i) => `URI:http://${"x".repeat(50)}${i}.test`);
  test.each<[string, () => string]>([
    ["no certificate", () => key],
    ["no private key", () => leaf],
    ["2 private keys", () => key + root],
    ["does not belong", () => split(root)[0] + leaf],
    ["is encrypted", () => leaf + openssl("pkey -in key.pem -aes128 -passout pass:abcd", folder)],
    ["is encrypted", () => leaf + openssl("ec -in key.pem -aes128 -passout pass:abcd", folder)],
    ["certificates is damaged", () => key + leaf.replace("MII", "AAA")],
    ["block at line", () => leaf + split(middle)[1].slice(0, -30) + key],
    ["block at line", () => key + leaf + split(middle)[1].slice(28)],
    ["openssl pkcs7 -print_certs", () => key + leaf + toPkcs7()],
    [
      "type OPENSSH KEY",
      () => `${key}${leaf}-----BEGIN OPENSSH KEY-----\nAA\n-----END OPENSSH KEY-----`,
    ],
    ["no valid dates", () => key + withDamagedDate(leaf)],
    ["has 1024 bits", () => signed(" -newkey rsa:1024")],
    ["key type ed25519", () => signed(" -newkey ed25519")],
    ["SHA-1", () => signed(" -sha1")],
    ["SHA-1", () => signedBy("rsa:2048", " -sha1")],
    ["MD5", () => signedBy("rsa:2048", " -md5")],
    ["chain has a key of less than 2048 bits", () => signedBy("rsa:1024")],
    ["lacks serverAuth", () => signed(" -addext extendedKeyUsage=clientAuth")],
    ["the limit is 24000", () => signed(` -addext crlDistributionPoints=${manyNames.join(",")}`)],
  ])("is refused with the reason: %s", (reason, create) => {
    expect(read(create())).toContain(reason);
  });

  test("is followed through renewals, and the last good certificate stays", async () => {
    const fixture = new IssuerFixture().start();
    let count = 0;
    const renew = (text: string) => {
      const old = findSecret(fixture.store.view(), ["tls"]);
      const spec = { name: "tls", labels: {}, data: btoa(text), templating: null };
      const retired = { spec: { ...spec, name: `tls-${count}` }, contentOf: "tls" };
      fixture.proposer.commit(
        ...(old === undefined ? [] : [[updateRow("secrets", old, retired)]]),
        [insertRow("secrets", { id: `s${count++}`, spec })],
      );
    };
    const name = "www.a.test";
    fixture.addHost(name, { kind: "secret", names: ["shop_tls", "tls"] });
    await fixture.reason(name, /secret shop_tls or tls does not exist/);
    renew(createPem("*.a.test"));
    const first = await fixture.certificate(name);
    expect(fixture.host(name).issuance).toBeNull();
    renew(createPem("*.test"));
    await fixture.reason(name, /is not valid for www.a.test: it is for \*.test/);
    expect(fixture.host(name).certificate).toEqual(first);
    renew(createPem(name, "-days 100"));
    const second = await fixture.certificate(name, first);
    expect(new X509Certificate(second.chainPem).checkHost(name)).toBe(name);
    fixture.clock.skip(80 * dayMs);
    await fixture.reason(name, /expires on \d{4}-.* UTC; replace the secret/);
    fixture.clock.skip(21 * dayMs);
    await fixture.reason(name, /expired on/);
    expect(fixture.host(name).certificate).toEqual(second);
  });
});
