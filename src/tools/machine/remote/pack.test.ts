import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { packScript } from "./install.ts";

test("the archive for a host names none of the host's directories", () => {
  const root = mkdtempSync(join(tmpdir(), "shoal-pack-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, "etc/shoal"), { recursive: true });
  writeFileSync(join(root, "etc/shoal/daemon"), "");
  const names = execFileSync("sh", ["-c", packScript, "sh", root, "tar", "-tf", "-"]);
  expect(String(names)).toBe("./etc/shoal/daemon\n");
});
