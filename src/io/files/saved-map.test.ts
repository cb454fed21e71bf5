import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { silentLog } from "../../lib/log.ts";
import { writeChecked } from "./checked-json.ts";
import { openSavedMap, savedEntriesMax } from "./saved-map.ts";

async function createPath(): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), "shoal-hints-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  return join(directory, "hints.json");
}

test("the newest entries survive a restart", async () => {
  const path = await createPath();
  await writeChecked(
    path,
    Array.from({ length: savedEntriesMax }, (_, index) => [`${index}`, "old"]),
  );
  await (await openSavedMap(path, silentLog)).set("last", "new");
  const map = await openSavedMap(path, silentLog);
  expect(["0", "1", "last"].map(map.get)).toEqual([undefined, "old", "new"]);
});

test("a file that cannot be read or written loses only the hints", async () => {
  const path = await createPath();
  await writeFile(path, "damaged");
  for (const one of [path, join(path, "below-a-file")]) {
    const map = await openSavedMap(one, silentLog);
    await map.set("a", "b");
    expect(map.get("a")).toBe("b");
  }
});
