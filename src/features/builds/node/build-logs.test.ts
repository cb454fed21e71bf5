import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { InstantMs } from "../../../lib/clock.ts";
import { silentLog } from "../../../lib/log.ts";
import { buildLogsMax, outputLengthMax, stackBuildLogsMax } from "../model/build-log.ts";
import { BuildLogs } from "./build-logs.ts";

const succeed = async () => ({ imageId: "sha256:1" });

async function setUp() {
  const directory = await mkdtemp(join(tmpdir(), "shoal-build-logs-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  let time = 1_000;
  const open = (path = directory) =>
    new BuildLogs(path, { now: () => time++ as InstantMs }, silentLog);
  return { directory, open, logs: open() };
}

test("the end of the output is readable during a build, and after its failure and a restart", async () => {
  const { logs, open } = await setUp();
  let id = "";
  const building = logs.record("shop", "shop_web", async (print) => {
    print("first\n");
    id = (await logs.read("shop", null))[0]?.ID ?? "";
    expect(await logs.read("shop", id)).toMatchObject([{ State: "running", Output: "first\n" }]);
    expect(await open().read("shop", id)).toMatchObject([{ State: "interrupted" }]);
    for (let line = 0; line < 100_000; line++) print(`${line}\n`);
    throw new Error("exit code: 3");
  });
  await expect(building).rejects.toThrow("exit code: 3");
  const [build] = await open().read("shop", id);
  expect(build).toMatchObject({ State: "failed", IsTruncated: true });
  expect(build?.Output).toHaveLength(outputLengthMax);
  expect(build?.Output).toMatch(/99999\nexit code: 3\n$/);
  expect((await logs.read("shop", null))[0]).not.toHaveProperty("Output");
  expect([await logs.read("blog", id), await logs.read("blog", null)]).toEqual([[], []]);
});

test("the oldest records are removed, and no other file", async () => {
  const { logs, directory } = await setUp();
  await writeFile(join(directory, "0-notes"), "");
  for (let index = 0; index < buildLogsMax; index++) {
    await writeFile(
      join(directory, `${String(index).padStart(20, "0")}-${"0".repeat(64)}.json`),
      "",
    );
  }
  for (let index = 0; index <= stackBuildLogsMax; index++)
    await logs.record("shop", `image${index}`, succeed);
  const files = await readdir(directory);
  expect(files).toHaveLength(buildLogsMax + 1);
  expect(files).toContain("0-notes");
  expect(files.filter((name) => !name.includes("0".repeat(64)))).toHaveLength(
    stackBuildLogsMax + 1,
  );
  expect((await logs.read("shop", null))[0]).toMatchObject({ Name: "image1", ImageID: "sha256:1" });
});

test("a build succeeds if its record cannot be stored", async () => {
  const { open, directory } = await setUp();
  await writeFile(join(directory, "file"), "");
  expect(await open(join(directory, "file")).record("shop", "web", succeed)).toEqual(
    await succeed(),
  );
});
