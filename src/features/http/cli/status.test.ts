/** Runs the commands that show routes, and `shoal http renew`. */
import { describe, expect, test, vi } from "vitest";
import { after } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { runToCompletion } from "../../../lib/steps.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import { certificateFamilies, proxyFamilies } from "../../../metrics/http.ts";
import { writeLines } from "../../../metrics/text.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import type { Action } from "../../../store/types.ts";
import { anEntryNode, HttpFixture, passwordFile } from "../backend/testing/http-fixture.ts";
import { describeRoutes } from "../control/status.ts";
import { listHttpWarnings } from "../control/warnings.ts";
import { formatErrorRate, formatLatency, formatRate } from "../model/format.ts";
import type { HttpHost } from "../model/host.ts";
import type { RouteTraffic } from "../model/traffic.ts";
import { judgeRenewal } from "./renew.ts";

const swarm = new HttpFixture();
const view = () => swarm.access.store.view();
const now = () => swarm.access.clock.now();
const commit = (...actions: Action[]) => swarm.access.proposer.commit(actions);
const serveShop = (labels = {}) =>
  swarm.serve("shop_web", { "shoal.http": "shop.test:8000", ...labels });
const serveBlog = () => swarm.serve("blog_web", { "shoal.http": "blog.test:80" });
const list = async (flags = "", user = "root") =>
  (await swarm.shoal(`http ls ${flags}`.trim(), user)).out;
const readRoute = async (user = "root") => JSON.parse(await list("--format json", user));
const aFailure = (failureCount = 1) => ({
  reason: "the CA is down",
  failureCount,
  nextAttemptAt: after(now(), 60_000),
});

test("lists routes, redirects and Shoal's own routes", async () => {
  await swarm.shoal("swarm update --http-dashboard dash.test --https-port 8443");
  await serveShop({
    "shoal.http": "shop.test:8000, shop.test/api:9000",
    "shoal.http.redirect": "www.shop.test",
  });
  await swarm.serve("blog_web", { "shoal.http": "blog.test:80", "shoal.http.tls": "off" });
  const clock = vi.spyOn(Date, "now").mockReturnValue(now());
  const table = await list().finally(() => clock.mockRestore());
  expect(table).toBe(`\
ROUTE           SERVICE         READY     CERTIFICATE     REQ/S     5XX       P95       STATUS
blog.test       blog_web:80     1/1       off             -         -         -         serving
dash.test       (dashboard)     -         Test CA (80d)   -         -         -         serving
shop.test       shop_web:8000   1/1       Test CA (80d)   -         -         -         serving
shop.test/api   shop_web:9000   1/1       Test CA (80d)   -         -         -         serving
www.shop.test   -> shop.test    -         Test CA (80d)   -         -         -         serving
`);
  expect(await list("-q blog_web")).toBe("blog.test\n");
  expect(await list("-f stack=shop -f host=shop.test --format {{.URL}},{{.Serial}}")).toBe(
    "https://shop.test:8443,0a\nhttps://shop.test:8443/api,0a\n",
  );
  expect((await swarm.shoal("http ls nope")).err).toContain("not found");
  expect((await swarm.shoal("http ls -f a=b")).err).toContain("invalid filter 'a'");
});

