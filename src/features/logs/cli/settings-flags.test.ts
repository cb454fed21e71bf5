import { PassThrough } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { runShoal } from "../../../cli/program.ts";
import { FixtureEngine } from "../../../cli/testing/fixture-engine.ts";

/** Runs `swarm update` on a swarm that has 5g for logs. With an answer, it runs at a terminal. */
async function update(flags: string, answer: string | null = null) {
  const Spec = { Labels: { "shoal.logs.space": "5g" }, EncryptionConfig: {} };
  const out = Object.assign(new PassThrough(), { isTTY: answer !== null });
  const err = new PassThrough();
  let warningsBefore: string | null = null;
  const engine = await FixtureEngine.open({
    "GET /swarm": { json: { Version: { Index: 1 }, Spec } },
    "POST /swarm/update": () => {
      warningsBefore = String(err.read() ?? "");
      return { json: undefined };
    },
  });
  onTestFinished(() => engine.close());
  const input = Object.assign(new PassThrough(), { isTTY: answer !== null }).end(answer ?? "");
  const terminal = {
    out,
    err,
    input: () => input,
    env: { DOCKER_HOST: engine.host },
    now: () => 0,
  };
  const args = ["swarm", "update", ...flags.split(" ")];
  const code = await runShoal(args, terminal, new AbortController().signal);
  return { code, warningsBefore, err: String(err.read() ?? "") };
}

test.for([
  ["--log-retention 1h", "from 7d to 1h, so the nodes will remove the archived logs that are"],
  ["--log-retention 0", "remove all archived logs"],
  ["--log-space 5m", "falls from 5g to 5m"],
  ["--log-space=", "from 5g to 2g"],
])("%s warns before it updates the swarm", async ([flags = "", warning = ""]) => {
  expect(await update(flags)).toMatchObject({
    code: 0,
    warningsBefore: expect.stringContaining(warning),
  });
});

test("higher settings cause neither a warning nor a question", async () => {
  const result = await update("--log-retention 180d --log-space 6g", "n\n");
  expect(result).toMatchObject({ code: 0, warningsBefore: "" });
});

test("at a terminal, a lower setting needs a confirmation or --yes", async () => {
  expect(await update("--log-retention 1h", "n\n")).toMatchObject({
    code: 1,
    warningsBefore: null,
  });
  expect((await update("--log-retention 1h", "y\n")).code).toBe(0);
  expect((await update("--log-retention 1h --yes", "n\n")).code).toBe(0);
});

test("a retention in plain minutes is refused, also with --yes", async () => {
  expect(await update("--log-retention 6m --yes")).toEqual({
    code: 1,
    warningsBefore: null,
    err: expect.stringContaining("6m is 6 minutes"),
  });
});
