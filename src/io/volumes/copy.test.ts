/** Passes over a connection make the copy equal to its source. The rsync daemon needs root. */
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { copyPass } from "./copy-client.ts";
import { CopyFixture } from "./testing/copy-fixture.ts";

test("changed files whose names have backslashes and wildcards are copied", async () => {
  const { source, target, session } = await CopyFixture.create();
  const names = ["b\\[x", "a\\*", "d\\?/file", "plain\\", "[x]*"];
  for (const [mode, text] of [
    ["live", "old"],
    ["sealed", "new"],
  ] as const) {
    for (const name of names) {
      await mkdir(dirname(join(source, name)), { recursive: true });
      await writeFile(join(source, name), text);
    }
    await copyPass(session, mode, () => {});
    for (const name of names) expect(await readFile(join(target, name), "utf8")).toBe(text);
  }
});
