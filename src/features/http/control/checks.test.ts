import { expect, test } from "vitest";
import { systemRandom } from "../../../io/host/system-random.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import { controlRollout } from "../../../manager/control/rollouts.ts";
import { removeFile, updateFile } from "../../../manager/control/secrets.ts";
import { defaultUpdate } from "../../../model/defaults.ts";
import { hideMentions } from "../../../model/mentions.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { removeRow, updateRow } from "../../../store/actions.ts";
import { checkSecretRenewal } from "./checks.ts";
import { decideClaim } from "./hosts.ts";
import { findSecret } from "./lookup.ts";
import { toProxyHost, toProxyService } from "./routes.ts";
import { passwordLine, RouteFixture, routedSpec } from "./testing/route-fixture.ts";

const publishing = (
  spec: ServiceSpec,
  published: number,
  mode: "ingress" | "host" = "ingress",
) => ({
  ...spec,
  ports: [{ name: "", protocol: "tcp", mode, published, target: 80 } as const],
});
const withOption = (key: string, value: string, routes = "b.test:80") =>
  routedSpec("shop_api", routes, { [`shoal.http.${key}`]: value });

test.each([
  ["a.test belongs to another stack", routedSpec("blog_web", "A.test./blog:80")],
  ["a.test belongs to another stack", routedSpec("solo", "a.test/solo:80")],
  ["www.a.test belongs to another stack", routedSpec("blog_web", "www.a.test:80")],
  [
    "a.test belongs to another stack",
    routedSpec("solo", "b.test:80", { "shoal.http.redirect": "a.test" }),
  ],
  ["shop_web already has the route a.test;", routedSpec("shop_api", "a.test/:81")],
  ["shop_web already has the route www.a.test;", withOption("redirect", "www.a.test")],
  ["another value of shoal.http.tls", withOption("tls", "dns", "a.test/api:80")],
  ["the name of the swarm's dashboard", routedSpec("solo", "board.test:80")],
  ["secret missing does not exist", withOption("auth", "missing")],
  ["secret missing does not exist", withOption("tls", "missing")],
  ["text is not a valid password file: line 1", withOption("auth", "text")],
  ["must contain both a certificate and its private key", withOption("tls", "text")],
  ["cannot publish port 443", publishing(routedSpec("solo", null), 443)],
  ["cannot publish port 80", publishing(routedSpec("solo", null), 80, "host")],
])("a service is refused with the words %j", async (words, spec) => {
  const swarm = new RouteFixture();
  await swarm.configure({ builtInHosts: { dashboard: "board.test", registry: null } });
  const labels = { "shoal.http.redirect": "www.a.test", "shoal.http.tls": "internal" };
  await swarm.put(routedSpec("shop_web", "a.test:80", labels));
  swarm.addSecret("text", "text");
  expect(() => swarm.decide(spec)).toThrow(words);
  try {
    swarm.decide(spec);
  } catch (error) {
    const hidden = hideMentions(String(error), () => true);
    if (words.includes("another stack")) expect(hidden).not.toContain("shop");
  }
});

test("the services of a stack share a name, and one of them chooses its certificate", async () => {
  const swarm = new RouteFixture();
  await swarm.put(routedSpec("shop_web", "a.test:80", { "shoal.http.redirect": "www.a.test" }));
  await swarm.put(withOption("tls", "dns", "a.test/api:81"));
  expect(swarm.listServed("a.test")).toEqual(["/ shop_web", "/api shop_api"]);
  expect(decideClaim(swarm.view, "a.test")?.source.kind).toBe("acme-dns");
  expect(toProxyHost(swarm.view, "www.a.test")).toMatchObject({
    isHttps: true,
    routes: [{ target: { kind: "redirect", host: "a.test", isHttps: true } }],
  });
});

test("a service cannot leave its stack with a name that the stack still uses", async () => {
  const swarm = new RouteFixture();
  await swarm.put(routedSpec("shop_web", "a.test:80"));
  await swarm.put(routedSpec("shop_api", "a.test/api:80"));
  const moved = routedSpec("shop_api", "a.test/api:80", { "com.docker.stack.namespace": "blog" });
  expect(() => swarm.decide(moved)).toThrow("another stack");
  await swarm.remove("shop_web");
  await swarm.put(moved);
  expect(swarm.listServed("a.test")).toEqual(["/api shop_api"]);
});

test.for([
  ["canaries", { "shoal.canary": "1" }, "pause", true],
  ["an automatic rollback", {}, "rollback", true],
  ["no automatic way back", {}, "pause", false],
] as const)(
  "a name that an update with %s drops is reserved until the update ends",
  async ([, labels, failureAction, isReserved]) => {
    const swarm = new RouteFixture();
    const update = { ...defaultUpdate, failureAction };
    const before = { ...routedSpec("shop_web", "a.test:80", labels), update };
    await swarm.put(before);
    await swarm.put({ ...routedSpec("shop_web", "b.test:81", labels), update });
    expect(swarm.service("shop_web").updateStatus?.state).toBe("updating");
    const claim = () => swarm.decide(routedSpec("blog_web", "a.test:80"));
    if (isReserved) expect(claim).toThrow("a.test is reserved for another stack");
    else expect(claim).not.toThrow();
    expect(() => swarm.decide(routedSpec("shop_api", "a.test:80"))).not.toThrow();
    if ("shoal.canary" in labels) {
      const now = swarm.cluster.clock.now();
      swarm.commit(controlRollout(swarm.view, "shop_web", "promote", now).group);
    }
    await swarm.cluster.clock.advance(60_000);
    expect(claim).not.toThrow();
  },
);

