/** Verifies that a monitor of a route lets its service sleep, and that a visitor waits for a slow start. */
import { expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { testSwarm } from "../lib/test-swarm.ts";
import { SleepSite, sleepFlags } from "./site.ts";

const swarm = testSwarm("sleep-routes", 1, 1);
const site = new SleepSite(swarm);
const { sites } = site;

test("a monitored site sleeps, and its visitor wakes it", { timeout: 180_000 }, async () => {
  sites.addresses = [...(await swarm.addresses()).values()];
  const labels = ["shoal.http=wiki.test:80", "shoal.sleep.ignore=agent:monitor"];
  // The start takes longer than one of the proxy's attempts to connect.
  const command = "echo wiki >/www/index.html; sleep 14; exec httpd -f -p 80 -h /www";
  const flags = [...sleepFlags, ...labels.flatMap((label) => ["-l", label])];
  await sites.services.create("wiki", flags, "sh", "-c", command);
  sites.ca = await until("the swarm's CA", () => sites.shoal("http", "ca"));
  await sites.served("wiki.test");
  const [address = ""] = sites.addresses;
  const monitor = () => sites.get(address, "wiki.test", { headers: { "user-agent": "Monitor/1" } });
  expect((await monitor()).status).toBe(200);

  await swarm.explained(async () => {
    const findRefusal = async () => {
      const { status } = await monitor();
      return status === 200 ? null : status;
    };
    expect(await until("the monitor to be refused", findRefusal, 60_000)).toBe(503);
    await site.asleep("wiki");
    expect((await monitor()).status).toBe(503);
    expect((await site.readStates()).get("wiki")).toBe("asleep");
    const signal = AbortSignal.timeout(70_000);
    expect((await sites.get(address, "wiki.test", { signal })).status).toBe(200);
  });
  const explanation = await sites.shoal("service", "explain", "wiki");
  const [, visitor] = /woken .*by (\S+) through node/.exec(explanation) ?? [];
  const log = await sites.shoal("http", "logs");
  expect(log).toContain(` ${visitor} `);
});
