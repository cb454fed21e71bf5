import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import type { ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { isPageFileName, servePageFile } from "./page-files.ts";

test("a feature's module is found by its whole path, also if one of the page has its name", async () => {
  const folder = await mkdtemp(join(tmpdir(), "shoal-page-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  await mkdir(join(folder, "features/login/model"), { recursive: true });
  await writeFile(join(folder, "identity.js"), "page");
  await writeFile(join(folder, "features/login/model/identity.js"), "feature");
  const read = async (path: string) => {
    let content = "";
    const end = (bytes: Buffer) => {
      content = String(bytes);
    };
    await servePageFile(path, { writeHead() {}, end } as unknown as ServerResponse, [folder], []);
    return content;
  };
  expect(await read("/identity.js")).toBe("page");
  expect(await read("/features/login/model/identity.js")).toBe("feature");
  await expect(read("/features/../identity.js")).rejects.toMatchObject({ code: "not-found" });
});

test("the page imports only modules that a source checkout serves", async () => {
  const paths = new Set(["src/dashboard/page/main.ts"]);
  for (const path of paths) {
    const imports = (await readFile(path, "utf8")).matchAll(/^import (?!type )[^;]*"(\.[^"]+)";/gm);
    for (const [, target = ""] of imports) paths.add(join(dirname(path), target));
  }
  expect(paths).toContain("src/features/stacks/model/change-text.ts");
  const names = [...paths].map((path) => path.replace(/^src\/(dashboard\/page\/)?/, ""));
  expect(names.filter((name) => !isPageFileName(name))).toEqual([]);
});
