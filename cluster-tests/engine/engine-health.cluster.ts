/**
 * Tests how health checks delay and stop tasks, using the real native core. Requires root and the
 * built core.
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { HealthConfig } from "../../src/model/task.ts";
import { aTaskSpec } from "../../src/model/testing/rows.ts";
import { noNetworking } from "../../src/overlay-net/node/networks.ts";
import { anAssignedTask } from "../../src/worker/testing/fakes.ts";
import { busyboxArchive, stream } from "../lib/busybox-image.ts";
import { LoneNode } from "../lib/lone-node.ts";
import { destroy, type EmbeddedEngine, executorOf, missing, open } from "./embedded-engine.ts";

const nsPerMs = 1_000_000;
const quick: HealthConfig = {
  test: [],
  intervalNs: 50 * nsPerMs,
  timeoutNs: 5_000 * nsPerMs,
  startPeriodNs: 0,
  startIntervalNs: 0,
  retries: 1,
};

describe.skipIf(missing !== null)(`health checks (needs: ${missing})`, () => {
  let node: EmbeddedEngine;

  beforeAll(async () => {
    node = await open(await LoneNode.create("health"));
    const archive = await busyboxArchive("busybox:checked", (config) => ({
      ...config,
      config: {
        Cmd: ["sleep", "300"],
        Healthcheck: { Test: ["CMD-SHELL", "test -e /ready"], Interval: 50 * nsPerMs, Retries: 1 },
      },
    }));
    for await (const line of node.images.load(stream(archive))) expect(line).toContain("Loaded");
  });
  afterAll(async () => {
    if (node !== undefined) await destroy(node);
  });

  async function started(id: string, command: string, health: HealthConfig | null) {
    const executor = executorOf(node);
    const container = { ...aTaskSpec().container, image: "busybox:checked", health };
    const task = anAssignedTask(id, {
      spec: aTaskSpec({ container: { ...container, command: ["sh", "-c", command] } }),
    });
    await executor.create(task, noNetworking, () => []);
    await executor.start(id);
    return executor;
  }
  const forever = new AbortController().signal;

  test("a task becomes ready only after the image's health check passes", async () => {
    const script = "trap 'exit 0' TERM; touch /ready; sleep 300 & wait";
    const executor = await started("good", script, null);
    expect(await executor.waitUntilHealthy("good", forever)).toBe(true);
    const [container] = await node.engine.list();
    const { health } = await node.engine.get(container?.id ?? "");
    expect(health).toMatchObject({ status: "healthy", failingStreak: 0 });
    expect(health?.results.at(-1)).toMatchObject({ exitCode: 0 });
  });

  test("an unhealthy task is stopped and reported as unhealthy, even if it exits with 0", async () => {
    const script = "trap 'exit 0' TERM; sleep 300 & wait";
    const executor = await started("bad", script, null);
    expect(await executor.waitUntilHealthy("bad", forever)).toBe(false);
    expect(await executor.wait("bad", forever)).toMatchObject({
      exitCode: 0,
      error: expect.stringMatching(
        /^task: unhealthy container: the health check exited with code 1\b/,
      ),
    });
  });

  test("a hanging check times out", async () => {
    const hangs = { ...quick, test: ["CMD-SHELL", "sleep 60"], timeoutNs: 100 * nsPerMs };
    const executor = await started("hangs", "sleep 300", hangs);
    expect(await executor.waitUntilHealthy("hangs", forever)).toBe(false);
    const found = (await node.engine.list()).find(({ name }) => name.endsWith("hangs"));
    const { health } = await node.engine.get(found?.id ?? "");
    expect(health?.results.at(-1)).toMatchObject({
      exitCode: -1,
      output: "Health check exceeded timeout (100ms)",
    });
  });

  test("NONE disables the image's health check", async () => {
    const executor = await started("none", "sleep 300", { ...quick, test: ["NONE"] });
    expect(await executor.waitUntilHealthy("none", forever)).toBe(true);
  });
});