describe("a route states why it does not serve, and its advice works:", () => {
  test("the proxy is off", async () => {
    await serveShop();
    await swarm.shoal("swarm update --http off");
    const { Status, Reason } = await readRoute();
    expect(Status).toBe("waiting: proxy off");
    await swarm.follow(Reason);
    expect((await readRoute()).Status).toBe("serving");
  });

  test("no entry node serves, and only admins see the cause", async () => {
    await serveShop();
    swarm.setProxy("w1", { isServing: false, problem: "port 443 is used by nginx" });
    const [admin, user] = [await readRoute(), await readRoute("viewer")];
    expect(admin).toMatchObject({ State: "waiting", Reason: expect.stringContaining("nginx") });
    expect(user.Reason).not.toContain("nginx");
    expect(await swarm.follow(user.Reason)).toMatch(/failed\n\nw1: port 443 is used by nginx/);
    expect(listHttpWarnings(view(), now())).toEqual([
      "WARNING: Entry node w1 serves no HTTP route: port 443 is used by nginx",
    ]);
  });

  test("one of the entry nodes is down", async () => {
    await serveShop();
    commit(insertRow("nodes", anEntryNode("w2", { state: "down" })));
    const { State, Reason } = await readRoute();
    expect(State).toBe("degraded");
    expect(await swarm.follow(Reason)).toMatch(/w1 .* serving\nw2 .* down/);
  });

  test("the daemon of an entry node is stopped", async () => {
    await serveShop();
    commit(insertRow("nodes", anEntryNode("w2", { state: "disconnected" })));
    const { State, Reason } = await readRoute();
    expect([State, Reason]).toEqual(["degraded", expect.stringContaining("w2: its daemon is")]);
    expect(await swarm.follow(Reason)).toMatch(/w1 .* serving\nw2 .* disconnected/);
    expect(listHttpWarnings(view(), now())).toEqual([
      expect.stringContaining("w2 gets no changes"),
    ]);
  });

  test("the last node that met the constraints is gone", async () => {
    await serveShop();
    await swarm.shoal("swarm update --http-constraint-add node.hostname==w1");
    commit(removeRow("nodes", lookUp(view(), "nodes", "w1")));
    expect(await swarm.follow((await readRoute()).Reason)).toContain("node.hostname==w1");
    expect(listHttpWarnings(view(), now())).toEqual([expect.stringContaining("No node meets")]);
  });

  test("no task is ready", async () => {
    await serveShop();
    const task = lookUp(view(), "tasks", "shop_web1");
    commit(updateRow("tasks", task, { status: { ...task.status, isUnready: true } }));
    const { Status, Tasks, Reason } = await readRoute();
    expect([Status, Tasks]).toEqual(["waiting: no ready task", "0/1"]);
    expect(await swarm.follow(Reason)).toContain("shop_web");
  });

  test("a restriction is misspelled, which the deployer's own warnings name too", async () => {
    await serveShop();
    await serveBlog();
    for (const name of ["shop_web", "blog_web"]) {
      const { spec } = swarm.service(name);
      const labels = { ...spec.labels, shoal_http_allow: "192.0.2.0/24" };
      commit(updateRow("services", swarm.service(name), { spec: { ...spec, labels } }));
    }
    expect(await list()).toMatch(
      /ACCESS +STATUS\n.* closed +waiting\n[\s\S]*: the route refuses all requests, because service label "shoal_http_allow" has no effect: .*"shoal.http.allow"/,
    );
    const { Warnings } = JSON.parse((await swarm.access.call("deployer", "GET", "/info")).text);
    expect(Warnings).toEqual([
      expect.stringContaining('shop_web: service label "shoal_http_allow"'),
    ]);
    await swarm.shoal("service update -d --label-add shoal.http.allow=192.0.2.0/24 shop_web");
    expect(await list("--format {{.Access}},{{.State}} shop_web")).toBe("allow,serving\n");
  });

  test("the password file is gone", async () => {
    await swarm.createSecret("pw", passwordFile);
    await serveShop({ "shoal.http.auth": "pw" });
    commit(removeRow("secrets", lookUp(view(), "secrets", "pw")));
    expect(await list()).toContain("\n\nshop.test: no user can sign in: secret pw does not exist");
  });

  test.for([
    [
      null,
      true,
      "waiting",
      /^there is no certificate yet: the CA is down; the next attempt is at 2023/,
    ],
    [-1, false, "waiting", /^the certificate expired at 2023/],
    [10, false, "degraded", /^the certificate expires at 2023/],
    [25, true, "degraded", /has not been replaced yet: the CA is down/],
  ] as const)("a certificate with %s days left", async ([days, isFailing, State, reason]) => {
    await serveShop();
    expect(listHttpWarnings(view(), now())).toEqual([]);
    const certificate = days === null ? null : swarm.aCertificate(days);
    swarm.setHost("shop.test", { certificate, issuance: isFailing ? aFailure() : null });
    const route = await readRoute();
    expect(route).toMatchObject({ State, Reason: expect.stringMatching(reason) });
    expect(listHttpWarnings(view(), now())).toEqual([`WARNING: shop.test: ${route.Reason}`]);
  });

  test("the swarm's DNS job fails, whose errors only admins see", async () => {
    await swarm.create("blog_dns", {}, "root", { Mode: { ReplicatedJob: {} } });
    await swarm.shoal("swarm update --acme-dns-job blog_dns");
    await serveShop({ "shoal.http.tls": "dns" });
    const issuance = { ...aFailure(), reason: "the DNS job blog_dns has failed: bad token" };
    swarm.setHost("shop.test", { issuance });
    expect((await readRoute()).Reason).toContain("bad token");
    const { text } = await swarm.access.call("deployer", "GET", "/shoal/v1/http/routes");
    expect(text).toContain("the swarm's DNS job has not created the record");
    expect(text).not.toMatch(/blog|token/);
  });

  test("another stack has the name, which the user does not learn", async () => {
    await serveBlog();
    await serveShop();
    const service = swarm.service("shop_web");
    const labels = { ...service.spec.labels, "shoal.http": "blog.test:8000" };
    commit(updateRow("services", service, { spec: { ...service.spec, labels } }));
    const { text } = await swarm.access.call("viewer", "GET", "/shoal/v1/http/routes");
    expect(JSON.parse(text).Routes).toMatchObject([
      {
        Service: "shop_web",
        State: "waiting",
        Certificate: null,
        Problems: [{ Summary: "conflict" }],
      },
    ]);
    expect(text.replaceAll("blog.test", "")).not.toContain("blog");
  });
});

