import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { lockGuests } from "./guest-lock.ts";

test("a second run is refused until the first has ended", async () => {
  const folder = mkdtempSync(join(tmpdir(), "shoal-lock-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, "lock");
  const release = await lockGuests(path);
  await expect(lockGuests(path)).rejects.toThrow("another run is using");
  await release();
  await expect(lockGuests(path).then((again) => again())).resolves.toBeUndefined();
});
