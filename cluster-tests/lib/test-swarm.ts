/** Sets up one swarm for a test file. */
import { afterAll, beforeAll, beforeEach, expect } from "vitest";
import { type Holdings, holdings, leaked } from "./leaks.ts";
import { removalMsMax, Swarm } from "./swarm.ts";

/** The timeout for creating a swarm on a busy host, in milliseconds. */
export const makeMsMax = 180_000;

/**
 * Creates a swarm with a busybox image before the file's first test. After the last test, removes
 * it and checks for leaks. `flags` are added to `cluster create`, such as `--mesh` and `--behind`.
 */
export function testSwarm(
  name: string,
  managers: number,
  workers: number,
  ...flags: readonly string[]
): Swarm {
  const swarm = new Swarm(name, managers, workers);
  let before: Holdings;
  beforeAll(async () => {
    before = await holdings();
    await swarm.make(...flags);
    await swarm.loadBusybox();
  }, makeMsMax);
  printLogsOnFailure(swarm);
  afterAll(async () => {
    await swarm.destroy();
    expect(leaked(before, await holdings(), swarm.marks)).toEqual([]);
  }, removalMsMax + 60_000);
  return swarm;
}

/** No test is repeated, so the first failure must show what the nodes did. */
export function printLogsOnFailure(swarm: Swarm): void {
  beforeEach(({ onTestFailed }) =>
    onTestFailed(async () => void process.stdout.write(`${await swarm.logs()}\n`)),
  );
}
