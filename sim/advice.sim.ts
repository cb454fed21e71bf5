// Shows that programs and pages need only the data of advice, and that its roles are true.

import { expect, test } from "vitest";
import { Operator } from "../soak/operator.ts";
import { runOnSimulatedSite } from "../soak/simulator/episode.ts";
import type { Site } from "../soak/site.ts";
import { images } from "../soak/stack-file.ts";
import { listPageActions } from "../src/dashboard/page/advice-parts.ts";
import { findActionRole } from "../src/features/access/model/action-roles.ts";
import { roles } from "../src/features/access/model/user.ts";
import type { ReportJson } from "../src/features/stacks/cli/report/json.ts";
import { readAdvice } from "../src/model/diagnosis.ts";
import type { ServiceHealthJson } from "../src/specs/engine-types.ts";

async function openShop(site: Site) {
  const operator = new Operator(site, new Set());
  const run = (line: string, user = "root", input = "") => operator.run(user, line, { input });
  const deploy = (web: object, flags = "") => {
    const file = JSON.stringify({ services: { web: { image: images.server, ...web } } });
    return run(
      `shoal stack deploy --resolve-image=never --wait ${flags} -c - shop`,
      "deployer",
      file,
    );
  };
  for (const role of roles.filter((one) => one !== "admin")) {
    await run(`shoal user create ${role} --role ${role} --stack shop`);
    await site.signIn(role, operator.manager());
  }
  const explain = async (user: string) => {
    const { out } = await run("shoal service explain --format health shop_web", user);
    return JSON.parse(out) as ServiceHealthJson;
  };
  const listButtons = async (user: string) => {
    const { Advice, Diagnosis } = await explain(user);
    return listPageActions(readAdvice(Advice, Diagnosis), "shop_web");
  };
  return { run, deploy, explain, listButtons };
}

const crash = { environment: { FLAW: "crash" } };
const canary = { environment: { A: "1" }, deploy: { labels: { "shoal.canary": "1" } } };

test("exit codes, causes and buttons stay the same when every message is reworded", () =>
  runOnSimulatedSite(
    1,
    async (site) => {
      const { run, deploy, explain, listButtons } = await openShop(site);
      expect(await deploy({})).toMatchObject({ code: 0 });

      const undone = await deploy(crash, "--atomic --format json");
      const report = { Outcome: "rolled-back", Error: { Code: "task-failed" } };
      expect([undone.code, JSON.parse(undone.out)]).toMatchObject([1, report]);

      const held = await deploy(canary, "--format json");
      expect([held.code, JSON.parse(held.out)]).toMatchObject([0, { Outcome: "held" }]);
      expect((await explain("root")).Advice).toMatch(/^Eha "fubny /);
      expect(await listButtons("operator")).toEqual(["promote", "abort"]);
      expect(await listButtons("viewer")).toEqual([]);
      const repeated = await deploy(canary, "--format json --timeout 30s");
      expect([repeated.code, JSON.parse(repeated.out)]).toMatchObject([0, { Outcome: "held" }]);
      expect(await run("shoal stack promote --wait shop")).toMatchObject({ code: 0 });

      expect(await deploy(crash)).toMatchObject({ code: 1 });
      expect((await explain("root")).Diagnosis?.Code).toBe("task-failed");
      expect(await listButtons("operator")).toEqual(["rollback"]);
      expect(await run("shoal stack abort --wait shop")).toMatchObject({ code: 0 });
    },
    { isReworded: true },
  ));

test("a reader is told which role an advised command needs, and the API agrees", () =>
  runOnSimulatedSite(1, async (site) => {
    const { run, deploy, explain } = await openShop(site);
    await deploy({});
    await deploy(crash);
    const { Advice, Diagnosis } = await explain("viewer");
    expect(Advice).toMatch(/Ask a user with the role operator to run service rollback\.$/);
    expect(Diagnosis?.Actions).toMatchObject([{ Role: "operator", Allowed: false }]);

    const lines = [
      "alert explain",
      "http logs --tail 1 shop_web",
      "http ls",
      "info",
      "node df",
      "node ls",
      "service abort shop_web",
      "service explain shop_web",
      "service history shop_web",
      "service promote -d shop_web",
      "service resume shop_web",
      "service rollback -d shop_web",
      "service rollback -d --to 1 shop_web",
      "service scale -d shop_web=1",
      "service update -d --force shop_web",
      "service update -d --limit-memory 1g shop_web",
      "stack abort shop",
      "stack history shop",
      "stack promote shop",
      "stack rollback shop",
      "volume forget shop_data",
      "volume ls",
      "volume restore shop_data",
    ];
    const lowestRoles: Record<string, string> = {};
    for (const line of lines) {
      lowestRoles[line] = "admin";
      for (const role of roles.filter((one) => one !== "admin")) {
        if (/permission denied/.test((await run(`shoal ${line}`, role)).err)) continue;
        lowestRoles[line] = role;
        break;
      }
    }
    const stated = lines.map((line) => {
      const words = line.split(" ");
      return [line, findActionRole({ verb: words.slice(0, 2).join(" "), words })];
    });
    expect(lowestRoles).toEqual(Object.fromEntries(stated));
  }));

test("the advice for a dependency that is scaled to 0 starts both services", () =>
  runOnSimulatedSite(1, async (site) => {
    const { run, explain } = await openShop(site);
    const create = `shoal service create -d --no-resolve-image`;
    await run(`${create} --name shop_db --replicas 0 ${images.server}`);
    await run(
      `${create} --name shop_web --label shoal.depends-on=shop_db:healthy ${images.server}`,
    );
    await site.sleep(30_000);
    const { Diagnosis } = await explain("root");
    expect(Diagnosis?.Code).toBe("dependency-stopped");
    expect(await run(Diagnosis?.Actions[0]?.Command.join(" ") ?? "")).toMatchObject({ code: 0 });
    await site.sleep(30_000);
    expect((await explain("root")).State).toBe("healthy");
  }));

test("the commands that explain give JSON, also for an error", () =>
  runOnSimulatedSite(1, async (site) => {
    const { run } = await openShop(site);
    const read = async (line: string) => {
      const { code, out } = await run(`shoal ${line}`);
      return [code, JSON.parse(out)];
    };
    const missing = [1, { Error: { Code: "not-found" } }];
    expect(await read("service explain --format health none")).toMatchObject(missing);
    expect(await read("alert explain --format json none")).toMatchObject(missing);
    expect(await read("simulate --format json --without none")).toMatchObject(missing);
    expect(await read("alert explain --format json")).toEqual([0, []]);
    const managers = site.managers.slice(1).join(" ");
    const withoutQuorum = [1, { KeepsMajority: false }];
    expect(await read(`simulate --format json --without ${managers}`)).toMatchObject(withoutQuorum);
  }));

test("a constraint that no node meets is quoted before the deployment, and as its cause", () =>
  runOnSimulatedSite(1, async (site) => {
    const { deploy } = await openShop(site);
    await deploy({});
    const placement = { constraints: ["node.role == wroker"] };
    const { out } = await deploy({ deploy: { placement } }, "--atomic --format json");
    const Message = expect.stringContaining('no node meets the constraint "node.role == wroker"');
    const { Warnings, Error: error } = JSON.parse(out) as ReportJson;
    expect(Warnings).toContainEqual(expect.objectContaining({ Message }));
    expect(error).toMatchObject({ Code: "no-suitable-node", Message });
  }));
