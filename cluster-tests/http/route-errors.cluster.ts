/** Verifies with a real proxy that server errors fail an update, raise an alert and can be listed. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { HttpSites } from "../lib/http-site.ts";
import { fastPolicy } from "../lib/swarm.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("errors", 1, 0, ...fastPolicy);
const sites = new HttpSites(swarm);
const { services } = sites;

async function update(state: string, ...flags: string[]): Promise<string> {
  await services.docker("service", "update", "--detach", "--no-resolve-image", ...flags, "web");
  return await until(
    `the update to be ${state}`,
    async () => {
      const status = (await services.inspect("web")).UpdateStatus;
      if (status?.State === state) return status.Message;
      throw new Error(JSON.stringify(status));
    },
    60_000,
  );
}

test("a version that answers 500 pauses its update and raises an alert, whose advice mends the site", async () => {
  await sites.create("web");
  await sites.shoal("swarm", "update", "--alert-delay", "1s");
  let isDone = false;
  const visitor = (async () => {
    for (let count = 0; !isDone && count < 2_000; count++) {
      // The pause sets the rate of the requests.
      await Promise.allSettled([sites.get(sites.addresses[0] ?? "", "web.test/page"), sleep(100)]);
    }
  })();
  try {
    // The only task stops first, which must not fail the update.
    expect(await update("completed", "--env-add", "VERSION=2")).toBe("update completed");
    expect(await update("paused", "--env-add", "STATUS=500")).toMatch(
      /^update paused due to HTTP errors: \d+ of \d+ requests got a 5xx status \(100%\)/,
    );
    const advice = await until(
      "the alert",
      async () => {
        const text = await sites.shoal("alert", "explain", "web");
        if (!text.includes("answers with server errors")) throw new Error(text);
        return text;
      },
      90_000,
    );
    expect(await sites.shoal("http", "ls")).toMatch(/ degraded\n/);
    const commands = [...advice.matchAll(/"shoal ([^"]+)"/g)].map(([, words = ""]) => words);
    const [rollback = "", requests = "", output = ""] = commands;
    expect(rollback).toBe("service rollback --to 2 web");
    await sites.shoal(...output.split(" "));
    await sites.shoal(...rollback.split(" "));
    await sites.served("web.test");
    const lines = (await sites.shoal(...requests.split(" "))).trim().split("\n");
    expect(lines).toEqual(Array(20).fill(expect.stringMatching(/" 5\d\d /)));
  } finally {
    isDone = true;
    await visitor;
  }
}, 240_000);
