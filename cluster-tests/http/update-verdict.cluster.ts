/** Verifies what a pipeline that uses the Docker CLI learns about an update with server errors. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { HttpSites } from "../lib/http-site.ts";
import { sharedSwarm } from "../lib/shared-swarm.ts";

const swarm = sharedSwarm(0);
const sites = new HttpSites(swarm);
const { services } = sites;

const update = (...flags: string[]) =>
  services.docker("service", "update", "--no-resolve-image", "--env-add", ...flags, "web");
const format = "{{if .UpdateStatus}}{{.UpdateStatus.State}}{{end}}";
const readState = async () =>
  (await services.docker("service", "inspect", "--format", format, "web")).trim();

test("the state of the update shows the verdict, and a repeated update fails", async () => {
  await sites.create("web");
  expect(await readState()).toBe("");
  const visit = () => sites.get(sites.addresses[0] ?? "", "web.test/page");
  let isDone = false;
  const visitor = (async () => {
    for (let count = 0; !isDone && count < 1_000; count++) {
      // The pause sets the rate of the requests.
      await Promise.allSettled([visit(), sleep(100)]);
    }
  })();
  const awaitVerdict = () =>
    until(
      "the end of the update",
      async () => {
        const state = await readState();
        if (state === "updating") throw new Error(state);
        return state;
      },
      60_000,
    );
  try {
    await update("VERSION=2");
    expect(await awaitVerdict()).toBe("completed");
    // The CLI may stop waiting before or after the verdict.
    await Promise.allSettled([update("STATUS=500")]);
    expect(await awaitVerdict()).toBe("paused");
    await expect(update("STATUS=500")).rejects.toThrow("update paused due to HTTP errors");
  } finally {
    isDone = true;
    await visitor;
  }
}, 180_000);
