/** Runs `shoal http renew --revoke`, while the test plays the leader's issuer. */
import { expect, test } from "vitest";
import { after } from "../../../lib/clock.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { aDescription, aNode } from "../../../model/testing/rows.ts";
import { insertRow, removeRow } from "../../../store/actions.ts";
import { HttpFixture, privateKey } from "../backend/testing/http-fixture.ts";
import { findHost } from "../control/lookup.ts";
import { listHttpWarnings } from "../control/warnings.ts";
import { createPem } from "../issuer/testing/openssl.ts";
import type { Certificate, HttpHost } from "../model/host.ts";
import { type Revocation, revocationsMax } from "../model/revocation.ts";

const swarm = new HttpFixture();
const now = () => swarm.access.clock.now();
const directory = "https://ca.test/dir";
const issued = (serial: string): Certificate => ({
  ...swarm.aCertificate(80, serial),
  chainPem: `chain ${serial}`,
  origin: { kind: "acme", directory },
});

async function serve(service: string, name: string): Promise<void> {
  await swarm.shoal(`swarm update --acme-directory ${directory}`);
  await swarm.serve(service, { "shoal.http": `${name}:80` });
  swarm.setHost(name, { certificate: issued("0a") });
}

async function revoke(answer: (host: HttpHost) => Partial<HttpHost>) {
  const unwatch = swarm.access.store.watch(() => {
    const host = swarm.host("shop.test");
    if (host.renewalRequestedAt === null) return;
    setImmediate(() => swarm.setHost("shop.test", { ...answer(host), renewalRequestedAt: null }));
  });
  return await swarm.shoal("http renew --revoke shop.test", "operator").finally(unwatch);
}

const renewedWith =
  (changes: Partial<Revocation>) =>
  ({ revocations = [] }: HttpHost) => ({
    certificate: issued("0b"),
    revocations: revocations.map((one) => ({ ...one, ...changes })),
  });

test("reports the renewal and the revocation, and is audited", async () => {
  await serve("shop_web", "shop.test");
  expect(await revoke(renewedWith({ credentials: null }))).toEqual({
    code: 0,
    out: expect.stringMatching(
      /^shop.test: renewed by .*\nshop.test: certificate 0a is revoked\n$/,
    ),
    err: "",
  });
  expect(swarm.access.audit.at(-1)).toMatchObject({ Verb: "revoke", Object: "shop.test" });
  expect((await swarm.shoal("http ls")).err).not.toContain("revoked");
});

test("fails if the server refuses, and the lists warn without showing the key", async () => {
  await serve("shop_web", "shop.test");
  const failure = { count: 1, message: "the CA is down", retryAt: after(now(), 5_000) };
  const { code, err } = await revoke(renewedWith({ failure }));
  const warning = "shop.test: certificate 0a is not revoked yet: the CA is down; the next attempt";
  expect([code, err]).toEqual([1, expect.stringContaining(warning)]);
  expect((await swarm.shoal("http ls")).err).toContain(warning);
  expect(listHttpWarnings(swarm.access.store.view(), now()).join()).toContain(warning);
  const { text } = await swarm.access.call("root", "GET", "/shoal/v1/http/routes");
  expect(text + JSON.stringify(swarm.access.audit)).not.toContain(privateKey);
});

test("fails if the name gets no new certificate", async () => {
  await serve("shop_web", "shop.test");
  const issuance = { reason: "no DNS record", failureCount: 1, nextAttemptAt: null };
  expect(await revoke(() => ({ issuance }))).toEqual({
    code: 1,
    out: "",
    err: expect.stringMatching(
      /not renewed: no DNS.*\n.*0a is not revoked yet: it is served until/,
    ),
  });
});

test("says that the certificates of the swarm's CA and of secrets cannot be revoked", async () => {
  await swarm.serve("shop_web", { "shoal.http": "shop.test:80" });
  await swarm.createSecret("cert", createPem("own.test"));
  await swarm.serve("shop_own", { "shoal.http": "own.test:80", "shoal.http.tls": "cert" });
  const origin = { kind: "secret", secretId: "s" } as const;
  swarm.setHost("own.test", { certificate: { ...issued("0c"), origin } });
  expect(await revoke(() => ({ certificate: swarm.aCertificate(90, "0b") }))).toEqual({
    code: 1,
    out: expect.stringContaining("shop.test: renewed by"),
    err: expect.stringContaining("shop.test: not revoked: the swarm's CA has no revocation list"),
  });
  const { code, out, err } = await swarm.shoal("http renew --revoke --all --detach");
  expect([code, out]).toEqual([1, "shop.test\n"]);
  expect(err).toMatch(/own.test: not revoked: it comes from a secret.* serial number 0c\n/);
});

test("covers only the user's names, and outlasts the route", async () => {
  await serve("blog_web", "blog.test");
  await serve("shop_web", "shop.test");
  expect((await swarm.shoal("http renew --revoke blog.test", "operator")).err).toContain(
    "no route has",
  );
  expect((await swarm.shoal("http renew --revoke --all", "viewer")).err).toContain("role operator");
  expect((await swarm.shoal("http renew --revoke -ad", "operator")).out).toBe("shop.test\n");
  expect(swarm.host("blog.test").revocations).toBeUndefined();
  await swarm.shoal("http renew --revoke -d blog.test");
  expect((await swarm.shoal("http ls", "operator")).err).not.toContain("blog.test");
  swarm.setHost("blog.test", { certificate: swarm.aCertificate() });
  swarm.access.proposer.commit([removeRow("services", swarm.service("blog_web"))]);
  swarm.reconcile();
  swarm.reconcile();
  expect(swarm.host("blog.test")).toMatchObject({ stack: null, revocations: [{ serial: "0a" }] });
});

test("keeps a certificate whose revocation it has no room for", async () => {
  await serve("shop_web", "shop.test");
  for (let count = 0; count <= revocationsMax; count++) {
    swarm.setHost("shop.test", { certificate: issued(`1${count}`), renewalRequestedAt: null });
    const { code } = await swarm.shoal("http renew --revoke -d shop.test");
    expect(code).toBe(count < revocationsMax ? 0 : 1);
  }
  expect(swarm.host("shop.test").renewalRequestedAt).toBeNull();
});

test("a name under a wildcard refers to it, cannot change it, and leaves no copy behind", async () => {
  await serve("blog_web", "*.w.test");
  await serve("shop_web", "a.w.test");
  swarm.setHost("a.w.test", { certificate: { ...issued("0a"), wildcard: "*.w.test" } });
  for (const flags of ["", "--revoke "]) {
    const digest = swarm.access.store.digest();
    const { code, err } = await swarm.shoal(`http renew ${flags}a.w.test`, "operator");
    expect([code, swarm.access.store.digest()]).toEqual([1, digest]);
    expect(await swarm.follow(err.replace("http renew", "http renew -d"))).toBe("*.w.test\n");
    expect((await swarm.shoal(`http renew ${flags}-ad`)).out).toBe("*.w.test\n");
  }
  swarm.access.proposer.commit([removeRow("services", swarm.service("shop_web"))]);
  swarm.reconcile();
  expect(findHost(swarm.access.store.view(), "a.w.test")).toBeUndefined();
});

test("is refused while a manager would ignore it", async () => {
  await serve("shop_web", "shop.test");
  const description = aDescription({ featureLevel: featureLevels.frontDoor - 1 });
  const manager = { raftId: "r", address: "192.0.2.2:2377" };
  swarm.access.proposer.commit([insertRow("nodes", aNode("old", { description, manager }))]);
  expect((await swarm.shoal("http renew --revoke --all")).err).toContain("earlier release");
});
