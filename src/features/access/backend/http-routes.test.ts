/** Checks the rights that the HTTP labels need. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { lookUp } from "../../../manager/common/lookup.ts";
import { updateRow } from "../../../store/actions.ts";
import { HttpFixture, passwordFile } from "../../http/backend/testing/http-fixture.ts";
import { findMissingRight } from "../control/automatic-rollback.ts";
import { checkActions } from "../control/check.ts";
import { containerIds } from "./testing/access-fixture.ts";

const swarm = new HttpFixture();
const view = () => swarm.access.store.view();
const grant = (domain: string) => swarm.shoal(`user update deployer --grant-add domain:${domain}`);
const deploy = (labels: Record<string, string>, name = "shop_web") =>
  swarm.create(name, { "shoal.http": "shop.test:80", ...labels }, "deployer");
const relabel = (label: string, user: string) =>
  swarm.shoal(`service update -d --no-resolve-image --label-add ${label} shop_web`, user);
const jobMode = { Mode: { ReplicatedJob: {} } };
const keyPair = "-----BEGIN CERTIFICATE----- PRIVATE KEY-----";

test.for([
  ["shop.test", "Shop.test.", true],
  ["SHOP.test", "shop.test", true],
  ["shop.test", "a.shop.test", false],
  ["shop.test", "*.shop.test", false],
  ["*.shop.test", "a.b.shop.test", true],
  ["*.shop.test", "*.shop.test", true],
  ["*.shop.test", "*.a.shop.test", true],
  ["*.shop.test", "shop.test", false],
  ["*.shop.test", "myshop.test", false],
  ["*.shop.test", "*.test", false],
] as const)("the grant domain:%s and the name %s: %s", async ([domain, host, isAllowed]) => {
  await grant(domain);
  expect((await deploy({ "shoal.http": `${host}:80` })).status).toBe(isAllowed ? 201 : 403);
});

test("each refusal names the command that grants the name, also for a redirect", async () => {
  const labels = { "shoal.http": "shop.test:80,*.shop.test:80", "shoal.http.redirect": "www.test" };
  for (const argument of ["domain:shop.test", "'domain:*.shop.test'", "domain:www.test"]) {
    const { text } = await deploy(labels);
    expect(text).toContain(`--grant-add ${argument}\``);
    expect(swarm.access.audit.at(-1)).toMatchObject({ Result: "denied", Missing: "grant domain" });
    await swarm.follow(text);
  }
  expect((await deploy(labels)).status).toBe(201);
  for (const domain of ["", "*", "a/b"])
    expect((await grant(domain)).err).toContain("invalid grant");
});

test("refusals reveal neither the owner of a name nor that of a port", async () => {
  await grant("shop.test");
  const EndpointSpec = { Ports: [{ TargetPort: 80, PublishedPort: 80 }] };
  await swarm.create("blog_proxy", {}, "root", { EndpointSpec });
  const { text } = await deploy({});
  expect(text).toContain("a service of another stack");
  await swarm.follow(text);
  await swarm.serve("blog_web", { "shoal.http": "shop.test:80" });
  const conflict = await deploy({ "shoal.http": "shop.test/api:80" });
  expect(conflict.text).toContain("belongs to another stack");
  expect(text + conflict.text).not.toContain("blog");
  expect(await swarm.follow(conflict.text)).toContain("blog_web");
});

test.for([
  ["shoal.http.auth", "", passwordFile],
  ["shoal.http.tls", "", keyPair],
  ["shoal.http.tls", "secret:", keyPair],
] as const)("%s=%sNAME reaches only own and shared secrets", async ([key, prefix, content]) => {
  await grant("*.test");
  await swarm.createSecret("pw", content);
  await swarm.createSecret("blog_pw", content, "blog");
  await swarm.createSecret("shop_admins", content);
  const use = (name: string, service = "web") =>
    deploy({ "shoal.http": `${service}.test:80`, [key]: prefix + name }, `shop_${service}`);
  for (const name of ["pw", "blog_pw", "missing"]) {
    expect((await use(name)).text).toContain(`secret shop_${name} does not exist`);
  }
  expect((await use("admins")).status).toBe(403);
  await swarm.createSecret("shop_pw", content, "shop");
  expect((await use("pw")).status).toBe(201);
  expect(swarm.service("shop_web").spec.labels[key]).toBe(`${prefix}shop_pw`);
  await swarm.shoal("user update deployer --share-add secret:blog_pw");
  expect((await use("blog_pw", "other")).status).toBe(201);
  expect(swarm.service("shop_other").spec.labels[key]).toBe(`${prefix}blog_pw`);
});

test("an admin's secret is not replaced silently, and the refusal names the share", async () => {
  await grant("shop.test");
  await swarm.createSecret("pw", passwordFile);
  await swarm.serve("shop_web", { "shoal.http": "shop.test:80", "shoal.http.auth": "pw" });
  await swarm.follow((await relabel("a=b", "deployer")).err);
  expect(await relabel("a=b", "deployer")).toMatchObject({ code: 0 });
  expect(swarm.service("shop_web").spec.labels["shoal.http.auth"]).toBe("pw");
});

test("a DNS job is always the user's own, also before it exists", async () => {
  await grant("*.test");
  await swarm.create("blog_dns", {}, "root", jobMode);
  await swarm.create("x_x", {}, "root", { ...jobMode, Name: "dns", Labels: {} });
  for (const [index, job] of ["dns", "blog_dns", "later"].entries()) {
    await deploy(
      { "shoal.http": `n${index}.test:80`, "shoal.http.tls": `dns:${job}` },
      `shop_n${index}`,
    );
    expect(swarm.service(`shop_n${index}`).spec.labels["shoal.http.tls"]).toBe(`dns:shop_${job}`);
  }
  await swarm.serve("shop_web", { "shoal.http": "shop.test:80", "shoal.http.tls": "dns:dns" });
  expect((await relabel("a=b", "deployer")).err).toContain("it is not a job of the user's stacks");
});

test("no kind of rollback restores a name that the user has no grant for", async () => {
  await grant("shop.test");
  await swarm.serve("shop_web", { "shoal.http": "admin.test:80" });
  const stableSpec = swarm.service("shop_web").spec;
  expect((await swarm.shoal("service scale -d shop_web=2", "operator")).code).toBe(0);
  expect((await relabel("shoal.http=shop.test:80", "deployer")).code).toBe(0);
  const rollback = await swarm.shoal("service rollback -d shop_web", "deployer");
  expect(rollback.err).toContain("the grant domain:admin.test");
  const service = swarm.service("shop_web");
  expect(findMissingRight(view(), service, stableSpec)).toContain("missing: grant domain");
  const canary = { phase: "aborting", stableSpec } as NonNullable<typeof service.canary>;
  const user = lookUp(view(), "users", "deployer").spec;
  expect(() => checkActions(user, view(), [updateRow("services", service, { canary })])).toThrow(
    "the grant domain:admin.test",
  );
});

test("an operator needs no grant for a rollback that keeps the routes", async () => {
  await swarm.createSecret("pw", passwordFile);
  await swarm.serve("shop_web", { "shoal.http": "admin.test:80", "shoal.http.auth": "pw" });
  const constraint = "--constraint-add node.role==worker";
  await swarm.shoal(`service update -d --no-resolve-image ${constraint} shop_web`);
  await relabel("a=b", "root");
  expect((await swarm.shoal("service rollback -d shop_web", "operator")).err).toBe("");
  expect(swarm.service("shop_web").spec.labels["a"]).toBeUndefined();
  expect((await relabel("a=c", "deployer")).err).toContain("the grant domain:admin.test");
});

test("a domain's grant is removed in any spelling that it matches", async () => {
  await grant("*.SHOP.test");
  await swarm.shoal("user update deployer --grant-rm domain:*.shop.test.");
  expect(lookUp(view(), "users", "deployer").spec.grants).toEqual([]);
});

test("a route does not keep a deployer from the containers of the service", async () => {
  const task = lookUp(view(), "tasks", "shoptask");
  const serviceLabels = { ...task.serviceLabels, "shoal.http": "admin.test:80" };
  swarm.access.proposer.commit([updateRow("tasks", task, { serviceLabels })]);
  const path = `/containers/${containerIds.shop}/exec`;
  expect((await swarm.access.call("deployer", "POST", path, { Cmd: ["sh"] })).status).toBe(201);
});

test("a user can change nothing of a host name but its request for a renewal", async () => {
  await swarm.serve("shop_web", { "shoal.http": "shop.test:80" });
  await swarm.serve("blog_web", { "shoal.http": "blog.test:80" });
  const user = lookUp(view(), "users", "deployer").spec;
  const write = (name: string, changes: object) => () =>
    checkActions(user, view(), [updateRow("httpHosts", swarm.host(name), changes)]);
  expect(write("shop.test", { renewalRequestedAt: 1 })).not.toThrow();
  expect(write("blog.test", { renewalRequestedAt: 1 })).toThrow("not in the user's stacks");
  expect(write("shop.test", { certificate: null })).toThrow("role admin");
  expect((await swarm.shoal("http ls -q", "viewer")).out).toBe("shop.test\n");
});

test("a stack prints its URLs, deploys again without a change, and exports no proxy", async () => {
  const directory = mkdtempSync(join(tmpdir(), "shoal-http-stack-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const labels = { "shoal.http": "shop.test/app:80", "shoal.http.auth": "pw" };
  const services = { web: { image: "busybox", deploy: { labels } } };
  writeFileSync(join(directory, "stack.yml"), JSON.stringify({ services }));
  await swarm.createSecret("shop_pw", passwordFile, "shop");
  const run = (verb: string) =>
    swarm.shoal(`stack ${verb} --resolve-image never -c ${directory}/stack.yml shop`, "deployer");
  const plan = await run("plan");
  await swarm.follow(plan.out + plan.err);
  expect((await run("deploy -d")).out).toContain(
    "Routing https://shop.test/app to service shop_web\n",
  );
  swarm.reconcile();
  swarm.setProxy("w1", { isServing: false, problem: "haproxy is not installed" });
  expect(await run("deploy -d")).toMatchObject({
    out: expect.stringContaining("Service shop_web is unchanged"),
    err: expect.stringMatching(/^WARNING: shop.test\/app: no entry node is serving[^\n]*\n$/),
  });
  const { out } = await swarm.shoal("stack export shop");
  expect(out).toContain("shop.test/app:80");
  expect(out + (await swarm.shoal("node ps w1")).out).not.toMatch(/shoal-http|http-proxy/);
  expect((await swarm.shoal("network ls")).out).toContain("shoal-http");
  const filters = encodeURIComponent('{"dangling":["true"]}');
  const dangling = await swarm.access.call("root", "GET", `/networks?filters=${filters}`);
  const pruned = await swarm.access.call("root", "POST", "/networks/prune");
  expect(dangling.text + pruned.text).not.toContain("shoal-http");
});
