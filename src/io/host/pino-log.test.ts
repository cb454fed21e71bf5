import { mkdtemp, open, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createLog } from "./pino-log.ts";

test("an error is logged with its message and stack", async () => {
  const folder = await mkdtemp(join(tmpdir(), "shoal-log-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const file = await open(join(folder, "log"), "w");
  createLog("info", file.fd).error({ error: new Error("broken") }, "failed");
  await file.close();
  const { error } = JSON.parse(await readFile(join(folder, "log"), "utf8"));
  expect(error).toMatchObject({
    message: "broken",
    stack: expect.stringContaining("pino-log.test"),
  });
});