test("docker info lists ten problems of each kind, and the commands that list the rest", async () => {
  const names = Array.from({ length: 12 }, (_, index) => `n${index}`);
  await serveShop({ "shoal.http": names.map((name) => `${name}.test:80`).join(",") });
  for (const name of names) {
    swarm.setHost(`${name}.test`, { issuance: aFailure() });
    commit(insertRow("nodes", anEntryNode(name, { state: "down" })));
  }
  const warnings = listHttpWarnings(view(), now());
  expect(warnings).toHaveLength(22);
  expect(await swarm.follow(warnings[10] ?? "")).toContain("n11: the node is down");
  expect(await swarm.follow(warnings[21] ?? "")).toContain("and 9 more: the certificate is valid");
});

test("the lists answer without a leader", async () => {
  await serveShop();
  const propose = vi.spyOn(swarm.access.proposer, "propose");
  propose.mockRejectedValue(failure("unavailable", "the swarm does not have a leader"));
  try {
    expect(await swarm.shoal("http ls -q shop_web")).toEqual({
      code: 0,
      out: "shop.test\n",
      err: "WARNING: This manager cannot reach a leader, so the list may be outdated.\n",
    });
    expect(await swarm.shoal("http nodes -q")).toMatchObject({
      out: "w1\n",
      err: expect.stringContaining("may be outdated"),
    });
  } finally {
    propose.mockRestore();
  }
});

describe("traffic", () => {
  const traffic = (isCanary: boolean, errors: number): RouteTraffic => ({
    route: "shop.test",
    serviceId: swarm.service("shop_web").id,
    isCanary,
    counts: {
      statuses: [0, 300 - errors, 0, 0, errors],
      latencies: [270, 0, 20, 0, 0, 0, 0, 0, 0, 0, 10],
      totalMs: 1500,
    },
  });

  test.each([
    [0, "serving"],
    [29, "serving"],
    [30, "degraded"],
  ])(
    "with %i of 300 requests that reached no task makes the route %s",
    async (unreached, state) => {
      await serveShop();
      const sample = traffic(false, unreached);
      const routes = [{ ...sample, counts: { ...sample.counts, unreached } }];
      const [route] = runToCompletion(
        describeRoutes(view(), { now: now(), traffic: { windowMs: 60_000, routes }, user: null }),
      );
      expect(route?.State).toBe(state);
      expect(route?.Problems.map(({ Message }) => Message.includes("port 8000; check"))).toEqual(
        state === "serving" ? [] : [true],
      );
    },
  );

  test("of both versions is added up for the route", async () => {
    await serveShop();
    const recent = { windowMs: 60_000, routes: [traffic(false, 0), traffic(true, 15)] };
    const [route] = runToCompletion(
      describeRoutes(view(), { now: now(), traffic: recent, user: null }),
    );
    const formats = [formatRate, formatErrorRate, formatLatency];
    expect(formats.map((format) => format(route?.Traffic ?? null))).toEqual(["10", "2.5%", "25ms"]);
  });

  test("and certificates are metrics", async () => {
    await serveShop();
    swarm.setHost("shop.test", { issuance: aFailure(3) });
    const proxy = {
      status: { isServing: true, problem: null },
      totals: () => [traffic(true, 15), { ...traffic(true, 15), serviceId: "removed" }],
      getServiceName: (id: string) => view().table("services").get(id)?.spec.name,
    };
    const families = [proxyFamilies(proxy), certificateFamilies(view())].flatMap((s) =>
      runToCompletion(s),
    );
    const labels = 'route="shop.test",service_name="shop_web",version="canary"';
    const lines = [...writeLines(families)].join("").split("\n");
    expect(lines).toEqual(
      expect.arrayContaining([
        "shoal_http_proxy_serving 1",
        `shoal_http_responses_total{${labels},code="5xx"} 15`,
        `shoal_http_response_duration_seconds_bucket{${labels},le="0.025"} 290`,
        `shoal_http_response_duration_seconds_sum{${labels}} 1.5`,
        `shoal_http_response_duration_seconds_count{${labels}} 300`,
        'shoal_http_certificate_expiry_timestamp_seconds{host="shop.test",source="internal"} 1706912000',
        'shoal_http_certificate_failures{host="shop.test",source="internal"} 3',
      ]),
    );
    expect(lines.join()).not.toContain('service_name=""');
    expect(runToCompletion(proxyFamilies({ ...proxy, status: undefined }))).toEqual([]);
  });
});

