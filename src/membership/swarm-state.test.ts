/** A node deletes only its own files of a swarm. */
import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { swarmFiles } from "./swarm-state.ts";

const [current, earlier] = ["a".repeat(25), "b".repeat(25)];

async function open() {
  const dataRoot = await mkdtemp(join(tmpdir(), "shoal-swarm-state-"));
  onTestFinished(() => rm(dataRoot, { recursive: true }));
  const root = join(dataRoot, "swarm");
  const logs = [current, earlier].map((id) => `raft-${id}/segment`);
  const foreign = ["raft-backup.tar", "certificates/company.pem"];
  for (const file of ["state.json", "certificates/swarm-root-ca.crt", ...logs, ...foreign]) {
    await mkdir(dirname(join(root, file)), { recursive: true });
    await writeFile(join(root, file), "");
  }
  return { root, files: swarmFiles(dataRoot) };
}

test("a manager removes the logs of its earlier memberships, and keeps the current one", async () => {
  const { root, files } = await open();
  await files.removeOtherLogs(current);
  const logs = (await readdir(root)).filter((name) => name.startsWith("raft-"));
  expect(logs.sort()).toEqual([`raft-${current}`, "raft-backup.tar"]);
});

test("a node that leaves its swarm keeps the operator's files", async () => {
  const { root, files } = await open();
  await files.erase();
  const remaining = await readdir(root, { recursive: true });
  expect(remaining.sort()).toEqual(["certificates", "certificates/company.pem", "raft-backup.tar"]);
});
