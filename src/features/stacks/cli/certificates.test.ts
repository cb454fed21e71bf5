/** Deploys a stack whose route has its certificate in a secret. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test, vi } from "vitest";
import { lookUp } from "../../../manager/common/lookup.ts";
import { HttpFixture } from "../../http/backend/testing/http-fixture.ts";
import { readSecretBundle } from "../../http/issuer/adapters/certificate-bundle.ts";
import { judgeSecret } from "../../http/issuer/decisions/secret.ts";
import { createPem } from "../../http/issuer/testing/openssl.ts";

const swarm = new HttpFixture();
const folder = mkdtempSync(join(tmpdir(), "shoal-stack-certificates-"));
afterAll(() => rmSync(folder, { recursive: true }));

/** Stores a key with its certificate as NAME.pem, and returns the certificate. */
function createAuthority(name: string, flags = ""): string {
  const pem = createPem(name, flags, folder);
  writeFileSync(join(folder, `${name}.pem`), pem);
  return pem.slice(pem.indexOf("-----BEGIN CERTIFICATE"));
}
const root = createAuthority("root");
const middle = createAuthority("middle", "-CA root.pem");
const site = createPem("a.test", "-CA middle.pem", folder);
const file = `services:
  web: {image: busybox, deploy: {replicas: 0, labels: [shoal.http=a.test:80, shoal.http.tls=cert]}}
secrets:
  cert: {file: site.pem, labels: [shoal.renew=auto]}`;

/** Deploys the content, and then does what the leader's issuer would. */
async function deploy(content: string) {
  vi.spyOn(swarm.access.clock, "now").mockReturnValue(Date.now() as never);
  writeFileSync(join(folder, "site.pem"), content);
  writeFileSync(join(folder, "stack.yml"), file);
  const result = await swarm.shoal(
    `stack deploy -d --resolve-image never -c ${folder}/stack.yml st`,
  );
  swarm.reconcile();
  const bundle = readSecretBundle(lookUp(swarm.access.store.view(), "secrets", "st_cert"));
  const stored = { secretName: "st_cert", bundle };
  swarm.setHost(
    "a.test",
    judgeSecret(swarm.host("a.test"), [], stored, swarm.access.clock.now()).changes,
  );
  return result;
}

test("an unknown issuer is reported once by each deployment and by the list, until it is added", async () => {
  const warning = 'its chain ends at the unknown issuer "root"';
  for (const _ of [1, 2]) expect((await deploy(site + middle)).err.split(warning)).toHaveLength(2);
  expect((await swarm.shoal("http ls")).out).toContain(warning);
  const { out } = await deploy(site + middle + root);
  expect(out).toContain("Updating secret st_cert\nService st_web is unchanged\n");
  expect((await swarm.shoal("http ls")).out).not.toContain("unknown issuer");
  expect(JSON.stringify(await deploy(site + middle + root))).not.toContain("secret");
});

test("a damaged block is refused, and a shorter chain is not served", async () => {
  await deploy(site + middle);
  const { certificate } = swarm.host("a.test");
  expect(await deploy(site + middle.slice(0, -30))).toMatchObject({
    code: 1,
    err: expect.stringMatching(/keeps its content.* block at line \d+ is incomplete/),
  });
  expect((await deploy(site)).err).toMatch(/a.test: .* is worse than the current one: .*"middle"/);
  expect(swarm.host("a.test").certificate).toEqual(certificate);
});
