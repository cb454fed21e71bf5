// Follows the proxies' reports to the state of a route, and to the outcome of an update.

import { describe, expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { controlRollout } from "../../../manager/control/rollouts.ts";
import { rollBackService } from "../../../manager/control/services.ts";
import { assessService } from "../../../manager/health/service-health.ts";
import { defaultUpdate } from "../../../model/defaults.ts";
import type { RolloutOperation, UpdateConfig } from "../../../model/service.ts";
import { updateRow } from "../../../store/actions.ts";
import { describeRoutes } from "./status.ts";
import { routedSpec } from "./testing/route-fixture.ts";
import { SiteFixture } from "./testing/site-fixture.ts";

function readProblem({ swarm }: SiteFixture): string | undefined {
  const options = { now: swarm.cluster.clock.now(), traffic: null, user: null };
  const [route] = runToCompletion(describeRoutes(swarm.view, options));
  return route?.Problems.find(({ Summary }) => Summary === "server errors")?.Message;
}

function assess({ service, swarm }: SiteFixture) {
  return runToCompletion(assessService(service, swarm.view, swarm.cluster.clock.now()));
}

describe("a route", () => {
  const start = () => new SiteFixture(2, { failureAction: "continue" }).start();

  test.each([
    ["all of 20 requests a second", 20, 1, 45],
    ["a quarter of 20 requests a second", 20, 4, 45],
    ["half of a request every 2 seconds", 0.5, 2, 140],
    ["all of a request every 2 minutes", 1 / 120, 1, 1_330],
  ])("that fails %s is reported with one write, and recovers", async (_, rate, nth, seconds) => {
    const site = await start();
    [site.requestsPerSecond, site.fails] = [rate, (_, request) => request % nth === 0];
    await site.run(seconds);
    expect(readProblem(site)).toMatch(
      /^the errors began at .* UTC, when \d+ of \d+ requests got a 5xx status; run "shoal http logs/,
    );
    const { version } = site.service.meta;
    await site.run(600);
    expect(site.service.meta.version).toBe(version);
    site.fails = () => false;
    await site.run(seconds);
    expect(readProblem(site)).toBeUndefined();
  });

  test.each([
    ["5% of many requests", 20, 600, (request: number) => request % 20 === 0],
    ["every eighth of a few requests", 0.2, 2_000, (request: number) => request % 8 === 0],
    ["a crawler's 20 requests in a row", 2, 600, (request: number) => request % 400 < 20],
    ["all of a handful of requests", 0.05, 170, () => true],
    ["everything for 15 seconds", 20, 300, (request: number) => request > 3_000 && request < 3_300],
  ])("that fails %s causes no write", async (_, rate, seconds, fails) => {
    const site = await start();
    const { version } = site.service.meta;
    [site.requestsPerSecond, site.fails] = [rate, (_, request) => fails(request)];
    await site.run(seconds);
    expect(site.service.meta.version).toBe(version);
  });

  test("is not judged by the proxy's own refusals", async () => {
    const site = await start();
    for (let count = 0; count < 60; count++) {
      site.report("", 0, 500);
      await site.run(2);
    }
    expect(readProblem(site)).toBeUndefined();
  });

  test("does not flap while its error rate varies around the threshold", async () => {
    const site = await start();
    site.fails = (_, request) => request % (Math.floor(request / 1_200) % 2 === 0 ? 3 : 8) === 0;
    await site.run(60);
    const { version } = site.service.meta;
    await site.run(600);
    expect([site.service.meta.version, readProblem(site)]).toEqual([version, expect.any(String)]);
  });

  test("names the first bad deployment, also after another one and an election", async () => {
    const site = await start();
    site.fails = (release) => release >= 3;
    for (const release of [2, 3, 4]) {
      site.deploy(release);
      await site.run(60);
    }
    site.elect();
    await site.run(60);
    expect(readProblem(site)).toContain(
      'after revision 3 of service shop_web was deployed; run "shoal service history shop_web" to review the later revision 4, which going back undoes too, then "shoal service rollback --to 2 shop_web" to go back',
    );
    site.deploy(2);
    await site.run(15);
    expect(readProblem(site)).not.toContain("rollback");
    await site.run(45);
    expect(readProblem(site)).toBeUndefined();
  });

  test.each([
    ["has failed", true, "paused"],
    ["has never started", false, "updating"],
  ])("advises no rollback to a revision that %s", async (_, fails, state) => {
    const site = await start();
    const { cluster } = site.swarm;
    cluster.plan = {
      ...cluster.plan,
      startMs: ({ spec }) => (spec.forceUpdate === 2 && !fails ? null : 1_500),
      end: ({ spec }) =>
        spec.forceUpdate === 2 && fails ? { afterMs: 0, state: "rejected" } : null,
    };
    site.fails = (release) => release === 3;
    site.deploy(2, { update: { ...defaultUpdate, order: "start-first" } });
    await site.run(20);
    expect(site.service.updateStatus?.state).toBe(state);
    site.deploy(3);
    await site.run(60);
    expect(readProblem(site)).toContain(
      'after revision 3 of service shop_web was deployed; run "shoal service rollback --to 1 shop_web"',
    );
  });

  test("advises no rollback until a later deployment has shown errors too", async () => {
    const site = await start();
    site.fails = (release) => release >= 2;
    site.deploy(2);
    await site.run(60);
    site.requestsPerSecond = 0;
    site.deploy(3);
    await site.run(120);
    expect(readProblem(site)).toContain("revision 3 has had too few requests to judge");
    expect(readProblem(site)).not.toContain("rollback");
    site.requestsPerSecond = 1;
    await site.run(10);
    site.elect();
    site.requestsPerSecond = 0;
    await site.run(20);
    expect(readProblem(site)).toContain("shoal service rollback --to 1 shop_web");
  });

  test("names a deployment whose first request comes much later", async () => {
    const site = await start();
    [site.requestsPerSecond, site.fails] = [0, (release) => release === 2];
    await site.run(4);
    site.deploy(2);
    await site.run(600);
    site.requestsPerSecond = 1;
    await site.run(40);
    expect(readProblem(site)).toContain("after revision 2 of");
  });

  test("names the deployment with which the errors return after a correction", async () => {
    const site = await start();
    site.fails = (release) => release === 2 || release === 4;
    for (const release of [2, 3]) {
      site.deploy(release);
      await site.run(25);
    }
    site.deploy(4);
    await site.run(60);
    expect(readProblem(site)).toContain(
      'after revision 4 of service shop_web was deployed; run "shoal service rollback --to 3 shop_web"',
    );
  });

  test("names no deployment that has worked", async () => {
    const site = await start();
    site.deploy(2);
    await site.run(120);
    site.fails = () => true;
    await site.run(45);
    expect(readProblem(site)).toMatch(/5xx status; run "shoal http logs/);
  });

  test("that fails is named in the verdict on its service", async () => {
    const site = await start();
    site.fails = (release) => release === 2;
    site.deploy(2);
    await site.run(60);
    expect(assess(site)).toMatchObject({
      state: "degraded",
      summary: "site a.test answers with server errors, 2 of 2 tasks running",
      error: expect.stringContaining("requests got a 5xx status"),
      advice: expect.stringContaining('Run "shoal service rollback --to 1 shop_web"'),
    });
    site.deploy(3);
    await site.run(60);
    expect(assess(site)).toMatchObject({ summary: "2 of 2 tasks running", advice: null });
  });

  test("is forgotten when its label is removed", async () => {
    const site = await start();
    site.fails = () => true;
    await site.run(45);
    site.deploy(1, { labels: routedSpec("shop_web", "b.test:80").labels });
    await site.run(12);
    expect(site.service.failingRoutes).toEqual([]);
  });
});

describe("an update", () => {
  const numbers = /\d+ of \d+ requests got a 5xx status \([\d.]+%\), compared with 0% before/
    .source;
  const outcome = ({ service }: SiteFixture) => service.updateStatus?.message;

  const shapes = [1, 2, 5].flatMap((replicas) =>
    (["stop-first", "start-first"] as const).flatMap((order) =>
      [2, 50].flatMap((rate) =>
        [0, 0.75, 1.5].map((offset) => ({ replicas, order, rate, offset })),
      ),
    ),
  );
  test.each(shapes)(
    "of %j pauses only for a bad version",
    async ({ replicas, order, rate, offset }) => {
      const site = await new SiteFixture(replicas, { order }).start();
      [site.requestsPerSecond, site.fails] = [rate, (release) => release === 3];
      site.deploy(2);
      await site.run(40 + offset);
      expect(outcome(site)).toBe("update completed");
      site.deploy(3);
      await site.run(40);
      expect(outcome(site)).toMatch(RegExp(`^update paused due to HTTP errors: ${numbers}`));
      if (replicas === 5) expect(site.listReleases()).toContain(2);
    },
  );

  test("is rolled back, also at its second attempt", async () => {
    const site = await new SiteFixture(2, { failureAction: "rollback" }).start();
    site.fails = (release) => release > 1;
    for (const release of [2, 3]) {
      site.deploy(release);
      await site.run(30);
      expect(site.service.updateStatus).toMatchObject({
        state: "rollback_completed",
        failure: expect.stringMatching(numbers),
      });
      expect(site.listReleases()).toEqual([1, 1]);
      expect(outcome(site)).toMatch(RegExp(`^update rolled back due to HTTP errors: ${numbers}`));
      expect(assess(site)).toMatchObject({
        summary: expect.stringMatching(numbers),
        advice: expect.stringContaining("shoal http logs"),
      });
    }
  });

  test("with the action continue completes, and reports the numbers", async () => {
    const site = await new SiteFixture(2, { failureAction: "continue" }).start();
    site.fails = (release) => release === 2;
    site.deploy(2);
    await site.run(30);
    expect(outcome(site)).toMatch(RegExp(`^update completed, although ${numbers}`));
  });

  const control = ({ swarm }: SiteFixture, operation: RolloutOperation) =>
    swarm.commit(
      controlRollout(swarm.view, "shop_web", operation, swarm.cluster.clock.now()).group,
    );

  async function startPaused(replicas: number): Promise<SiteFixture> {
    const site = await new SiteFixture(replicas).start();
    site.fails = (release) => release === 2 || release === 3;
    site.deploy(2);
    await site.run(60);
    expect(site.service.updateStatus?.state).toBe("paused");
    return site;
  }

  describe.each([1, 2, 5])("of %d tasks that was paused", (replicas) => {
    test.each([0, 20])("stays paused if it is repeated, at %d requests a second", async (rate) => {
      const site = await startPaused(replicas);
      const releases = site.listReleases();
      site.requestsPerSecond = rate;
      for (const seconds of [0, 30, 0]) {
        site.deploy(2);
        await site.run(seconds);
        expect(outcome(site)).toMatch(RegExp(`^update paused due to HTTP errors: ${numbers}`));
      }
      expect(assess(site).advice).toContain("shoal http logs --filter status=5xx");
      expect(() => control(site, "resume")).toThrow("do not show yet that this version works");
      expect(site.listReleases()).toEqual(releases);
      expect(site.service.previousSpec?.task.forceUpdate).toBe(1);
    });

    test.each(["resumed", "repeated"])("completes if it works and is %s", async (way) => {
      const site = await startPaused(replicas);
      site.elect();
      site.fails = () => false;
      await site.run(8);
      if (way === "resumed") control(site, "resume");
      else site.deploy(2);
      await site.run(30);
      expect(site.service.updateStatus?.state ?? "completed").toBe("completed");
      expect(site.listReleases()).toEqual(Array(replicas).fill(2));
    });

    test("stays paused if its errors have returned", async () => {
      const site = await startPaused(replicas);
      site.fails = () => false;
      await site.run(300);
      site.fails = (release) => release === 2;
      await site.run(6);
      site.deploy(2);
      expect(site.service.updateStatus?.state).toBe("paused");
    });

    test("completes with the failure action continue", async () => {
      const site = await startPaused(replicas);
      site.deploy(2, { update: { ...defaultUpdate, failureAction: "continue" } });
      await site.run(60);
      expect(site.service.updateStatus?.state ?? "completed").toBe("completed");
    });

    test("is followed by versions that are compared with the last good one", async () => {
      const site = await startPaused(replicas);
      site.elect();
      site.deploy(3);
      await site.run(60);
      expect(outcome(site)).toMatch(RegExp(`^update paused due to HTTP errors: ${numbers}`));
      if (replicas === 5) expect(site.listReleases()).toContain(1);
      site.deploy(4);
      await site.run(60);
      expect(outcome(site)).toBe("update completed");
      site.fails = () => true;
      await site.run(60);
      site.deploy(5);
      await site.run(60);
      expect(outcome(site)).toBe("update completed");
    });
  });

  describe.each(["1", "100%"])("with shoal.canary=%s that is promoted", (size) => {
    const labels = {
      ...routedSpec("shop_web", "a.test:80").labels,
      "shoal.canary": size,
      "shoal.canary.traffic": "0%",
    };
    const listTaskIds = ({ swarm, service }: SiteFixture) =>
      swarm.cluster.running(service.id).map(({ id }) => id);

    async function promote(failureAction: UpdateConfig["failureAction"], badRelease: number) {
      const site = await new SiteFixture(2, { failureAction }).start();
      const oldIds = listTaskIds(site);
      site.fails = (release) => release === badRelease;
      site.deploy(2, { labels });
      await site.run(10);
      control(site, "promote");
      await site.run(90);
      return { site, oldIds };
    }

    test("completes if it works", async () => {
      const { site } = await promote("rollback", 0);
      expect([outcome(site), site.listReleases()]).toEqual(["update completed", [2, 2]]);
    });

    test("is rolled back", async () => {
      const { site, oldIds } = await promote("rollback", 2);
      expect(site.service.updateStatus).toMatchObject({
        state: "rollback_completed",
        failure: expect.stringMatching(numbers),
      });
      expect(site.listReleases()).toEqual([1, 1]);
      expect(outcome(site)).toMatch(RegExp(numbers));
      expect(assess(site).summary).toMatch(RegExp(numbers));
      if (size === "100%") expect(listTaskIds(site)).toEqual(oldIds);
    });

    test("is paused, and can be undone", async () => {
      const { site, oldIds } = await promote("pause", 2);
      site.deploy(2, { labels });
      await site.run(60);
      expect(outcome(site)).toMatch(RegExp(`^update paused due to HTTP errors: ${numbers}`));
      const { swarm, service } = site;
      const now = swarm.cluster.clock.now();
      if (size === "100%") control(site, "abort");
      else swarm.commit(rollBackService(swarm.view, service.id, service.meta.version, now).group);
      await site.run(60);
      expect(site.listReleases()).toEqual([1, 1]);
      if (size === "100%") expect(listTaskIds(site)).toEqual(oldIds);
    });

    test.each(["resumed", "repeated"])(
      "is paused, and completes if it works and is %s",
      async (way) => {
        const { site } = await promote("pause", 2);
        site.fails = () => false;
        await site.run(10);
        if (way === "resumed") control(site, "resume");
        else site.deploy(2, { labels });
        await site.run(60);
        expect(site.service.updateStatus?.state ?? "completed").toBe("completed");
        expect(site.listReleases()).toEqual([2, 2]);
      },
    );

    test("is paused, and a correction replaces it", async () => {
      const { site } = await promote("pause", 2);
      site.deploy(3, { labels });
      await site.run(30);
      if (size === "100%") expect(site.listReleases()).toEqual([1, 1]);
      control(site, "promote");
      await site.run(90);
      expect([outcome(site), site.listReleases()]).toEqual(["update completed", [3, 3]]);
    });

    test("continues, and reports the numbers", async () => {
      const { site } = await promote("continue", 2);
      expect(outcome(site)).toMatch(RegExp(`^update completed, although ${numbers}`));
    });
  });

  test("stays paused if its repetition reorders the variables, and can be resumed", async () => {
    const site = await new SiteFixture().start();
    const { task } = site.service.spec;
    const deploy = (...env: string[]) =>
      site.deploy(2, { task: { ...task, forceUpdate: 2, container: { ...task.container, env } } });
    site.fails = (release) => release === 2;
    deploy("A=1", "B=2");
    await site.run(30);
    deploy("B=2", "A=1");
    expect(site.service.updateStatus?.state).toBe("paused");
    site.fails = () => false;
    await site.run(8);
    control(site, "resume");
    await site.run(30);
    expect(outcome(site)).toBe("update completed");
  });

  test("is still judged if it is repeated while it is held", async () => {
    const site = await new SiteFixture(1).start();
    site.fails = (release) => release === 2;
    site.deploy(2);
    await site.run(5);
    site.deploy(2);
    await site.run(30);
    expect(outcome(site)).toMatch(/^update paused due to HTTP errors/);
    expect(site.service.previousSpec?.task.forceUpdate).toBe(1);
  });

  test.each([
    [0, true],
    [1.75, true],
    [1.75, false],
  ])(
    "of an atomic deployment is judged after an election at %d s (fails: %s)",
    async (seconds, fails) => {
      const site = await new SiteFixture(1, { order: "start-first" }).start();
      site.fails = (release) => fails && release === 2;
      site.deploy(2);
      const { service, swarm } = site;
      swarm.commit([updateRow("services", service, { pulledVersion: service.specVersion })]);
      await site.run(seconds);
      site.elect();
      // The proxies report nothing until they have found the new leader.
      await swarm.cluster.clock.advance(seconds === 0 ? 0 : 6_000);
      await site.run(30);
      expect(outcome(site)).toMatch(
        fails ? /^update paused due to HTTP errors: [^,]*$/ : /completed/,
      );
    },
  );

  test("of an atomic deployment fails if a lost node leaves all requests to its new task", async () => {
    const site = await new SiteFixture(3, { order: "start-first", delayNs: 20e9 }).start();
    site.deploy(2);
    const { service, swarm } = site;
    swarm.commit([updateRow("services", service, { pulledVersion: service.specVersion })]);
    site.fails = () => site.listReleases().includes(2);
    await site.run(90);
    expect(outcome(site)).toMatch(/^update paused due to HTTP errors/);
  });

  test("is still judged if the leader changes while it is held", async () => {
    const site = await new SiteFixture(1).start();
    site.fails = (release) => release === 2;
    site.deploy(2);
    await site.run(5);
    site.elect();
    await site.run(30);
    expect(outcome(site)).toMatch(/^update paused due to HTTP errors/);
  });

  test.each([
    ["for a minute", 60, 1],
    ["for 2 seconds", 2, 1],
    ["in every third request", 60, 3],
  ])("is not failed by errors that the site had %s before", async (_, seconds, nth) => {
    const site = await new SiteFixture().start();
    site.fails = (_, request) => request % nth === 0;
    await site.run(seconds);
    site.deploy(2);
    await site.run(60);
    expect(outcome(site)).toBe("update completed");
  });

  test.each([0, 1, 2.5, 4, 6, 9])(
    "is not failed by an outage of all tasks after %d s",
    async (seconds) => {
      const site = await new SiteFixture(6, { delayNs: 2e9 }).start();
      site.deploy(2);
      await site.run(seconds);
      site.fails = () => true;
      await site.run(120);
      expect(outcome(site)).toBe("update completed");
    },
  );

  test("is not failed while the stack's database is down", async () => {
    const site = await new SiteFixture(1).start();
    const stopDatabase = await site.addDatabase();
    site.deploy(2);
    await site.run(2);
    site.fails = () => true;
    await stopDatabase();
    await site.run(60);
    expect(outcome(site)).toBe("update completed");
  });

  test("is not failed by requests that reach no task while the only one starts", async () => {
    const site = await new SiteFixture(1, { monitorNs: 30e9 }).start();
    site.deploy(2);
    site.requestsPerSecond = 0;
    for (let count = 0; count < 20; count++) {
      await site.run(2);
      site.report(site.service.id, 0, 40, count === 0 ? 0 : 40);
    }
    expect(outcome(site)).toBe("update completed");
  });

  test("tolerates the share of errors in max_failure_ratio", async () => {
    const site = await new SiteFixture(1, { maxFailureRatio: 0.5 }).start();
    site.fails = (release, request) => release === 2 && request % 3 === 0;
    site.deploy(2);
    await site.run(60);
    expect(outcome(site)).toBe("update completed");
  });

  test("that is a rollback is not judged", async () => {
    const site = await new SiteFixture(2, { failureAction: "rollback" }).start();
    site.deploy(2);
    await site.run(60);
    site.fails = (release) => release === 1;
    const { swarm, service } = site;
    const now = swarm.cluster.clock.now();
    swarm.commit(rollBackService(swarm.view, service.id, service.meta.version, now).group);
    await site.run(60);
    expect([outcome(site), site.listReleases()]).toEqual(["rollback completed", [1, 1]]);
  });

  test.each([0, 20])("without errors does not wait, at %d requests a second", async (rate) => {
    const site = await new SiteFixture().start();
    site.requestsPerSecond = rate;
    site.deploy(2);
    await site.run(9);
    expect(site.service.updateStatus).toMatchObject({ state: "completed" });
    expect(site.service.updateStatus).not.toHaveProperty("traffic");
  });
});
