// Deploys sites that answer with errors, and runs the commands that the swarm advises.
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { runOnSimulatedSite } from "../soak/simulator/episode.ts";
import { SimProxy } from "../soak/simulator/proxy.ts";
import type { Site } from "../soak/site.ts";
import { images } from "../soak/stack-file.ts";
import { noTraffic } from "../src/features/http/model/traffic.ts";
import type { TrafficSample } from "../src/wire/http.ts";

/** The status with which every task answers instead of its own, or null. */
let forcedStatus: number | null = null;

// The simulated proxy reports only the responses of services that have canaries.
beforeEach(() => {
  forcedStatus = null;
  const senders = new Map<SimProxy, (samples: readonly TrafficSample[]) => void>();
  const { answer } = SimProxy.prototype;
  vi.spyOn(SimProxy.prototype, "onTraffic").mockImplementation(function (this: SimProxy, send) {
    senders.set(this, send);
  });
  vi.spyOn(SimProxy.prototype, "answer").mockImplementation(function (
    this: SimProxy,
    visit,
    networks,
    forward,
  ) {
    return answer.call(this, visit, networks, (peer) => {
      const [own, body] = forward(peer);
      const status = forcedStatus ?? own;
      const counts = { ...noTraffic, statuses: noTraffic.statuses.with(status / 100 - 1, 1) };
      const { serviceId } = peer;
      senders.get(this)?.([{ route: visit.host, serviceId, isCanary: false, taskIds: [], counts }]);
      return [status, body];
    });
  });
});
afterEach(() => vi.restoreAllMocks());

const stackFile = (action: string, release: number, status: number, apiRelease = 1) => `services:
  web:
    image: ${images.server}
    environment: {NAME: web, RELEASE: "${release}", STATUS: "${status}"}
    deploy:
      replicas: 2
      labels: {shoal.http: "shop.test:80"}
      update_config: {failure_action: ${action}}
  api:
    image: ${images.server}
    environment: {NAME: api, RELEASE: "${apiRelease}"}
`;

/** Runs `work` while a client sends four requests a second. */
function withVisitors(work: (shell: ReturnType<typeof openShell>, site: Site) => Promise<void>) {
  return runOnSimulatedSite(1, async (site) => {
    let isDone = false;
    const visitor = (async () => {
      while (!isDone) {
        // No proxy runs before the first deployment.
        await site
          .visit(site.workers[0] ?? "", { host: "shop.test", path: "/name" })
          .catch(() => {});
        await site.sleep(250);
      }
    })();
    await work(openShell(site), site).finally(() => {
      isDone = true;
    });
    await visitor;
  });
}

function openShell(site: Site) {
  const [node = ""] = site.managers;
  const run = (line: string, user = "root", input?: string) =>
    site.run({ user, node, words: line.split(" "), input, timeoutMs: 120_000 });
  const must = async (line: string, user = "root") => {
    const outcome = await run(line, user);
    expect(outcome, line).toMatchObject({ code: 0 });
    return outcome.out;
  };
  return {
    run,
    must,
    deployAndWait: (...file: Parameters<typeof stackFile>) =>
      run("shoal stack deploy --resolve-image never --wait -c - shop", "root", stackFile(...file)),
    async deploy(...file: Parameters<typeof stackFile>) {
      const line = "shoal stack deploy --resolve-image never --detach -c - shop";
      const outcome = await run(line, "root", stackFile(...file));
      expect(outcome).toMatchObject({ code: 0 });
      await site.sleep(90_000);
    },
    async listAlerts(user = "root"): Promise<readonly Record<string, string>[]> {
      const lines = (await must("shoal alert ls --format json", user)).split("\n").filter(Boolean);
      return lines.map((line) => JSON.parse(line));
    },
  };
}

