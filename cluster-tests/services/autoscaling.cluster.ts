/** Verifies on three nodes that real requests, CPU use and a queue make services grow and shrink. */

import { expect, test } from "vitest";
import { isLong, until } from "../lib/command.ts";
import { HttpSites } from "../lib/http-site.ts";
import { isRunning, type Look } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("scale", 3, 0);
const sites = new HttpSites(swarm);
const { services } = sites;
const growthMsMax = 30_000;

const scale = (range: string, ...options: string[]) =>
  [`=${range}`, ".down-after=10s", ...options.map((option) => `.${option}`)].flatMap((rest) => [
    "--label",
    `shoal.scale${rest}`,
  ]);

/** Waits until `service explain` on each manager, of which two are followers, shows this text. */
async function explained(name: string, pattern: RegExp): Promise<void> {
  for (const manager of swarm.managers) {
    const client = new HttpSites(swarm, manager);
    const matches = async () => {
      const text = await client.shoal("service", "explain", name);
      if (!pattern.test(text)) throw new Error(text);
      return true;
    };
    await until(`the explanation ${pattern}`, matches, 60_000);
  }
}

test.runIf(isLong)(
  "under rising and falling load, a service grows and shrinks without a failed request",
  async ({ annotate }) => {
    await swarm.explained(() => sites.create("web", ...scale("1-3", "requests=4")));
    let clientCount = 1;
    const visit = async (index: number) => {
      const address = sites.addresses[index % sites.addresses.length] ?? "";
      const answers: (string | undefined)[] = [];
      while (index < clientCount) {
        const { status, task } = await sites.get(address, "web.test/wait/1500", { method: "POST" });
        expect(status).toBe(200);
        answers.push(task);
      }
      return answers;
    };
    const steady = visit(0);
    clientCount = 16;
    const startedAt = performance.now();
    const crowd = Promise.all(Array.from({ length: 15 }, (_, index) => visit(index + 1)));
    try {
      const hasGrown = (rows: Look) => (rows.filter(isRunning).length > 1 ? true : null);
      await services.until("web", "a further task", hasGrown, growthMsMax);
      await annotate(`a further task ran after ${Math.round(performance.now() - startedAt)} ms`);
      await services.settled("web", 3, growthMsMax);
      await explained(
        "web",
        /3 in the range 1-3.*\n {2}requests: [\d.]+ per task, with a target of 4/,
      );
      const scaled = await swarm.dockerRun(services.manager, ["service", "scale", "-d", "web=2"]);
      expect(scaled.err).toContain("the replica count 2 was not applied");
      await expect(sites.shoal("service", "scale", "web=2")).rejects.toThrow("shoal.scale=2-2");
      // Each of the three remaining clients uses another node.
      clientCount = 3;
      await services.settled("web", 1, 60_000);
      await services.until("web", "the removed tasks to stop", (rows) =>
        rows.length === 1 ? true : null,
      );
    } finally {
      clientCount = 0;
      await Promise.allSettled([steady, crowd]);
    }
    expect(new Set([...(await steady), ...(await crowd).flat()]).size).toBe(3);
    await services.remove("web");
  },
  180_000,
);

test.runIf(isLong)(
  "CPU use and a queue make services grow, and a queue that fails keeps the count",
  async () => {
    await services.docker("network", "create", "--driver", "overlay", "jobs");
    const serve = "mkdir /www; echo 85 >/www/depth; exec busybox httpd -f -p 9000 -h /www";
    await services.create("stats", ["--network", "jobs"], "sh", "-c", serve);
    await services.settled("stats", 1);
    const queue = scale("1-5", "queue=http://stats:9000/depth", "per-task=30");
    await services.create("worker", ["--network", "jobs", ...queue]);
    const busy = ["--limit-cpu", "0.05", "--reserve-cpu", "0.02", ...scale("1-2", "cpu=50%")];
    await services.create("busy", busy, "sh", "-c", "while :; do :; done");
    await Promise.all([
      services.settled("worker", 3, growthMsMax),
      services.settled("busy", 2, growthMsMax),
    ]);
    await services.remove("stats", "busy");
    await explained(
      "worker",
      /3 in the range 1-5: the metric queue is missing.*\n.*cannot resolve the name stats/,
    );
    await services.remove("worker");
  },
  150_000,
);
