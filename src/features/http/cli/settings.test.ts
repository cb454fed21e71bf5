/** Runs `shoal swarm update` with the HTTP flags, and the commands that show the settings. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { rootCertificates } from "node:tls";
import { afterAll, describe, expect, test } from "vitest";
import { runCli } from "../../../cli/testing/fixture-engine.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { aDescription, aNode } from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import { HttpFixture, privateKey } from "../backend/testing/http-fixture.ts";
import { getHttpSettings, getHttpState, writeHttpState } from "../control/lookup.ts";
import { listHttpWarnings } from "../control/warnings.ts";
import { defaultHttpSettings, letsEncryptDirectory } from "../model/settings.ts";

const swarm = new HttpFixture();
const view = () => swarm.access.store.view();
const update = (flags: string) => swarm.shoal(`swarm update ${flags}`);
const directory = mkdtempSync(join(tmpdir(), "shoal-http-settings-"));
afterAll(() => rmSync(directory, { recursive: true }));
const [certificate = ""] = rootCertificates;

function writeCaFile(text: string): string {
  writeFileSync(join(directory, "ca.pem"), text);
  return join(directory, "ca.pem");
}

test("every flag sets its setting, and an empty value restores the default", async () => {
  const values = {
    http: "on",
    "http-port": "8080",
    "https-port": "8443",
    "http-address": "192.0.2.50",
    "http-dashboard": "Dash.test",
    "http-registry": "registry.test",
    "acme-email": "ops@example.com",
    "acme-directory": "https://localhost:14000/dir",
    "acme-ca-cert": writeCaFile(`# A comment\n${certificate}`),
    "acme-dns-job": "dns",
  };
  const flags = Object.entries(values).map(([name, value]) => `--${name}=${value}`);
  const lists = "--http-constraint-add node.role==worker --http-trusted-proxy-add 192.0.2.7/24";
  expect(await update(`${flags.join(" ")} ${lists} --http-proxy-protocol`)).toEqual({
    code: 0,
    out: "Swarm updated.\n",
    err: "WARNING: There is no job dns yet. DNS challenges wait until it is created.\n",
  });
  expect(getHttpSettings(view()).acme.caPem).toBe(`${certificate.trim()}\n`);
  expect((await swarm.shoal("http nodes")).out.split("\n\n")[1]).toBe(`\
Mode:            on
Ports:           8080 (HTTP), 8443 (HTTPS)
Constraints:     node.role==worker
Trusted proxies: 192.0.2.0/24 (PROXY protocol)
Shared address:  192.0.2.50, held by no node
Dashboard:       dash.test
Registry:        registry.test
ACME directory:  https://localhost:14000/dir
ACME email:      ops@example.com
ACME CA:         1 certificate
ACME DNS job:    dns
`);
  const cleared = await swarm.shoal([
    ...["swarm", "update", ...Object.keys(values).flatMap((name) => [`--${name}`, ""])],
    ...["--http-constraint-rm", "node.role == worker", "--http-proxy-protocol=false"],
    ...["--http-trusted-proxy-rm", "192.0.2.0/24"],
  ]);
  expect([cleared.err, getHttpSettings(view())]).toEqual(["", defaultHttpSettings]);
});

test.for([
  ["--http maybe", "expected on, off or auto"],
  ["--http-port 0", "between 1 and 65535"],
  ["--http-port 443", "cannot both use port 443"],
  ["--https-port 8001", "service shop_a publishes port 8001"],
  ["--https-port 2377", "the nodes use port 2377"],
  ["--https-port 2378", "the managers accept users on port 2378"],
  ["--http-constraint-add node.role", "invalid constraint"],
  ["--http-constraint-add node.role==a\nb", "expected one line"],
  ["--http-constraint-add node.labels.edge==yes", "no node meets the constraints"],
  ["--http-trusted-proxy-add 192.0.2.0/24\nbind", "invalid trusted proxy"],
  ["--http-proxy-protocol", "only from trusted proxies"],
  ["--http-address 192.0.2.1", "is the address of node w1"],
  ...["224.0.0.1", "127.0.0.2", "0.0.0.0", "169.254.0.9", "192.0.2.9/24", "2001:db8::1"].map(
    (address) => [`--http-address ${address}`, "invalid address"],
  ),
  ["--http-dashboard *.test", "without a wildcard"],
  ['--http-registry a".test', "invalid host name"],
  ["--http-dashboard a.test --http-registry A.test", "cannot both have a.test"],
  ["--acme-directory http://localhost/dir", "expected an https URL"],
  ["--acme-directory https://a:b@localhost/dir", "expected an https URL"],
  ["--acme-email a@example.com,b@example.com", "invalid email address"],
  ["--acme-dns-job a/b", "invalid DNS job"],
  [
    Array.from({ length: 101 }, (_, i) => `--http-trusted-proxy-add=10.0.0.${i}`).join(" "),
    "at most 100",
  ],
])("refuses %#: $1", async ([flags = "", reason]) => {
  const digest = swarm.access.store.digest();
  const { code, err } = await update(flags);
  expect(err).toContain(reason);
  expect([code > 0, swarm.access.store.digest()]).toEqual([true, digest]);
});

test.for([
  ["text", "expected only certificates"],
  ["", "is empty"],
  [`${certificate}\n-----BEGIN PRIVATE KEY-----`, "contains a private key"],
  ["-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----", "is damaged"],
] as const)("refuses a CA file: $1", async ([text, reason]) => {
  expect((await update(`--acme-ca-cert ${writeCaFile(text)}`)).err).toContain(reason);
});

test("removing a value that is not set names the command that shows the settings", async () => {
  await update("--http-trusted-proxy-add 192.0.2.8");
  const { err } = await update("--http-trusted-proxy-rm 192.0.2.9");
  expect(await swarm.follow(err)).toContain("192.0.2.8/32");
});

test("the flags combine with the others, and a mistake in them changes nothing", async () => {
  const updates = () => swarm.access.state.calls.filter(({ name }) => name === "swarm.update");
  const before = updates().length;
  expect((await update("--task-history-limit 9 --http-port 443")).code).toBe(1);
  expect((await update("--http-port 81")).code).toBe(0);
  expect(updates()).toHaveLength(before);
  expect((await update("--task-history-limit 9 --http-port 82")).code).toBe(0);
  expect([updates().length, getHttpSettings(view()).httpPort]).toEqual([before + 1, 82]);
});

test("a service's host name and ports are not taken from it", async () => {
  const EndpointSpec = { Ports: [{ TargetPort: 80, PublishedPort: 80 }] };
  await swarm.create("blog_proxy", {}, "root", { EndpointSpec });
  for (const flags of ["--http on", "--http-dashboard dash.test"]) {
    expect((await update(flags)).err).toContain("service blog_proxy publishes port 80");
  }
  expect((await update("--acme-email ops@example.com")).code).toBe(0);
  await swarm.follow((await swarm.create("shop_web", { "shoal.http": "shop.test:80" })).text);
  await swarm.serve("shop_web", { "shoal.http": "shop.test:80" });
  expect((await update("--http-registry shop.test")).err).toContain("service shop_web uses");
});

test("turning the proxy off warns about the routes", async () => {
  await swarm.serve("shop_web", { "shoal.http": "shop.test:80" });
  expect(await swarm.follow((await update("--http off")).err)).toContain("the HTTP proxy is off");
});

test("the holder is kept until the address changes", async () => {
  await update("--http-address 192.0.2.50");
  const addressHolder = { ip: "192.0.2.50", nodeId: "w1", isTakeover: false };
  swarm.access.proposer.commit([writeHttpState(view(), { addressHolder })]);
  await update("--http-address 192.0.2.50 --http-port 81");
  expect(getHttpState(view()).addressHolder).toEqual(addressHolder);
  // The node has not reported that it has the address.
  expect((await swarm.shoal("http nodes")).out).toContain("192.0.2.50, held by no node");
  await update("--http-address 192.0.2.51");
  expect(getHttpState(view()).addressHolder).toBeNull();
});

test("a manager of an earlier release is named", async () => {
  const description = aDescription({ hostname: "old", featureLevel: featureLevels.http - 1 });
  const manager = { raftId: "r", address: "192.0.2.2:2377" };
  swarm.access.proposer.commit([insertRow("nodes", aNode("old", { description, manager }))]);
  expect((await update("--http on")).err).toMatch(/manager old runs an earlier release.*upgrade/);
});

test("no response and no audit entry has a key, and only admins change the settings", async () => {
  expect(await swarm.shoal("http ca")).toMatchObject({
    code: 1,
    err: expect.stringContaining("created with the first name that needs it"),
  });
  const authority = { certificatePem: certificate, keyPem: privateKey };
  const account = { keyPem: privateKey, thumbprint: "t", registration: null };
  swarm.access.proposer.commit([writeHttpState(view(), { authority, account })]);
  await swarm.serve("shop_web", { "shoal.http": "shop.test:80" });
  expect((await swarm.shoal("http ca", "viewer")).out).toBe(`${certificate.trim()}\n`);
  for (const path of ["settings", "ca", "routes", "nodes"]) {
    const { status, text } = await swarm.access.call("root", "GET", `/shoal/v1/http/${path}`);
    expect([status, text.includes(privateKey)]).toEqual([200, false]);
  }
  swarm.access.audit.length = 0;
  expect((await swarm.shoal("swarm update --http off", "deployer")).err).toContain("role admin");
  await swarm.shoal("swarm update --acme-email ops@example.com", "admin");
  expect(swarm.access.audit).toMatchObject([
    { User: "deployer", Kind: "http", Result: "denied" },
    { User: "admin", Object: "settings", Result: "allowed", Changed: ["Settings.Acme.Email"] },
  ]);
});

test("a new ACME directory says how many names keep their certificates, and its advice works", async () => {
  await swarm.serve("shop_web", { "shoal.http": "shop.example.io:80, api.example.io:80" });
  const origin = { kind: "acme", directory: letsEncryptDirectory } as const;
  swarm.setHost("shop.example.io", { certificate: { ...swarm.aCertificate(), origin } });
  const { err } = await update("--acme-directory https://acme-staging.ca.test/dir");
  expect(err).toMatch(
    /^WARNING: No client trusts .*\nWARNING: 1 host name keeps its certificate .* until expiry/,
  );
  await swarm.follow(err.replace("HOST", "--detach shop.example.io"));
  expect(swarm.host("shop.example.io").renewalRequestedAt).not.toBeNull();
  expect((await update("--acme-directory=")).err).toBe("");
});

describe("external account binding", () => {
  const hmacKey = "c2VjcmV0LWtleS1vZi10aGUtYWNjb3VudA";
  const binding = { keyId: "kid-1", hmacKey };
  const server = "--acme-directory https://ca.test/dir";
  const keyFlag = (text = `${hmacKey}==\r\n`) => `--acme-eab-hmac-key-file ${writeCaFile(text)}`;
  const stored = () => getHttpSettings(view()).acme.binding;

  test("takes its key from standard input, and never shows it", async () => {
    const line = `swarm update ${server} --acme-eab-kid kid-1 --acme-eab-hmac-key-file - --task-history-limit 3`;
    const env = { DOCKER_HOST: await swarm.access.listenAs("root") };
    expect(await runCli(line.split(" "), env, `${hmacKey}\n`)).toMatchObject({ code: 0, err: "" });
    expect(stored()).toEqual(binding);
    const { text } = await swarm.access.call("root", "GET", "/shoal/v1/http/settings");
    expect(JSON.parse(text).ACMEEABKeyID).toBe("kid-1");
    expect(text + JSON.stringify(swarm.access.audit)).not.toContain(hmacKey);
  });

  test("stays with its directory, until it is removed", async () => {
    await update(`${server} --acme-eab-kid kid-1 ${keyFlag()}`);
    await update(`${server} --acme-dns-job dns`);
    expect(stored()).toEqual(binding);
    const moved = await update("--acme-directory https://other.test/dir");
    expect([moved.err, stored()]).toEqual([expect.stringContaining("is removed"), undefined]);
    await update(`--acme-eab-kid kid-1 ${keyFlag()}`);
    expect(stored()).toEqual(binding);
    expect([(await update("--acme-eab-kid=")).err, stored()]).toEqual(["", undefined]);
  });

  test.for<[string, () => string]>([
    ["needs both", () => `${server} --acme-eab-kid kid-1`],
    ["needs both", () => `${server} ${keyFlag()}`],
    ["add --acme-directory", () => `--acme-eab-kid kid-1 ${keyFlag()}`],
    ["is empty", () => `${server} --acme-eab-kid kid-1 ${keyFlag("\n")}`],
    ["base64url", () => `${server} --acme-eab-kid kid-1 ${keyFlag(`key: ${hmacKey}`)}`],
  ])("is refused: %s", async ([words, flags]) => {
    const { code, err } = await update(flags());
    expect([code, err, stored()]).toEqual([1, expect.stringContaining(words), undefined]);
    expect(err).not.toContain(hmacKey);
  });

  test("is refused while a manager would ignore it", async () => {
    const description = aDescription({ featureLevel: featureLevels.frontDoor - 1 });
    const manager = { raftId: "r", address: "192.0.2.2:2377" };
    swarm.access.proposer.commit([insertRow("nodes", aNode("old", { description, manager }))]);
    const { err } = await update(`${server} --acme-eab-kid kid-1 ${keyFlag()}`);
    expect(err).toContain("does not support external account binding");
  });
});

test("an address that the ACME server has refused is reported until it is removed", async () => {
  await update("--http on --acme-email ops@example.com");
  const registration = {
    directory: letsEncryptDirectory,
    email: "ops@example.com",
    url: "u",
    emailRefusal: "it is forbidden",
  };
  const account = { keyPem: privateKey, thumbprint: "t", registration };
  swarm.access.proposer.commit([writeHttpState(view(), { account })]);
  const list = () => listHttpWarnings(view(), swarm.access.clock.now());
  const [warning = ""] = list();
  expect(warning).toContain("without the address ops@example.com, because it is forbidden");
  await swarm.follow(warning);
  expect(list()).toEqual([]);
});
