// Shows that programs and pages need only the data of advice, and that its roles are true.
import { expect, test } from "vitest";
import { Operator } from "../soak/operator.ts";
import { runOnSimulatedSite } from "../soak/simulator/episode.ts";
import type { Site } from "../soak/site.ts";
import { images } from "../soak/stack-file.ts";
import { listPageActions } from "../src/dashboard/page/advice-parts.ts";
import { findActionRole } from "../src/features/access/model/action-roles.ts";
import { roles } from "../src/features/access/model/user.ts";
import { readAdvice } from "../src/model/diagnosis.ts";
import type { ServiceHealthJson } from "../src/specs/engine-types.ts";

async function openShop(site: Site) {
  const operator = new Operator(site, new Set());
  const run = (line: string, user = "root", input = "") => operator.run(user, line, { input });
  const deploy = (web: object, flags = "") => {
    const file = JSON.stringify({ services: { web: { image: images.server, ...web } } });
    return run(`shoal stack deploy --resolve-image=never --wait ${flags} -c - shop`, "root", file);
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
    const { Advice, Diagnosis } = await explain("operator");
    expect(Advice).toMatch(/Ask a user with the role deployer to run stack abort\.$/);
    expect(Diagnosis?.Actions.map(({ Verb, Allowed }) => [Verb, Allowed])).toEqual([
      ["stack abort", false],
      ["service rollback", true],
    ]);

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
      "service resume -d shop_web",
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
      "volume promote shop_data",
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
