/** Reads the files of a worker's volume and of its snapshot through a manager. The tests run in order. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdir, readFile, symlink, writeFile } from "node:fs/promises";
import { get, type IncomingMessage } from "node:http";
import { join } from "node:path";
import { buffer, json, text } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import {
  createTestRepository,
  testPassword,
} from "../../src/features/volumes/backup/adapters/testing/repository.ts";
import { BackupCommands } from "../lib/backup-commands.ts";
import { Browser } from "../lib/browser.ts";
import { isLong, run } from "../lib/command.ts";
import { DashboardPage, hasBrowser, markup } from "../lib/dashboard-page.ts";
import { kill } from "../lib/kill.ts";
import { ManagedVolumes, managedMount } from "../lib/managed-volumes.ts";
import { auditPage } from "../lib/page-audit.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("vfiles", 1, 1, "--engine-opt", "dashboard=0.0.0.0:8080");
const [manager = ""] = swarm.managers;
const [worker = ""] = swarm.workers;
const volumes = new ManagedVolumes(swarm);
const oddName = `-ü "*"\n${markup}`;
/** It is larger than the buffers between the worker and the client. */
const large = randomBytes(48 * 1024 ** 2);
const poll = { timeout: 20_000 };
let snapshot = "";

async function open(route: string, query: Record<string, string>): Promise<IncomingMessage> {
  const path = `/shoal/v1/volumes/db/${route}?${new URLSearchParams(query)}`;
  return (
    await once(get({ socketPath: swarm.socket(manager), path, agent: false }), "response")
  )[0];
}

async function findDumps(): Promise<number[]> {
  const { out } = await run("pgrep", ["-f", `^restic dump --no-lock ${snapshot} /data/large`]);
  return out.split("\n").filter(Boolean).map(Number);
}

test("a manager lists and sends the files of a volume and of its snapshot", async () => {
  const variables = {
    RESTIC_REPOSITORY: join(swarm.storage, "repo"),
    RESTIC_PASSWORD: testPassword,
  };
  createTestRepository(variables.RESTIC_REPOSITORY);
  await new BackupCommands(swarm, manager).createSecret("offsite", variables);
  await swarm.docker(
    manager,
    ...["service", "create", "-d", "--no-resolve-image", "--name=db", "--stop-grace-period=0s"],
    ...managedMount("db", "shoal.backup=offsite", "shoal.backup.schedule=off"),
    ...["--constraint=node.role==worker", "busybox", "sleep", "1d"],
  );
  await swarm.converged(manager, "db", 1);
  const directory = volumes.dataDirectory(worker, "db");
  await mkdir(join(directory, "notes"));
  await writeFile(join(directory, "notes", oddName), `before ${markup}`);
  await writeFile(join(directory, "large"), large);
  await symlink("notes", join(directory, "link"));
  const during = await open("file", { path: "large" });
  await volumes.shoal("volume", "backup", "db");
  expect(large.equals(await buffer(during))).toBe(true);
  snapshot = (await volumes.get("db")).Backup?.Last?.Snapshot.ID ?? "";
  await writeFile(join(directory, "notes", oddName), "after");

  for (const [id, content] of [
    ["", "after"],
    [snapshot, "before"],
  ] as const) {
    expect(await json(await open("files", { snapshot: id }))).toMatchObject({
      Entries: [{ Size: large.length }, { LinkTarget: "notes" }, { Type: "directory" }],
    });
    const query = { snapshot: id, path: `notes/${oddName}`, length: "6" };
    expect(await text(await open("file", query))).toBe(content);
    expect((await open("file", { ...query, path: `link/${oddName}` })).resume().statusCode).toBe(
      404,
    );
  }
  expect(large.equals(await buffer(await open("file", { snapshot, path: "large" })))).toBe(true);
  expect(await json(await open("move", {}))).toMatchObject([
    { Node: manager, Problem: expect.stringContaining("constraint") },
  ]);
});

test("restic ends when the client leaves, and the download fails when restic dies", async () => {
  const abandoned = await open("file", { snapshot, path: "large" });
  expect(await findDumps()).toHaveLength(1);
  abandoned.destroy();
  await expect.poll(findDumps, poll).toEqual([]);

  const broken = await open("file", { snapshot, path: "large" });
  kill(await findDumps());
  await expect(buffer(broken)).rejects.toThrow("aborted");
});

test.runIf(isLong && hasBrowser)("the dashboard previews and downloads them", async () => {
  const browser = await Browser.open();
  onTestFinished(() => browser.close());
  const page = new DashboardPage(browser);
  await browser.saveDownloadsIn(swarm.storage);
  await browser.goto(/http:\S+/.exec(await volumes.shoal("dashboard"))?.[0] ?? "");
  await browser.untilShown("root (");
  await page.open("/storage");
  await page.expectText("main", /offsite\s+backups of db/);
  const faults = await auditPage(browser, "storage");
  await page.open("/storage/db");
  await page.expectText("article", /cannot move \(1\).*Browse/s);
  expect(await page.readText("article")).not.toContain("Move to node");
  faults.push(...(await auditPage(browser, "volume")));
  await browser.click("Browse");
  await browser.click("Download");
  const isDownloaded = async () => large.equals(await readFile(join(swarm.storage, "large")));
  await expect.poll(isDownloaded, poll).toBe(true);
  faults.push(...(await auditPage(browser, "volume-files")));
  await browser.click("notes/");
  await browser.click(oddName.replace("\n", "\\n"));
  await page.expectText(".files pre", `before ${markup}`);
  expect(await browser.evaluate("window.injected")).toBeUndefined();
  faults.push(...(await auditPage(browser, "volume-preview")));
  await browser.click("Show the current files");
  await page.expectText(".files pre", "after");
  expect(faults).toEqual([]);
});

test.runIf(isLong)("a download needs no task, and hinders no move or removal", async () => {
  await swarm.docker(manager, "service", "rm", "db");
  const beforeMove = await open("file", { path: "large" });
  await volumes.shoal("volume", "move", "db", manager);
  const beforeRemoval = await open("file", { path: "large" });
  await volumes.shoal("volume", "rm", "--force", "db");
  for (const response of [beforeMove, beforeRemoval]) {
    expect(large.equals(await buffer(response))).toBe(true);
  }
});
