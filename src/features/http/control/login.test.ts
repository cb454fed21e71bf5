import { expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { assessService } from "../../../manager/health/service-health.ts";
import { healthyPlan } from "../../../manager/testing/cluster-fixture.ts";
import { startLeader } from "../../../manager/testing/route-leader.ts";
import { testDescription } from "../../../manager/testing/rows.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import { restrictView } from "../../access/control/visibility.ts";
import { findAuthService } from "./forward-auth.ts";
import { withLoginProblem } from "./login.ts";
import { getHttpSettings } from "./lookup.ts";
import { resolveRoutes, toProxyService } from "./routes.ts";
import { warnAboutRoutes } from "./spec-warnings.ts";
import { describeTarget, findServiceProblem } from "./target-status.ts";
import { passwordLine, RouteFixture, routedSpec } from "./testing/route-fixture.ts";

const staff = "corp:groups=staff";
const site = (rules = staff, labels: Labels = {}) =>
  routedSpec("shop_web", "a.test:80", { "shoal.http.login": rules, ...labels });

class LoginFixture extends RouteFixture {
  static async create(): Promise<LoginFixture> {
    const swarm = new LoginFixture();
    swarm.addIssuer("corp");
    swarm.addSecret("users", passwordLine);
    await swarm.nameDashboard("swarm.test");
    return swarm;
  }

  addIssuer(name: string, siteKey = `key of ${name}`, hasClient = true): void {
    const client = hasClient ? { id: "shoal", secretName: null, scopes: [] } : null;
    const spec = { name, url: `https://${name}.test`, caPem: null, client };
    this.commit([insertRow("issuers", { id: name, spec, ownerClaims: [], flowKey: "", siteKey })]);
  }

  removeIssuer(name: string): void {
    this.commit(
      [...this.view.table("issuers").by("name", name)].map((row) => removeRow("issuers", row)),
    );
  }

  nameDashboard(dashboard: string | null): Promise<void> {
    return this.configure({ builtInHosts: { dashboard, registry: null } });
  }

  /** Writes the spec without the checks, as an earlier release has. */
  async store(spec: ServiceSpec): Promise<void> {
    await this.put(routedSpec("shop_web", "a.test:80"));
    this.commit([updateRow("services", this.service("shop_web"), { spec })]);
  }

  get sent() {
    return toProxyService(this.view, this.service("shop_web").id);
  }

  /** Returns what `shoal http ls`, `docker info` and `shoal service explain` say. */
  describe() {
    const service = this.service("shop_web");
    const health = runToCompletion(assessService(service, this.view, this.cluster.clock.now()));
    return {
      problem: findServiceProblem(this.view, service, 1),
      warnings: warnAboutRoutes(service.spec, this.view),
      health,
    };
  }
}

test("the proxies get the subnets only with the login, so one that ignores it admits nobody", async () => {
  const swarm = await LoginFixture.create();
  await swarm.put(site(staff, { "shoal.http.allow": "192.0.2.0/24", "shoal.http.public": "/a" }));
  expect(swarm.sent).toMatchObject({
    allowedSubnets: [],
    login: { site: { secret: expect.any(String) }, allowedSubnets: ["192.0.2.0/24"] },
  });
  const status = resolveRoutes(swarm.view, "a.test").map((route) =>
    describeTarget(route, getHttpSettings(swarm.view), true),
  );
  expect(status).toMatchObject([{ Restrictions: ["allow", "login"] }]);
  expect(swarm.describe()).toMatchObject({
    problem: null,
    warnings: [],
    health: { state: "healthy", error: null },
  });
});

test("a user who cannot see the issuers gets the same verdict", async () => {
  const swarm = await LoginFixture.create();
  await swarm.put(site());
  const rights = { stacks: [], shares: [], ports: [], grants: [] };
  const view = restrictView(swarm.view, { name: "ana", role: "viewer", ...rights });
  const verdict = swarm.describe().health;
  const context = { service: swarm.service("shop_web"), blocked: null, view };
  expect(withLoginProblem(verdict, { ...context, now: swarm.cluster.clock.now() })).toEqual(
    verdict,
  );
});

test("the proxies learn of each change of the rules, the issuers and the dashboard's name", async () => {
  const swarm = await LoginFixture.create();
  await swarm.put(site());
  const leader = startLeader(swarm.cluster, ["n1"]);
  const secrets: (string | null | undefined)[] = [];
  for (const change of [
    () => {},
    () => swarm.nameDashboard(null),
    () => swarm.nameDashboard("other.test"),
    () => swarm.removeIssuer("corp"),
    () => swarm.addIssuer("corp", "new key"),
    () => swarm.put(site("corp:groups=admins")),
  ]) {
    await change();
    await swarm.settle();
    const { sent } = leader.agent("n1");
    const services = sent.flatMap((message) => (message.kind === "http" ? message.services : []));
    secrets.push(services.at(-1)?.login?.site?.secret ?? null);
  }
  const [first, , , , renewed, changed] = secrets;
  expect(secrets).toEqual([first, null, first, null, renewed, changed]);
  expect(new Set([first, renewed, changed, null]).size).toBe(4);
});

test("an entry node of an earlier release gets no key, and blocks the label", async () => {
  const swarm = await LoginFixture.create();
  await swarm.put(site());
  const leader = startLeader(swarm.cluster, ["n1"]);
  await swarm.settle();
  const description = testDescription({ hostname: "n1", featureLevel: featureLevels.scaling });
  swarm.cluster.setNode("n1", { description });
  await swarm.settle();
  const sent = leader.agent("n1").sent.findLast((message) => message.kind === "http");
  expect(sent?.services).toMatchObject([{ allowedSubnets: [] }]);
  expect(JSON.stringify(sent)).not.toContain("key of corp");
  expect(swarm.describe().problem?.Summary).toBe("entry node too old");
  expect(() =>
    swarm.decide(routedSpec("blog", "b.test:80", { "shoal.http.login": staff })),
  ).toThrow("entry node n1 runs an earlier release");
});

test.each<[string, string, (swarm: LoginFixture) => unknown]>([
  ["its issuer", "issuer corp does not exist", (swarm) => swarm.removeIssuer("corp")],
  ["the dashboard's name", "--http-dashboard NAME", (swarm) => swarm.nameDashboard(null)],
])("a site without %s says why it is closed, and can be scaled", async (_, reason, remove) => {
  const swarm = await LoginFixture.create();
  await swarm.put(site());
  await remove(swarm);
  const text = expect.stringContaining(reason);
  expect(swarm.sent).toMatchObject({ allowedSubnets: [], login: { site: null } });
  expect(swarm.describe()).toMatchObject({
    problem: { isFatal: true, Message: text },
    warnings: [text],
    health: { state: "degraded", error: text },
  });
  expect(swarm.decide({ ...site(), mode: { kind: "replicated", replicas: 5 } })).not.toEqual([]);
  expect(() => swarm.decide(site("corp:groups=admins"))).toThrow(reason);
});

test("a site that has lost one of its issuers admits the visitors of the other", async () => {
  const swarm = await LoginFixture.create();
  swarm.addIssuer("partner");
  await swarm.put(site(`${staff}; partner:hd=b.test`));
  swarm.removeIssuer("partner");
  const text = expect.stringContaining("issuer partner does not exist");
  expect(swarm.sent?.login?.site?.secret).toContain("key of corp");
  expect(swarm.describe()).toMatchObject({
    problem: { isFatal: false, Message: text },
    warnings: [text],
    health: { state: "healthy", error: text },
  });
});

test.each([
  ["crop:groups=staff", "issuer crop does not exist"],
  [`${staff}; ci:project_id=1`, "issuer ci has no client ID"],
  ["corp", "it would admit everyone"],
  ["true", "it would admit everyone"],
])("the rules %j are refused", async (rules, reason) => {
  const swarm = await LoginFixture.create();
  swarm.addIssuer("ci", "", false);
  expect(() => swarm.decide(site(rules))).toThrow(reason);
});

test.each<[Labels, string]>([
  [{ "shoal.http.tls": "off" }, "a login needs HTTPS"],
  [{ "shoal.http.scheme": "tcp" }, "a.test is a TCP route"],
  [{ "shoal.http": "a.test:80, b.test:81", "shoal.http.scheme": "81=passthrough" }, "TCP route"],
  [{ "shoal.http.auth": "users" }, "shoal.http.auth also decides"],
  [{ "shoal.http.forward-auth": "sso:80" }, "shoal.http.forward-auth also decides"],
])("with %j, the label is refused, and a stored one closes the site", async (labels, reason) => {
  const swarm = await LoginFixture.create();
  expect(() => swarm.decide(site(staff, labels))).toThrow(reason);
  await swarm.store(site(staff, labels));
  expect(swarm.sent).toMatchObject({ allowedSubnets: [], login: { site: null } });
  expect(swarm.describe().problem?.Message).toContain(reason);
});

function withContainerLabels(spec: ServiceSpec, labels: Labels): ServiceSpec {
  return { ...spec, task: { ...spec.task, container: { ...spec.task.container, labels } } };
}

test.each<[Labels, Labels]>([
  [{ "shoal.http.logn": staff }, {}],
  [{ "shoal.login": staff }, {}],
  [{ "shoal.http.require-login": staff }, {}],
  [{ "shoal.http.login": "true" }, {}],
  [{}, { "shoal.http.login": staff }],
])("the slip %j %j is refused, and a stored one closes the site", async (labels, ofContainer) => {
  const swarm = await LoginFixture.create();
  const spec = withContainerLabels(routedSpec("shop_web", "a.test:80", labels), ofContainer);
  expect(() => swarm.decide(spec)).toThrow("shoal.http.login");
  await swarm.store(spec);
  expect(swarm.sent?.allowedSubnets).toEqual([]);
  expect(swarm.sent?.login).toBeUndefined();
});

test("a misspelled restriction beside a login closes the site", async () => {
  const swarm = await LoginFixture.create();
  await swarm.store(site(staff, { "shoal.http.alow": "192.0.2.0/24" }));
  expect(swarm.sent?.login?.allowedSubnets).toEqual([]);
});

test.each(["shoal.http.log", "shoal.http.logs"])("a stored %s closes nothing", async (key) => {
  const swarm = await LoginFixture.create();
  await swarm.store(routedSpec("shop_web", "a.test:80", { [key]: "true" }));
  expect(swarm.sent?.allowedSubnets).toBeNull();
});

test("the running version keeps its login until the release step of the next has succeeded", async () => {
  const swarm = await LoginFixture.create();
  swarm.cluster.plan = {
    ...healthyPlan,
    end: ({ oneOff }) => (oneOff === undefined ? null : { afterMs: 20_000, state: "complete" }),
  };
  await swarm.put(site());
  const next = routedSpec("shop_web", "a.test:80", { "shoal.pre_start": '[{"command":["a"]}]' });
  await swarm.put(withContainerLabels(next, { version: "2" }));
  expect(swarm.sent?.login?.site).toEqual({ secret: expect.any(String) });
  await swarm.cluster.clock.advance(20_000);
  expect([swarm.sent?.allowedSubnets, swarm.sent?.login]).toEqual([null, undefined]);
});

test("another stack cannot reach a site with a login by forward authentication", async () => {
  const swarm = await LoginFixture.create();
  await swarm.put(site());
  const asking = routedSpec("blog_web", "b.test:80", { "shoal.http.forward-auth": "shop_web:80" });
  expect(findAuthService(swarm.view, asking)).toContain("is in another stack");
});

test.for<[Labels, number, number]>([
  [{ "shoal.http.login": staff }, 80, 1],
  [{ "shoal.http.auth": "users" }, 80, 1],
  [{ "shoal.http.allow": "192.0.2.0/24" }, 80, 1],
  [{ "shoal.http.login": staff }, 22, 0],
  [{}, 80, 0],
])("a site with %j that publishes its port %i has %i warnings", async ([labels, target, count]) => {
  const { view } = await LoginFixture.create();
  const ports = [{ name: "", protocol: "tcp", target, published: 8080, mode: "ingress" }] as const;
  expect(warnAboutRoutes({ ...routedSpec("shop_web", "a.test:80", labels), ports }, view)).toEqual(
    Array(count).fill(expect.stringContaining("port 8080 reaches the site without")),
  );
});
