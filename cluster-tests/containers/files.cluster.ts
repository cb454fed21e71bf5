/**
 * Tests `docker cp`, `docker export` and `docker diff`. Requires root, the built core and the
 * Docker CLI.
 */
import { mkdir, readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type EngineApi, openEngineApi } from "../lib/engine-api.ts";
import { missing } from "../lib/engine-node.ts";

describe.skipIf(missing !== null)(`files of a container (needs: ${missing})`, () => {
  let api: EngineApi;
  const docker = async (...args: readonly string[]) => await api.docker(args);
  const here = (name: string) => join(api.node.root, name);
  beforeAll(async () => {
    api = await openEngineApi("files");
    const script =
      "mkdir -p /d/e; echo one >/d/f; ln -s /d /link; echo x >>/etc/group; rm /bin/seq; echo done; exec sleep 300";
    await api.run("c", script);
  });
  afterAll(async () => {
    await api?.close();
  });

  test("diff lists added, changed and removed files", async () => {
    await expect.poll(async () => (await docker("logs", "c")).out).toBe("done\n");
    expect((await docker("diff", "c")).out.trim().split("\n").sort()).toEqual([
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
    expect((await docker("export", "-o", here("all.tar"), "c")).code).toBe(0);
    const text = (await readFile(here("all.tar"))).toString("latin1");
    expect(text).toContain("bin/busybox");
    expect(text).toContain("d/f");
  });

  test.each(["running", "stopped"])(
    "cp copies in both directions while the container is %s",
    async (state) => {
      if (state === "stopped") await docker("stop", "-t", "0", "c");
      const out = here(state);
      await mkdir(out);
      expect((await docker("cp", "c:/d/f", `${out}/f`)).err).not.toContain("Error");
      expect(await readFile(`${out}/f`, "utf8")).toBe("one\n");
      expect((await docker("cp", "c:/d", out)).code).toBe(0);
      expect(await readFile(`${out}/d/f`, "utf8")).toBe("one\n");
      await writeFile(`${out}/in`, "new\n");
      await symlink("/etc/hostname", `${out}/d/host`);
      expect((await docker("cp", `${out}/in`, "c:/link/in")).code).toBe(0);
      expect((await docker("cp", `${out}/d`, "c:/tmp")).code).toBe(0);
      expect((await docker("cp", "c:/d/in", `${out}/back`)).code).toBe(0);
      expect(await readFile(`${out}/back`, "utf8")).toBe("new\n");
      expect((await docker("cp", "c:/nope", out)).err).toMatch(
        /Could not find the file \/nope in container c/,
      );
      expect((await docker("cp", `${out}/in`, "c:/d/f/x")).code).not.toBe(0);
      if (state === "running") {
        expect((await docker("exec", "c", "cat", "/tmp/d/f", "/d/in")).out).toBe("one\nnew\n");
      }
    },
  );
});