const findRollback = (text: string) => /shoal \w+ rollback --to [^"`\\]+/.exec(text)?.[0] ?? text;

test("an alert names the first bad revision of a stack, outlasts the leader, and its advice ends it", () =>
  withVisitors(async ({ run, must, deploy, listAlerts }, site) => {
    await deploy("continue", 1, 200);
    await deploy("continue", 2, 200);
    await deploy("continue", 3, 500);
    await deploy("continue", 4, 500);
    expect(await must("shoal http ls")).toContain("requests got a 5xx status");
    const verdict = await must("shoal service explain shop_web");
    expect(verdict).toContain("site shop.test answers with server errors");
    expect(verdict).toContain("shoal stack rollback");
    const alerts = await listAlerts();
    expect(alerts).toMatchObject([{ Rule: "HttpRouteFailing" }]);
    for (const [user, stack, count] of [
      ["ana", "shop", 1],
      ["bob", "blog", 0],
    ] as const) {
      await must(`shoal user create ${user} --role deployer --stack ${stack}`);
      await site.signIn(user, site.managers[0] ?? "");
      expect(await listAlerts(user)).toHaveLength(count);
    }
    for (const manager of site.managers) {
      await site.restartDaemon(manager);
      await site.sleep(30_000);
    }
    expect(await listAlerts()).toMatchObject([{ ID: alerts[0]?.["ID"], State: "firing" }]);
    const explanation = await must("shoal alert explain shop_web");
    expect(await must("shoal alert explain shop.test")).toBe(explanation);
    expect(await must("shoal alert explain shop.test", "ana")).toContain("server errors");
    expect(await run("shoal alert explain shop.test", "bob")).toMatchObject({ code: 1 });
    expect(explanation).toContain("after revision 3 of stack shop was deployed");
    expect(findRollback(explanation)).toBe("shoal stack rollback --to 2 shop");
    const [, preview = ""] = /Next: +Run "([^"]+)"/.exec(explanation) ?? [];
    expect(preview).toBe("shoal stack rollback --dry-run --to 2 shop");
    expect(explanation).toContain("the later revision 4, which going back undoes too");
    // A plan with changes has the exit code 2.
    expect(await run(preview)).toMatchObject({ code: 2, out: expect.stringContaining("shop_web") });
    await must(findRollback(explanation));
    await site.sleep(360_000);
    expect(await must("shoal http ls")).not.toContain("5xx status");
    expect(await listAlerts()).toEqual([]);
  }));

test("a deployment that changes only another service of the stack is named too", () =>
  withVisitors(async ({ must, deploy }, site) => {
    await deploy("pause", 1, 200);
    const breaking = site.sleep(10_000).then(() => {
      forcedStatus = 500;
    });
    await Promise.all([deploy("pause", 1, 200, 2), breaking]);
    expect(findRollback(await must("shoal http ls"))).toBe("shoal stack rollback --to 1 shop");
  }));

test("a stack's bad version is rolled back, and the alert has the numbers", () =>
  withVisitors(async ({ must, deploy }) => {
    await deploy("rollback", 1, 200);
    await deploy("rollback", 2, 500);
    expect(await must("shoal stack history shop")).toContain("rolled back");
    for (const command of ["explain", "inspect"]) {
      expect(await must(`shoal service ${command} shop_web`)).toContain("got a 5xx status");
    }
    expect(await must("shoal alert explain shop_web")).toMatch(
      /\d+ of \d+ requests got a 5xx status/,
    );
    expect(await must("shoal http ls")).not.toContain("5xx status");
  }));

test("a paused deployment fails when it is repeated or followed by a bad one, and can be aborted", () =>
  withVisitors(async ({ must, deploy, deployAndWait }, site) => {
    await deploy("pause", 1, 200);
    for (const release of [2, 2, 3]) {
      const outcome = await deployAndWait("pause", release, 500);
      expect(outcome).toMatchObject({ code: 1 });
      expect(JSON.stringify(outcome)).toContain("update paused due to HTTP errors");
      await site.sleep(30_000);
    }
    expect((await must("shoal stack history shop")).match(/deployed/g)).toHaveLength(1);
    await must("shoal stack abort shop");
    await site.sleep(90_000);
    expect(await must("shoal http ls")).not.toContain("5xx status");
  }));

