/**
 * Tests that a daemon joins a swarm based on its settings, waits for the token and a manager, and
 * uses each token only once.
 */
import { existsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { parseConfig } from "../daemon/config/config.ts";
import { failure } from "../lib/errors.ts";
import { silentLog } from "../lib/log.ts";
import { createTestClock } from "../manager/testing/clock.ts";
import { AutoJoin } from "./auto-join.ts";
import type { SwarmState } from "./swarm-state.ts";

const tokenOf = (letter: string) => `SWMTKN-1-${"a".repeat(50)}-${letter.repeat(25)}`;
let dataRoot = "";
let tokenFile = "";
beforeEach(async () => {
  dataRoot = await mkdtemp(join(tmpdir(), "shoal-auto-join-"));
  tokenFile = join(dataRoot, "token");
});
afterEach(() => rm(dataRoot, { recursive: true }));

function daemon() {
  const world = { hasManager: true, isInSwarm: false, tried: [] as string[] };
  const clock = createTestClock();
  const joiner = new AutoJoin({
    dataRoot,
    tokenFile,
    managers: ["m1"],
    clock,
    log: silentLog,
    async findManager() {
      if (!world.hasManager) throw failure("unavailable", "no manager responds");
      return "m1:2377";
    },
    swarm: {
      state: () => (world.isInSwarm ? ({ nodeId: "n1" } as SwarmState) : null),
      async join({ joinToken }) {
        world.tried.push(joinToken);
        if (joinToken === tokenOf("x")) throw failure("invalid", "the token has expired");
        world.isInSwarm = true;
      },
    },
  });
  return { world, clock, joiner };
}

test("waits for the token and for a manager, then joins and removes the token", async () => {
  const { world, clock, joiner } = daemon();
  await joiner.run();
  expect(joiner.warnings()).toEqual([expect.stringContaining(`a token in ${tokenFile}`)]);
  expect(clock.pending).toBe(1);
  await writeFile(tokenFile, `\uFEFF${tokenOf("b")}\r\n`);
  world.hasManager = false;
  await joiner.run();
  expect(joiner.warnings()).toEqual([expect.stringContaining("no manager responds")]);
  world.hasManager = true;
  await joiner.run();
  expect([world.tried, joiner.warnings(), existsSync(tokenFile)]).toEqual([
    [tokenOf("b")],
    [],
    false,
  ]);
});

test.each([
  [tokenOf("x"), "the token has expired"],
  ["not a token", "the token was refused"],
])("the token %s is not tried again, but a new one is", async (token, reason) => {
  const { world, joiner } = daemon();
  await writeFile(tokenFile, token);
  await joiner.run();
  await joiner.run();
  expect(joiner.warnings()).toEqual([expect.stringContaining(reason)]);
  expect(world.tried.length).toBeLessThan(2);
  await writeFile(tokenFile, tokenOf("b"));
  await joiner.run();
  expect(world.isInSwarm).toBe(true);
});

test.each([false, true])(
  "a node does not rejoin after it has left (joined manually: %s)",
  async (byHand) => {
    await writeFile(tokenFile, tokenOf("b"));
    const first = daemon();
    first.world.isInSwarm = byHand;
    await first.joiner.run();
    expect(existsSync(tokenFile)).toBe(byHand);
    await writeFile(tokenFile, tokenOf("b"));
    const { world, clock, joiner } = daemon();
    await joiner.run();
    expect([world.tried, joiner.warnings(), clock.pending]).toEqual([[], [], 0]);
  },
);

test.each([
  [["--join", "m1"], "must be given together"],
  [["--join-token-file", "/t"], "must be given together"],
  [["--join", "https://m1", "--join-token-file", "/t"], "HOST or HOST:PORT"],
  [["--join", "m1:70000", "--join-token-file", "/t"], "HOST or HOST:PORT"],
])("%j is refused", (args, message) => {
  expect(() => parseConfig(args)).toThrow(message);
});
