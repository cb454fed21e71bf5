import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { runCli } from "../testing/fixture-engine.ts";

test.each([
  ["--os debian-12", "--os requires the qemu driver, not netns"],
  ["-d qemu --os plan9", "use debian-12 or debian-13"],
  ["-d qemu --no-provision", "--no-provision requires --driver qemu and --os"],
  ["-d qemu --user-data file", "--user-data requires --driver qemu and --os"],
  ["-d qemu --os debian-12 --user-data /nonexistent", "reading --user-data /nonexistent"],
  ["-d qemu --os debian-12 --no-provision --swarm-init", "--swarm-init has no effect"],
  ["-d qemu --os debian-12 --no-provision --engine-label a=b", "--engine-label has no effect"],
])("machine create %s is refused and creates nothing", async (flags, message) => {
  const storage = mkdtempSync(join(tmpdir(), "shoal-stock-"));
  onTestFinished(() => rmSync(storage, { recursive: true, force: true }));
  const env = { MACHINE_STORAGE_PATH: storage };
  const { code, err } = await runCli(["machine", "create", ...flags.split(" "), "a"], env);
  expect([code, err]).toEqual([1, expect.stringContaining(message)]);
  expect((await runCli(["machine", "ls", "-q"], env)).out).toBe("");
});
