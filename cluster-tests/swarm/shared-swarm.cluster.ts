/** Verifies that a file which leaves a shared swarm dirty fails, and that its successor does not. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { checkout, run } from "../lib/command.ts";

const library = join(checkout, "cluster-tests/lib");

/** Each file notes its name and its swarm, and leaves a service. The second also labels the node. */
const source = `import { appendFileSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { sharedSwarm as borrow } from "${library}/shared-swarm.ts";
const swarm = borrow(0);
const docker = (line) => swarm.docker(swarm.managers[0], ...line.split(" "));
test("finds a clean swarm", async () => {
  const journal = import.meta.dirname + "/journal";
  appendFileSync(journal, import.meta.filename.split("/").at(-1) + " " + swarm.storage + "\\n");
  expect(await docker("node inspect --format {{.Spec.Labels}} self")).toBe("map[]");
  await docker("service create --detach --no-resolve-image --name web busybox sleep 1d");
  if (readFileSync(journal, "utf8").trim().split("\\n").length === 2)
    await docker("node update --label-add dirty=yes " + swarm.managers[0]);
});`;

test("only the file that has changed the swarm fails", async () => {
  // Below the checkout, the files find its packages.
  const root = await mkdtemp(join(checkout, "dist/shared-swarm-"));
  onTestFinished(() => rm(root, { recursive: true }));
  const settings = { maxWorkers: 1, testTimeout: 60_000, hookTimeout: 60_000 };
  const config = { test: { ...settings, globalSetup: join(library, "shared-swarm-setup.ts") } };
  await writeFile(join(root, "vitest.config.mjs"), `export default ${JSON.stringify(config)};`);
  for (const name of ["a", "b", "c"]) await writeFile(join(root, `${name}.test.mjs`), source);

  const vitest = join(checkout, "node_modules/.bin/vitest");
  const options = { cwd: root, env: { NO_COLOR: "1" }, timeoutMs: 170_000 };
  const { code, out, err } = await run(vitest, ["run", "--no-cache"], options);
  expect([code, out], err).toEqual([1, expect.stringMatching(/Tests +3 passed/)]);
  const journal = (await readFile(join(root, "journal"), "utf8")).trim().split("\n");
  const [first, second, third] = journal.map((line) => line.split(" "));
  expect(err.match(/(?<=FAIL +)\w\.test\.mjs/g)).toEqual([second?.[0]]);
  expect(err).toMatch(/left the shared swarm dirty.*\n.*\n\+ node shared-m1 .*"dirty":"yes"/);
  expect(second?.[1]).toBe(first?.[1]);
  expect(third?.[1]).not.toBe(first?.[1]);
});
