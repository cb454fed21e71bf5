/** Shares what takes long to build, such as packages and images, among the jobs of one test run. */
import { createHash } from "node:crypto";
import { existsSync, mkdirSync } from "node:fs";
import { mkdir, readFile, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { must, until } from "./command.ts";

export const buildMsMax = 900_000;

/**
 * Fills `directory` with the files that `build` writes. Within a run of script/test, only the first
 * caller with this `recipe` builds them, and each gets a copy.
 */
export async function buildOnce(
  recipe: string,
  directory: string,
  build: (directory: string) => Promise<unknown>,
): Promise<void> {
  const builds = process.env["SHOAL_TEST_BUILDS"];
  if (builds === undefined) return void (await build(directory));
  const shared = join(builds, createHash("sha256").update(recipe).digest("hex").slice(0, 16));
  const outcome = `${shared}.error`;
  // Only the caller that has created the directory gets its path back.
  if (mkdirSync(shared, { recursive: true }) !== undefined) {
    await writeFile(`${outcome}.new`, await build(shared).then(() => "", String));
    await rename(`${outcome}.new`, outcome);
  }
  await until("another test's build", async () => existsSync(outcome) || null, buildMsMax);
  const error = await readFile(outcome, "utf8");
  if (error !== "") throw new Error(error);
  await mkdir(directory, { recursive: true });
  await must("cp", ["-R", `${shared}/.`, directory]);
}
