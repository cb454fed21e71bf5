import { expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { SiteFixture } from "../../http/control/testing/site-fixture.ts";
import { findTroubles } from "./find-troubles.ts";
import { healthyLeader } from "./node-troubles.ts";
import { describeTrouble } from "./trouble.ts";

function listTroubles({ swarm: { view, cluster } }: SiteFixture) {
  const { troubles } = runToCompletion(findTroubles(view, healthyLeader, cluster.clock.now()));
  return troubles.filter(({ subject }) => subject.kind === "service");
}
const listRules = (site: SiteFixture) =>
  listTroubles(site).map(({ rule, subject }) => `${rule} ${subject.name}`);

test("a failing route is a trouble of its service, and shares the alert of its paused update", async () => {
  const site = await new SiteFixture().start();
  site.fails = (release) => release === 2;
  site.deploy(2);
  await site.run(60);
  const troubles = listTroubles(site);
  expect(listRules(site)).toEqual(["HttpRouteFailing shop_web", "SwarmUpdatePaused shop_web"]);
  expect(new Set(troubles.map(({ key, subject }) => key + subject.stack)).size).toBe(1);
  expect(troubles.map(describeTrouble)).toMatchObject([
    {
      summary: "Site a.test of service shop_web answers with server errors",
      cause: expect.stringContaining("after revision 2 of service shop_web was deployed"),
      advice: expect.stringContaining('Run "shoal service rollback --to 1 shop_web" to go back'),
    },
    { cause: expect.stringContaining("requests got a 5xx status") },
  ]);
});

test("a service without a task has only the alert that says so", async () => {
  const site = await new SiteFixture(1).start();
  site.fails = () => true;
  await site.run(60);
  site.swarm.cluster.plan = { ...site.swarm.cluster.plan, startMs: () => null };
  site.deploy(2);
  await site.run(60);
  expect(listRules(site)).toEqual(["SwarmServiceDown shop_web"]);
});

test("a site whose database is down has only the alert of the database", async () => {
  const site = await new SiteFixture().start();
  await (await site.addDatabase())();
  site.fails = () => true;
  await site.run(60);
  expect(site.service.failingRoutes).toHaveLength(1);
  expect(listRules(site)).toEqual(["SwarmServiceDown shop_db"]);
  await site.swarm.remove("shop_db");
  expect(listRules(site)).toEqual(["HttpRouteFailing shop_web"]);
});

test("a route that refuses all requests is a trouble, even without requests", async () => {
  const site = await new SiteFixture().start();
  site.requestsPerSecond = 0;
  site.deploy(1, { labels: { ...site.service.spec.labels, "shoal.http.forward-auth": "ssso:80" } });
  await site.run(10);
  expect(listTroubles(site).map(describeTrouble)).toMatchObject([
    {
      summary: "Site a.test of service shop_web refuses all requests",
      cause: expect.stringContaining("service ssso does not exist"),
    },
  ]);
});