test("shoal top lists the routes with a problem first", async () => {
  await serveBlog();
  await serveShop();
  swarm.setHost("shop.test", { certificate: null });
  expect((await swarm.shoal("top")).out).toMatch(
    /ROUTE +REQ\/S +5XX +P95 +CERT +STATE\nshop.test .* waiting: no certificate\nblog.test .* serving\n/,
  );
});

describe("renew", () => {
  /** Plays the leader's issuer, which answers the request. */
  async function renew(answer: Partial<HttpHost>) {
    const unwatch = swarm.access.store.watch(() => {
      if (swarm.host("shop.test").renewalRequestedAt === null) return;
      setImmediate(() => swarm.setHost("shop.test", { ...answer, renewalRequestedAt: null }));
    });
    return await swarm.shoal("http renew Shop.test", "operator").finally(unwatch);
  }

  test("waits for the new certificate, and is audited", async () => {
    await serveShop();
    expect(await renew({ certificate: swarm.aCertificate(90, "0b") })).toEqual({
      code: 0,
      out: "shop.test: renewed by Test CA, valid until 2024-02-12T22:13:20Z\n",
      err: "",
    });
    expect(swarm.access.audit.at(-1)).toMatchObject({
      User: "operator",
      Verb: "renew",
      Object: "shop.test",
      Stack: "shop",
    });
  });

  test("reports the failure of its own attempt", async () => {
    await serveShop();
    swarm.setHost("shop.test", { issuance: { ...aFailure(1), reason: "an earlier failure" } });
    expect(await renew({ issuance: aFailure(2) })).toEqual({
      code: 1,
      out: "",
      err: "shop.test: not renewed: the CA is down; the next attempt is at 2023-11-14T22:14:20Z\n",
    });
  });

  test.for([
    [1_000, "2000-01-01T01:00:00Z", "pending", ""],
    [10_000, null, "pending", "limited"],
    [
      10_000,
      "2000-01-01T01:00:00Z",
      "failed",
      "limited; the next attempt is at 2000-01-01T01:00:00Z",
    ],
    [600_000, null, "failed", "limited; the leader keeps trying"],
  ] as const)("after %i ms with the next attempt at %s is %s", ([ms, NextAttempt, state, text]) => {
    const Issuance = { Requested: true, Reason: "limited", Failures: 1, NextAttempt };
    const request = { Host: "shop.test", Serial: "", Failures: 1 };
    const nowMs = Date.parse("2000-01-01T00:00:00Z");
    expect(judgeRenewal(request, { Certificate: null, Issuance }, nowMs, ms)).toEqual({
      state,
      text,
    });
  });

  test("covers only the user's names that the swarm can renew", async () => {
    await serveBlog();
    await serveShop();
    await swarm.serve("shop_off", { "shoal.http": "off.test:80", "shoal.http.tls": "off" });
    await swarm.createSecret("cert", "-----BEGIN CERTIFICATE----- PRIVATE KEY-----");
    await swarm.serve("shop_own", { "shoal.http": "own.test:80", "shoal.http.tls": "cert" });
    const run = (line: string, user = "operator") => swarm.shoal(`http renew ${line}`, user);
    const digest = swarm.access.store.digest();
    expect((await run("shop.test off.test")).err).toContain("shoal.http.tls is off");
    expect((await run("own.test")).err).toContain("it comes from a secret");
    expect((await run("blog.test")).err).toBe((await run("none.test")).err.replace("none", "blog"));
    expect((await run("shop.test", "viewer")).err).toContain("the role operator");
    expect((await run("--all shop.test")).err).toContain("either host names or --all");
    expect(await swarm.follow((await run("none.test", "root")).err)).toContain("shop.test");
    expect(swarm.access.store.digest()).toBe(digest);
    expect((await run("--all --detach")).out).toBe("shop.test\n");
    expect(swarm.host("blog.test").renewalRequestedAt).toBeNull();
    expect(swarm.host("shop.test").renewalRequestedAt).toBe(now());
  });
});