test("a service can replace its port 80 by a route, and can be scaled while the proxy is off", async () => {
  const swarm = new RouteFixture();
  await swarm.put(publishing(routedSpec("web", null), 80, "host"));
  expect(() => swarm.decide(routedSpec("api", "b.test:80"))).toThrow("published by service web");
  const spec = routedSpec("web", "a.test:80");
  await swarm.put(spec);
  await swarm.configure({ mode: "off" });
  await swarm.put({ ...spec, mode: { kind: "replicated", replicas: 2 } });
  expect(swarm.cluster.running(swarm.service("web").id)).toHaveLength(2);
});

test("a route uses the passwords of its stack, and admits nobody once they are gone", async () => {
  const swarm = new RouteFixture();
  swarm.addSecret("users", passwordLine.replace("ana", "other"));
  swarm.addSecret("shop_users", passwordLine);
  await swarm.put(withOption("auth", "users"));
  const listUsers = () =>
    toProxyService(swarm.view, swarm.service("shop_api").id)?.passwords?.map(({ user }) => user);
  expect(listUsers()).toEqual(["ana"]);
  expect(() => removeFile(swarm.view, "secrets", "shop_users")).toThrow("shop_api");
  swarm.commit(removeFile(swarm.view, "secrets", "users").group);
  // The removal can have been decided before the service got its label.
  const secret = findSecret(swarm.view, ["shop_users"]);
  swarm.commit(secret === undefined ? [] : [removeRow("secrets", secret)]);
  expect(listUsers()).toEqual([]);
});

test("the outputs of the advised htpasswd and cat commands are accepted", async () => {
  const swarm = new RouteFixture();
  // This is what htpasswd 2.4 has printed for `htpasswd -nB ana`.
  swarm.addSecret("users", "ana:$2y$05$IxQgCjQqELS.ghhSEn3IB.lnWknM/osrEJGUQ.UaizpnzJPu23d7a\n\n");
  const pem = (kind: string) => `-----BEGIN ${kind}-----\nAAAA\n-----END ${kind}-----\n`;
  swarm.addSecret("site", pem("CERTIFICATE") + pem("CERTIFICATE") + pem("EC PRIVATE KEY"));
  await swarm.put(
    routedSpec("web", "a.test:80", { "shoal.http.auth": "users", "shoal.http.tls": "site" }),
  );
  expect(toProxyService(swarm.view, swarm.service("web").id)?.passwords).toMatchObject([
    { user: "ana" },
  ]);
});

test.each([
  ["auth", passwordLine, "is not a valid password file: line 1"],
  ["tls", "-----BEGIN CERTIFICATE-----\n-----BEGIN PRIVATE KEY-----", "must contain both"],
])("a secret in shoal.http.%s is renewed only with usable content", async (key, good, words) => {
  const swarm = new RouteFixture();
  swarm.addSecret("shop_file", good);
  await swarm.put(withOption(key, "file"));
  const { id, meta, spec } = lookUp(swarm.view, "secrets", "shop_file");
  const renew = (text: string) => {
    const renewed = { ...spec, labels: { "shoal.renew": "auto" }, data: btoa(text) };
    return updateFile(
      swarm.view,
      "secrets",
      id,
      meta.version,
      renewed,
      systemRandom,
      0 as InstantMs,
    );
  };
  expect(() => renew("bob:plain")).toThrow(`the new content ${words}`);
  expect(renew(`${good}\n`).group).not.toEqual([]);
});

test("a route without TLS leaves the certificate to the other routes of its name", async () => {
  const swarm = new RouteFixture();
  await swarm.put(withOption("tls", "off", "a.test/api:80"));
  expect(toProxyHost(swarm.view, "a.test")?.isHttps).toBe(false);
  await swarm.put(routedSpec("shop_web", "a.test:80"));
  expect(toProxyHost(swarm.view, "a.test")?.isHttps).toBe(true);
  const isPlain = (name: string) =>
    toProxyService(swarm.view, lookUp(swarm.view, "services", name).id)?.isPlainHttp;
  expect(["shop_api", "shop_web"].map(isPlain)).toEqual([true, undefined]);
});

const withContainerLabels = (spec: ServiceSpec, labels: Record<string, string>): ServiceSpec => ({
  ...spec,
  task: { ...spec.task, container: { ...spec.task.container, labels } },
});
const withLabel = (target: string, key: string, routes: string | null = "a.test:80") =>
  target === "service"
    ? routedSpec("shop_web", routes, { [key]: "users" })
    : withContainerLabels(routedSpec("shop_web", routes), { [key]: "users" });

