/** Checks that the commands and flags of earlier releases keep working, and that the help omits them. */
import { expect, onTestFinished, test } from "vitest";
import { FixtureEngine, runCli } from "./testing/fixture-engine.ts";

const receivers = "/shoal/v1/alerts/receivers";

async function run(line: string): Promise<object> {
  const engine = await FixtureEngine.open({
    [`GET ${receivers}`]: { json: [{ Name: "ops", Stacks: [], DeliveredAt: "" }] },
    [`POST ${receivers}`]: { json: { SigningKey: "", Warnings: [] } },
    [`DELETE ${receivers}/ops`]: { json: {} },
    [`POST ${receivers}/ops/test`]: { json: {} },
    "POST /shoal/v1/reboots/abort": { json: { Hostname: "w1", State: "failed" } },
    "POST /shoal/v1/volumes/data/cancel": { json: {} },
    "GET /shoal/v1/whoami": { json: { Name: "root", Role: "admin" } },
    "GET /configs": { json: [] },
    "GET /services": { json: [] },
    "GET /images/json": { json: [] },
  });
  onTestFinished(() => engine.close());
  const result = await engine.run(...line.split(" "));
  expect(result.code, result.err).toBe(0);
  expect(engine.requests).not.toEqual([]);
  return { ...result, requests: engine.requests };
}

test.each([
  ["alert add ops --secret chat", "alert receiver create ops --secret chat"],
  ["alert create ops --secret chat", "alert receiver create ops --secret chat"],
  ["alert receivers -q", "alert receiver ls -q"],
  ["alert rm ops", "alert receiver rm ops"],
  ["alert remove ops", "alert receiver rm ops"],
  ["alert test ops", "alert receiver test ops"],
  ["node reboot --abort", "node abort-reboot"],
  ["swarm upgrade --abort", "swarm abort-upgrade"],
  ["volume cancel data", "volume abort data"],
])("shoal %s does the same as shoal %s", async (earlier, current) => {
  expect(await run(earlier)).toEqual(await run(current));
});

test.each([
  ["alert --help", /^ {2}receiver /m, /^ {2}(add|receivers|rm|test) /m],
  ["node reboot --help", /--status/, /--abort/],
  ["swarm upgrade --help", /--status/, /--abort/],
  ["volume --help", /^ {2}abort /m, /cancel/],
  ["alert receivrs", /Did you mean 'shoal alert receiver'\?/, /receivers/],
  ["completion bash", /shoal alert receiver create/, /alert add|--abort|volume cancel/],
])("shoal %s shows only the current names", async (line, current, earlier) => {
  const { out, err } = await runCli(line.split(" "), {});
  expect(out + err).toMatch(current);
  expect(out + err).not.toMatch(earlier);
});
