/** Lets tasks write more than their nodes' disks hold, with and without a limit. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { isLong, until } from "../lib/command.ts";
import { SickSwarm } from "../lib/sick-swarm.ts";

const swarm = new SickSwarm("layers", 1, 2);
const [manager = ""] = swarm.managers;
const fill = ["busybox", "sh", "-c", "dd if=/dev/zero of=/big bs=1M count=900"];
const onWorkers = ["--constraint", "node.role==worker"];

const listTasks = (service: string) =>
  swarm.docker(manager, "service", "ps", "--no-trunc", service);
const shows = (service: string, text: RegExp) =>
  until(`${service} to show ${text}`, async () => text.exec(await listTasks(service)), 60_000);

describe.runIf(isLong)("writable layers", () => {
  beforeAll(async () => {
    await swarm.make("--disk", "700m");
    await swarm.loadBusybox();
  }, 120_000);
  afterAll(() => swarm.destroy(), 120_000);

  test(
    "a crash loop fills one node, and runs again with the advised limit",
    () =>
      swarm.explained(async () => {
        await swarm.createService("--name", "hog", ...onWorkers, "--restart-delay", "0s", ...fill);
        await shows("hog", /the service is held, because its task \w+ filled the disk of node/);
        const placed = (await swarm.tasks(manager, "hog")).filter(({ NodeID }) => NodeID);
        expect(placed).toHaveLength(1);
        const explanation = await swarm.shoal(manager, "service", "explain", "hog").catch(String);
        expect(explanation).toContain("--label-add shoal.storage-opt.size=SIZE hog");
        await swarm.shoal(manager, "swarm", "update", "--alert-delay", "1s");
        const explainAlert = () => swarm.shoal(manager, "alert", "explain", "hog");
        await until(
          "the alert",
          async () => /the service is held/.exec(await explainAlert()),
          60_000,
        );

        const limit = ["--label-add", "shoal.storage-opt.size=20m", "--restart-condition", "none"];
        await swarm.docker(manager, "service", "update", "-d", ...limit, "hog");
        const [excess] = await shows(
          "hog",
          /killed because its writable layer has .*? limit of 20 MiB/,
        );
        process.stdout.write(`${excess}\n`);
        await swarm.docker(manager, "service", "rm", "hog");
        await swarm.allWell(manager);
      }),
    180_000,
  );

  test(
    "a service is not held for a disk that something else has filled",
    () =>
      swarm.explained(async () => {
        const write = "dd if=/dev/zero of=/big bs=1M count=150; sleep 1d";
        await swarm.createService("--name", "web", ...onWorkers, "busybox", "sh", "-c", write);
        await swarm.converged(manager, "web", 1);
        const [sick = ""] = await swarm.runningOn(manager, "web");
        await swarm.machine("fault", sick, "full-disk");
        await swarm.warning(manager, `Node ${sick} has the condition disk-full`, /free/);
        await swarm.killTask(manager, "web");
        await swarm.converged(manager, "web", 1, { notOn: [sick] });
        await swarm.machine("heal");
      }),
    180_000,
  );

  test("a standalone container is killed at its limit, and is not restarted", async () => {
    const write = "while dd if=/dev/zero bs=1M count=1 >>/big; do sleep 0.1; done";
    const options = ["--name", "slow", "--restart", "always", "--storage-opt", "size=10m"];
    await swarm.docker(manager, "run", "-d", ...options, "busybox", "sh", "-c", write);
    expect(await swarm.docker(manager, "wait", "slow")).toBe("137");
    const state = await swarm.docker(
      manager,
      "inspect",
      "-f",
      "{{.State.Status}} {{.State.Error}}",
      "slow",
    );
    process.stdout.write(`${state}\n`);
    expect(state).toMatch(/^exited killed because its writable layer has \d\d(\.\d)? MB/);
  }, 60_000);
});
