import { expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { startLeader } from "../../../manager/testing/route-leader.ts";
import { testDescription } from "../../../manager/testing/rows.ts";
import { currentLevel, featureLevels } from "../../../model/feature-level.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import { updateRow } from "../../../store/actions.ts";
import { rehearseSteps, ScratchStore } from "../../stacks/control/rehearsal.ts";
import { pageBytesMax } from "../model/site-parsers.ts";
import { ruleTextsLengthMax } from "../model/site-rules.ts";
import { findAuthService } from "./forward-auth.ts";
import { toProxyHost, toProxyService } from "./routes.ts";
import { warnAboutRoutes } from "./spec-warnings.ts";
import { findServiceProblem } from "./target-status.ts";
import { passwordLine, RouteFixture, routedSpec } from "./testing/route-fixture.ts";

const asking = (address: string) =>
  routedSpec("shop_web", "a.test:80", { "shoal.http.forward-auth": address });
const refusal = "does not exist, or is in another stack";

test.each<[string, string, string | null, Labels, string]>([
  ["sso:81/verify", "shop_sso", "a.test/oauth2:81", { "shoal.http.auth": "users" }, "shop_sso"],
  ["sso:82", "shop_sso", "b.test:81", {}, "service shop_sso has no HTTP route to port 82"],
  ["sso:81", "shop_sso", null, {}, "has no HTTP route to port 81"],
  ["sso:81", "shop_sso", "b.test:81", { "shoal.http.scheme": "tcp" }, "has no HTTP route"],
  ["web:80", "shop_sso", null, {}, "cannot decide about its own requests"],
  ["auth_sso:81/verify", "auth_sso", "b.test:81", { "shoal.http.allow": "::1" }, "auth_sso"],
  ["auth_sso:81/verify", "auth_sso", "b.test/login:81", {}, refusal],
  ["auth_sso:81/a/b", "auth_sso", "b.test/a:81", { "shoal.http.strip-prefix": "true" }, refusal],
  ["auth_sso:81/verify", "auth_sso", "b.test:81", { "shoal.http.auth": "users" }, refusal],
  [
    "auth_sso:81/admin",
    "auth_sso",
    "b.test:81",
    { "shoal.http.redirect": "/admin/* -> 403" },
    refusal,
  ],
  ["auth_sso:81", "auth_sso", null, {}, refusal],
  // The stack `shop_a` must not be able to decide for `shop`.
  ["a_sso:81", "shop_a_sso", "b.test:81", {}, refusal],
])(
  "forward authentication by %s, with %s on %s and %j, finds %j",
  async (address, name, routes, labels, expected) => {
    const swarm = new RouteFixture();
    swarm.addSecret("users", passwordLine);
    await swarm.put(asking(address));
    await swarm.put(routedSpec(name, routes, labels));
    const found = findAuthService(swarm.view, asking(address));
    if (expected === name) expect(found).toBe(swarm.service(name));
    else expect(found).toContain(expected);
  },
);

test("the proxies learn when the authentication service comes, is restricted and goes", async () => {
  const swarm = new RouteFixture();
  await swarm.put(asking("auth_sso:81"));
  const leader = startLeader(swarm.cluster, ["n1"]);
  const lastSent = () =>
    leader
      .agent("n1")
      .sent.flatMap((message) => (message.kind === "http" ? message.services : []))
      .findLast(({ name }) => name === "shop_web")?.authServiceId;
  const problem = () => findServiceProblem(swarm.view, swarm.service("shop_web"), 1)?.Summary;
  await swarm.settle();
  expect([lastSent(), problem()]).toEqual([undefined, "no authentication service"]);
  await swarm.put(routedSpec("auth_sso", "b.test:81"));
  expect([lastSent(), problem()]).toEqual([swarm.service("auth_sso").id, undefined]);
  await swarm.put({
    ...routedSpec("auth_sso", "b.test:81"),
    mode: { kind: "replicated", replicas: 0 },
  });
  expect(problem()).toBe("authentication failing");
  await swarm.put(routedSpec("auth_sso", "b.test/login:81"));
  expect(lastSent()).toBeUndefined();
  await swarm.put(routedSpec("auth_sso", "b.test:81"));
  await swarm.remove("auth_sso");
  expect(lastSent()).toBeUndefined();
});

test("a deployment is refused if it names an authentication service that it leaves missing", async () => {
  const swarm = new RouteFixture();
  const deploy = (...specs: ServiceSpec[]) => {
    const context = {
      stack: "shop",
      user: null,
      random: createTestRandom(3),
      now: swarm.cluster.clock.now(),
      checkNetworks() {},
    };
    const steps = specs.map(
      (spec) => ({ kind: "service", name: spec.name, spec, origin: "file" }) as const,
    );
    const scratch = runToCompletion(ScratchStore.copy(swarm.view, context.now, false));
    return runToCompletion(rehearseSteps(scratch, steps, context));
  };
  expect(() => deploy(asking("ssso:81"), routedSpec("shop_sso", "b.test:81"))).toThrow(
    "service ssso does not exist",
  );
  expect(deploy(asking("sso:81"), routedSpec("shop_sso", "b.test:81"))).toHaveLength(2);
  // A stack whose route is closed already can still be changed.
  await swarm.put(asking("ssso:81"));
  expect(deploy(asking("ssso:81"))).toHaveLength(1);
});

test("an entry node of an earlier release closes a route with rules until it is upgraded", async () => {
  const swarm = new RouteFixture();
  const spec = routedSpec("web", "a.test:80", { "shoal.http.rate-limit": "1/s" });
  await swarm.put(spec);
  await swarm.put(routedSpec("plain", "b.test:80"));
  const leader = startLeader(swarm.cluster, ["n1"]);
  await swarm.settle();
  const setLevel = async (featureLevel: number) => {
    swarm.cluster.setNode("n1", { description: testDescription({ hostname: "n1", featureLevel }) });
    await swarm.settle();
    const sent = leader.agent("n1").sent.findLast((message) => message.kind === "http");
    return Object.fromEntries(sent?.services.map((one) => [one.name, one.allowedSubnets]) ?? []);
  };
  expect(await setLevel(featureLevels.scaling)).toEqual({ web: [], plain: null });
  expect(findServiceProblem(swarm.view, swarm.service("web"), 1)?.Message).toContain(
    "entry node n1 refuses",
  );
  expect(() =>
    swarm.decide(routedSpec("plain", "b.test:80", { "shoal.http.hsts": "true" })),
  ).toThrow("entry node n1 runs an earlier release");
  swarm.decide({ ...spec, mode: { kind: "replicated", replicas: 2 } });
  expect(await setLevel(currentLevel)).toEqual({ web: null, plain: null });
});

test.each([
  { "shoal.http.forwardauth": "sso:80" },
  { "shoal.forward-auth": "sso:80" },
  { "shoal.http.forward-auth": "https://sso.test" },
])("the label %j, which an earlier release has stored, closes the route", async (labels) => {
  const swarm = new RouteFixture();
  await swarm.put(routedSpec("web", "a.test:80"));
  const service = swarm.service("web");
  swarm.commit([updateRow("services", service, { spec: routedSpec("web", "a.test:80", labels) })]);
  expect(toProxyService(swarm.view, service.id)?.allowedSubnets).toEqual([]);
});

test("the texts of all services share a limit, and a service can always shorten its own", () => {
  const swarm = new RouteFixture();
  const paged = (name: string, bytes: number) => ({
    ...routedSpec(name, `${name}.test:80`, { "shoal.http.unavailable-page": "<".repeat(bytes) }),
    mode: { kind: "replicated", replicas: 0 } as const,
  });
  for (let index = 0; index < ruleTextsLengthMax / pageBytesMax; index++) {
    swarm.commit(swarm.decide(paged(`s${index}`, pageBytesMax)));
  }
  expect(() => swarm.decide(paged("last", 1))).toThrow(`and the limit is ${ruleTextsLengthMax}`);
  swarm.commit(swarm.decide(paged("s0", 1)));
  expect(swarm.decide(paged("last", 1))).not.toEqual([]);
});

test("a TCP route has its name to itself, and a certificate only if the proxy ends TLS", async () => {
  const swarm = new RouteFixture();
  await swarm.put(
    routedSpec("shop_db", "a.test:80, b.test:81", {
      "shoal.http.scheme": "80=tcp, 81=passthrough",
    }),
  );
  expect(["a.test", "b.test"].map((name) => toProxyHost(swarm.view, name))).toMatchObject([
    { isHttps: true, routes: [{ target: { tcp: "tcp" } }] },
    { isHttps: false, routes: [{ target: { tcp: "passthrough" } }] },
  ]);
  expect(() => swarm.decide(routedSpec("shop_web", "a.test/web:80"))).toThrow(
    "a TCP route cannot share its name",
  );
});

test.each<[string, string, Labels, string | null]>([
  [
    "blog_web",
    "b.test:80",
    { "shoal.http.allow": "192.168.1.10/2" },
    "which admits all of 192.0.0.0/2",
  ],
  ["blog_web", "b.test:80", { "shoal.http.allow": "192.0.2.0/24, 192.0.2.7, 2001:DB8::/32" }, null],
  ["blog_web", "one.t.test/api:80", {}, "the other paths of one.t.test answer 404"],
  ["blog_web", "one.t.test:80", {}, null],
  ["blog_web", "b.test:80", { "shoal.http.forward-auth": "sso:80" }, "would refuse all requests"],
  [
    "blog_web",
    "b.test:80",
    { "traefik.http.middlewares.a.forwardauth.address": "x" },
    "open to everyone",
  ],
  [
    "blog_web",
    "b.test:80",
    { "traefik.http.routers.a.middlewares": "authelia@docker" },
    "open to everyone",
  ],
  ["blog_web", "b.test:80", { "caddy.basic_auth.ann": "x" }, "open to everyone"],
  ["blog_web", "b.test:80", { "traefik.http.routers.auth.rule": "Host(`auth.test`)" }, null],
  [
    "blog_web",
    "b.test:80",
    { "shoal.http.response-headers": 'A: "b"\nETag: "c"' },
    "quotes around the value of a",
  ],
  ["shop_api", "one.t.test/api:80", {}, null],
])("%s with the routes %s and %j causes the warning %j", async (name, routes, labels, words) => {
  const swarm = new RouteFixture();
  await swarm.put(routedSpec("shop_web", "*.t.test:80"));
  const warnings = warnAboutRoutes(routedSpec(name, routes, labels), swarm.view);
  expect(warnings).toEqual(words === null ? [] : [expect.stringContaining(words)]);
});
