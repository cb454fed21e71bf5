/** Passes over a connection make the copy equal to its source. The programs need root. */
import { randomBytes } from "node:crypto";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { describe, expect, test } from "vitest";
import { hasRootAndCore } from "../../../../io/testing/host.ts";
import { copyVolume, measureSource } from "./copy-client.ts";
import { CopyFixture, carriers } from "./testing/copy-fixture.ts";

describe.runIf(hasRootAndCore).each(carriers)("with %s", (carrier) => {
  test("changed files whose names have backslashes and wildcards are copied", async () => {
    const { source, target, session } = await CopyFixture.create(carrier);
    const names = ["b\\[x", "a\\*", "d\\?/file", "plain\\", "[x]*"];
    for (const [mode, text] of [
      ["live", "old"],
      ["sealed", "new"],
    ] as const) {
      for (const name of names) {
        await mkdir(dirname(join(source, name)), { recursive: true });
        await writeFile(join(source, name), text);
      }
      await copyVolume(session, mode, () => {});
      for (const name of names) expect(await readFile(join(target, name), "utf8")).toBe(text);
    }
  });

  test("a standby copy has the state of the pause", async () => {
    const fixture = await CopyFixture.create(carrier);
    const write = (text: string) => writeFile(join(fixture.source, "file"), text);
    await write("early");
    fixture.beforeFreeze = () => write("pause");
    fixture.afterFreeze = () => write("later");
    await copyVolume(fixture.session, "standby", () => {});
    expect(await readFile(join(fixture.target, "file"), "utf8")).toBe("pause");
    expect(fixture.isFrozen).toBe(false);
  });
});

test.runIf(hasRootAndCore)("the pause of a standby update does not wait for the link", async () => {
  const fixture = await CopyFixture.create("core");
  const content = randomBytes(32 * 1024 ** 2);
  fixture.beforeFreeze = async () => {
    await writeFile(join(fixture.source, "file"), content);
    void fixture.holdAfter(1).then(() => resumed.then(() => fixture.release()));
  };
  const resumed = new Promise<void>((resolve) => {
    fixture.afterFreeze = async () => resolve();
  });
  await copyVolume(fixture.session, "standby", () => {});
  expect((await readFile(join(fixture.target, "file"))).equals(content)).toBe(true);
});

test.runIf(hasRootAndCore)(
  "a pause that cannot begin fails the update with its reason",
  async () => {
    const fixture = await CopyFixture.create("core");
    fixture.beforeFreeze = () => Promise.reject(new Error("the container\nis gone"));
    await expect(copyVolume(fixture.session, "standby", () => {})).rejects.toThrow(
      "the copy failed: on the source node: the container is gone",
    );
  },
);

test.runIf(hasRootAndCore)("the source reports its disk usage", async () => {
  const { source, session } = await CopyFixture.create("core");
  await writeFile(join(source, "file"), randomBytes(1024 ** 2));
  expect(Math.round((await measureSource(session, true)) / 1024 ** 2)).toBe(1);
});
