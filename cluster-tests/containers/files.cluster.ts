/**
 * Tests `docker cp`, `docker export` and `docker diff`. Requires root, the built core and the
 * Docker CLI.
 */
import { mkdir, readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { LoneNode } from "../lib/lone-node.ts";
import { runScript, startWithImage } from "./script-containers.ts";

const needsRoot = process.getuid?.() !== 0;

describe.skipIf(needsRoot)("files of a container (needs root)", () => {
  let node: LoneNode;
  const docker = async (...args: readonly string[]) => await node.dockerRun(...args);
  const here = (name: string) => join(node.folder, name);
  beforeAll(async () => {
    node = await LoneNode.create("files");
    await startWithImage(node);
    const script =
      "mkdir -p /d/e; echo one >/d/f; ln -s /d /link; echo x >>/etc/group; rm /bin/seq; echo done; exec sleep 300";
    await runScript(node, "box", script);
  });
  afterAll(async () => {
    await node?.destroy();
  });

  test("diff lists added, changed and removed files", async () => {
    await expect.poll(async () => (await docker("logs", "box")).out).toBe("done\n");
    expect((await docker("diff", "box")).out.trim().split("\n").sort()).toEqual([
      "A /d",
      "A /d/e",
      "A /d/f",
      "A /link",
      "C /bin",
      "C /etc",
      "C /etc/group",
      "D /bin/seq",
    ]);
  });

  test("ps -s reports the size of the written data", async () => {
    expect((await docker("ps", "-s", "--format", "{{.Size}}")).out).toMatch(
      /^\d+B \(virtual \S+MB\)\n$/,
    );
  });

  test("export writes the whole root file system", async () => {
    expect((await docker("export", "-o", here("all.tar"), "box")).code).toBe(0);
    const text = (await readFile(here("all.tar"))).toString("latin1");
    expect(text).toContain("bin/busybox");
    expect(text).toContain("d/f");
  });

  test.each(["running", "stopped"])(
    "cp copies in both directions while the container is %s",
    async (state) => {
      if (state === "stopped") await docker("stop", "-t", "0", "box");
      const out = here(state);
      await mkdir(out);
      expect((await docker("cp", "box:/d/f", `${out}/f`)).err).not.toContain("Error");
      expect(await readFile(`${out}/f`, "utf8")).toBe("one\n");
      expect((await docker("cp", "box:/d", out)).code).toBe(0);
      expect(await readFile(`${out}/d/f`, "utf8")).toBe("one\n");
      await writeFile(`${out}/in`, "new\n");
      await symlink("/etc/hostname", `${out}/d/host`);
      expect((await docker("cp", `${out}/in`, "box:/link/in")).code).toBe(0);
      expect((await docker("cp", `${out}/d`, "box:/tmp")).code).toBe(0);
      expect((await docker("cp", "box:/d/in", `${out}/back`)).code).toBe(0);
      expect(await readFile(`${out}/back`, "utf8")).toBe("new\n");
      expect((await docker("cp", "box:/nope", out)).err).toMatch(
        /Could not find the file \/nope in container box/,
      );
      expect((await docker("cp", `${out}/in`, "box:/d/f/x")).code).not.toBe(0);
      if (state === "running") {
        expect((await docker("exec", "box", "cat", "/tmp/d/f", "/d/in")).out).toBe("one\nnew\n");
      }
    },
  );
});