test.each([
  ["container", "shoal.http.auth", true],
  ["container", "shoal.http.allow", true],
  ["container", "shoal.http.alow", true],
  ["service", "shoal.http.alow", true],
  ["service", "shoal_http_auth", true],
  ["service", "shaol.http.allow", true],
  ["service", " shoal.http.auth", true],
  ["service", "shoal.http.auth ", true],
  ["service", "Shoal.HTTP.Auth", true],
  ["service", "shoal.https.auth", true],
  ["service", "shoal.auth", true],
  ["service", "shoal.http.basicauth.users", true],
  ["service", "shoal.http.ipwhitelist", true],
  ["service", "shoal.http.stiky", false],
  ["service", "shoal.http.colour", false],
  ["container", "shoal.http.sticky", false],
])(
  "the %s label %j is refused with a route; if stored, it closes it: %s",
  async (target, key, closes) => {
    const swarm = new RouteFixture();
    const spec = withLabel(target, key);
    const words = closes ? "would be open to everyone" : "would ignore a label";
    expect(() => swarm.decide(spec)).toThrow(
      `${words}, because ${target} label "${key}" has no effect`,
    );
    await swarm.put(withLabel(target, key, null));
    expect(() => swarm.decide(spec)).toThrow(words);
    // An earlier release has accepted it.
    swarm.commit([updateRow("services", swarm.service("shop_web"), { spec })]);
    const { allowedSubnets } = toProxyService(swarm.view, swarm.service("shop_web").id) ?? {};
    expect(allowedSubnets).toEqual(closes ? [] : null);
    const scaled = { ...spec, mode: { kind: "replicated", replicas: 2 } } as const;
    expect(() => swarm.decide(scaled)).not.toThrow();
  },
);

test("a stored restriction with an invalid value closes the route", async () => {
  const swarm = new RouteFixture();
  await swarm.put(routedSpec("shop_web", "a.test:80"));
  const spec = withLabel("service", "shoal.http.allow");
  swarm.commit([updateRow("services", swarm.service("shop_web"), { spec })]);
  expect(toProxyService(swarm.view, swarm.service("shop_web").id)?.allowedSubnets).toEqual([]);
});

test("labels of other programs, and copies of a service's labels on its container, are accepted", async () => {
  const swarm = new RouteFixture();
  const own = { "shoal.http": "a.test:80", "shoal.http.allow": "192.0.2.0/24" };
  const others = { "shop.http.auth": "x", "traefik.http.auth": "x", "shoal.prioriti": "1" };
  await swarm.put(withContainerLabels(routedSpec("web", null, { ...own, ...others }), own));
  expect(toProxyService(swarm.view, swarm.service("web").id)?.allowedSubnets).toHaveLength(1);
});

const aPasswordFile = (count: number, cost: number) =>
  Array.from({ length: count }, (_, index) => `u${index}:$2y$${cost}$${"a".repeat(53)}`).join("\n");

test("the password files of all stacks share one limit, in which a secret counts once", async () => {
  const swarm = new RouteFixture();
  const protect = (name: string, secret: string) =>
    routedSpec(name, `${name.replace("_", "-")}.test:80`, { "shoal.http.auth": secret });
  swarm.addSecret("huge", aPasswordFile(200, 12));
  expect(() => swarm.decide(protect("shop_web", "huge"))).toThrow(
    "label shoal.http.auth: the proxies would need about 74 s to load the password files of all services, and the limit is 20 s",
  );
  for (const name of ["first", "second"]) swarm.addSecret(name, aPasswordFile(40, 12));
  for (const name of ["shop_web", "shop_api"]) await swarm.put(protect(name, "first"));
  expect(() => swarm.decide(protect("blog_web", "second"))).toThrow("about 30 s");
  expect(() => swarm.decide(protect("shop_api", "second"))).toThrow("about 30 s");
  await swarm.remove("shop_api");
  await swarm.put(protect("shop_web", "second"));
  swarm.addSecret("cheap", passwordLine);
  await swarm.put(protect("blog_web", "cheap"));
  const renew = (name: string, text: string) => {
    const secret = lookUp(swarm.view, "secrets", name);
    checkSecretRenewal(swarm.view, secret, { ...secret.spec, data: btoa(text) });
  };
  expect(() => renew("cheap", aPasswordFile(60, 10))).toThrow(
    "keeps its content, because service blog_web",
  );
  expect(() => renew("second", aPasswordFile(200, 10))).not.toThrow();
});

test("a swarm that exceeds the limit for password files can lower its use", async () => {
  const swarm = new RouteFixture();
  for (const count of [70, 60]) swarm.addSecret(`users${count}`, aPasswordFile(count, 12));
  await swarm.put(routedSpec("shop_api", "b.test:80"));
  swarm.commit([
    updateRow("services", swarm.service("shop_api"), { spec: withOption("auth", "users70") }),
  ]);
  expect(() => swarm.decide(withOption("auth", "users60"))).not.toThrow();
});
