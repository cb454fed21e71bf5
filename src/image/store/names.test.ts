/**
 * Verifies that the store remembers which digests a registry has confirmed. Uses a names file in a
 * temporary directory.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { writeChecked } from "../../io/files/checked-json.ts";
import { isFromRegistry } from "../../specs/image/origin.ts";
import { parseReference } from "../../specs/image/reference.ts";
import { ImageNames } from "./names.ts";

const directory = mkdtempSync(join(tmpdir(), "shoal-names-"));
afterAll(() => rmSync(directory, { recursive: true }));
const id = `sha256:${"a".repeat(64)}`;
const digest = `sha256:${"b".repeat(64)}`;
const reference = parseReference("team/app:1");

async function open(file: string, looksLocal = false): Promise<ImageNames> {
  const names = new ImageNames(join(directory, file));
  await names.open(
    () => true,
    () => looksLocal,
  );
  return names;
}

test.each([
  ["load", false],
  ["pull", true],
  ["load pull", true],
  ["pull load", true],
])("after %s and a restart, the image is from the registry: %s", async (steps, expected) => {
  const names = await open(steps);
  for (const step of steps.split(" ")) names.set(reference, id, digest, step === "load");
  await names.save();
  expect(isFromRegistry((await open(steps)).getNames(id), reference)).toBe(expected);
});

test.each([true, false])("reads a file from an earlier release, local: %s", async (looksLocal) => {
  await writeChecked(join(directory, "old"), { tags: [], digests: [[`team/app@${digest}`, id]] });
  expect(isFromRegistry((await open("old", looksLocal)).getNames(id), reference)).toBe(!looksLocal);
});