test("a rollback that breaks a site says so, spares the good revision, and names the way forward", () =>
  withVisitors(async ({ run, must, deploy, deployAndWait }, site) => {
    for (const release of [1, 2]) await deploy("continue", release, 200);
    // Revision 3 causes a few errors, as the restart of a database does, and then works.
    const restart = site.sleep(6_000).then(async () => {
      forcedStatus = 500;
      await site.sleep(3_000);
      forcedStatus = null;
    });
    await Promise.all([deployAndWait("continue", 3, 200), restart]);
    await site.sleep(5_000);
    const breaking = site.sleep(1_000).then(() => {
      forcedStatus = 500;
    });
    const [first] = await Promise.all([run("shoal stack rollback --wait shop"), breaking]);
    expect(first.out).toContain("changes these variables of service shop_web: RELEASE\n");
    expect(first.err).toMatch(/shop\.test is degraded: (\d+) of \1 requests since the rollback/);
    expect([first.code, findRollback(first.err)]).toEqual([1, "shoal stack rollback --to 3 shop"]);
    await site.sleep(30_000);
    const diagnosis = await must("shoal service explain shop_web");
    expect(diagnosis).toContain("after revision 4 of stack shop");
    expect(findRollback(diagnosis)).toBe("shoal stack rollback --to 3 shop");
    const second = await run("shoal stack rollback --wait shop");
    expect([second.code, findRollback(second.err)]).toEqual([1, findRollback(first.err)]);
    expect(await must("shoal stack history shop")).toContain("rollback to revision 1");
    const healing = site.sleep(1_000).then(() => {
      forcedStatus = null;
    });
    await Promise.all([must(findRollback(second.err).replace("--to", "--wait --to")), healing]);
  }));

test("a rollback is not judged by the errors of the version that it replaces, nor by passing ones", () =>
  withVisitors(async ({ run, deploy }, site) => {
    const rollBack = async () => {
      const startedAt = site.now();
      const outcome = await run("shoal stack rollback --wait --to 1 shop");
      expect(outcome).toMatchObject({ code: 0, err: "" });
      return site.now() - startedAt;
    };
    await deploy("continue", 1, 200);
    await deploy("continue", 2, 200);
    const usualMs = await rollBack();
    await deploy("continue", 3, 500);
    expect(await rollBack()).toBeLessThan(usualMs + 2_000);
    await deploy("continue", 4, 200);
    forcedStatus = 500;
    const healing = site.sleep(usualMs + 2_000).then(() => {
      forcedStatus = null;
    });
    await Promise.all([rollBack(), healing]);
  }));

test("errors that outlast a rollback are not blamed on the revision that it has undone", () =>
  withVisitors(async ({ run, must, deploy }, site) => {
    await deploy("continue", 1, 200);
    const breaking = site.sleep(10_000).then(() => {
      forcedStatus = 500;
    });
    await Promise.all([deploy("continue", 2, 200), breaking]);
    expect(await run("shoal stack rollback --wait shop")).toMatchObject({ code: 1 });
    const diagnosis = await must("shoal service explain shop_web");
    expect(diagnosis).toContain("continue after the rollback of stack shop to revision 1");
    expect(diagnosis).not.toContain("after revision 2");
    await must(findRollback(diagnosis));
  }));

test("an abort that leaves a site failing says so", () =>
  withVisitors(async ({ run, must, deploy }) => {
    await deploy("pause", 1, 200);
    await deploy("pause", 2, 500);
    forcedStatus = 500;
    const { code, err } = await run("shoal stack abort --wait shop");
    expect(code).toBe(1);
    expect(err).toMatch(/shop\.test is degraded.*the outcome of that revision is "/);
    await must(findRollback(err));
  }));
