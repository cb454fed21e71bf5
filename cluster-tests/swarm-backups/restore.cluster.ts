/** Loses a small swarm, and restores it with `shoal swarm create --restore` after the usual mistakes. */
import { existsSync } from "node:fs";
import { readdir, readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { until } from "../lib/command.ts";
import type { LoneNode } from "../lib/lone-node.ts";
import { Site } from "./site.ts";

const hasRestic = existsSync("/usr/bin/restic");
const stack = `
services:
  db:
    image: busybox
    command: sleep 1d
    stop_signal: KILL
    volumes: [db:/data]
    secrets: [word]
    deploy: {placement: {constraints: [node.labels.disk==ssd]}}
  cache:
    image: busybox
    command: sleep 1d
    stop_signal: KILL
    volumes: [cache:/data]
  migrate:
    image: busybox
    command: "true"
    deploy: {mode: replicated-job}
volumes:
  db: {labels: {shoal.backup: offsite}}
  cache: {}
secrets:
  word: {file: ./word}
`;

let site: Site;
let [old, first, second] = [] as unknown as [LoneNode, LoneNode, LoneNode];
let repository = "";

const inDatabase = async (node: LoneNode, script: string) =>
  node.docker("exec", await node.docker("ps", "-q", "-f", "name=shop_db"), "sh", "-c", script);

async function refuse(servers: readonly LoneNode[], flags: string): Promise<string> {
  const { code, err } = await site.createSwarm(servers, flags);
  expect([code, err.trim().split("\n").at(-1)], err).toEqual([1, "No server was changed."]);
  return err;
}

async function listPacks(): Promise<string[]> {
  const entries = await readdir(join(repository, "data"), { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name));
}

describe.runIf(hasRestic)("a swarm with scheduled backups", { timeout: 180_000 }, () => {
  beforeAll(async () => {
    site = await Site.create();
    [old, first, second] = (await site.addServers("old", "new1", "new2")) as [
      LoneNode,
      LoneNode,
      LoneNode,
    ];
    repository = await site.createRepository("directory");
    await old.init();
    await old.loadBusybox();
    await writeFile(join(site.folder, "stack.yml"), stack);
    await writeFile(join(site.folder, "word"), "sesame");
    await site.shoal(old, "node update --label-add disk=ssd old");
    await site.shoal(old, "secret create offsite restic.env");
    await site.shoal(old, "stack deploy --wait -c stack.yml shop");
  }, 120_000);
  afterAll(() => site?.destroy(), 120_000);

  test("says what a total loss would lose", async () => {
    expect(await site.shoal(old, "info")).toContain("services, secrets and images: everything");
    await inDatabase(old, "echo 1 > /data/rows");
    await site.shoal(old, "volume backup shop_db");
    // A scheduled backup would change what the later tests restore.
    const update = "swarm update --backup offsite --backup-schedule '0 0 1 1 *'";
    expect(await site.shoal(old, update)).toMatch(/state and 1 image\.$/);
    const info = await site.shoal(old, "info");
    expect(info).toMatch(/services, secrets and images: the changes since .* ago/);
    expect(info).toMatch(/volume shop_cache: everything .*\n +volume shop_db: the changes since/);
  });

  test("keeps the password that opens its backups", async () => {
    await site.shell("sed s/sesame/sesam/ restic.env > typo.env");
    const update = "secret update --label-add shoal.renew=auto offsite typo.env";
    await expect(site.shoal(old, update)).rejects.toThrow("does not open the repository");
  });

  test("is not restored while it answers, or on its own server", async () => {
    expect(await refuse([first], "--restore restic.env")).toContain(
      `The old swarm still answers on old (${old.address}:2377)`,
    );
    expect(await refuse([old], "--restore restic.env")).toContain("It holds a swarm");
  });

  test("is restored from an earlier snapshot if the newest one is damaged", async () => {
    const mount = "type=volume,src=late,dst=/data,volume-label=shoal.backup=offsite";
    await site.shoal(
      old,
      `service create --name late --mount ${mount} busybox sh -c 'echo 7 > /data/rows; sleep 1d'`,
    );
    await site.shoal(old, "volume backup late");
    expect(await site.shoal(old, "info")).toMatch(/volume late: .*need its own restore/);
    const before = await listPacks();
    await inDatabase(old, "echo 2 >> /data/rows; head -c 300000 /dev/urandom > /data/blob");
    await site.shoal(old, "volume backup shop_db");
    await site.destroyServers([old]);
    for (const path of await listPacks()) {
      if (before.includes(path) || (await stat(path)).size < 300_000) continue;
      await writeFile(path, (await readFile(path)).fill(0, 1_000, 1_100));
    }
    expect(await refuse([first], "--restore typo.env")).toContain("wrong password");
    await second.docker("volume", "create", "precious");
    expect(await refuse([first, second], "--restore restic.env")).toContain("volumes/precious");
    await second.docker("volume", "rm", "precious");
    const damage = await refuse([first, second], "--restore restic.env");
    const [, earlier] = /of volume shop_db cannot be read.*use (--at \w+)/.exec(damage) ?? [];

    const { code, out, err } = await site.createSwarm(
      [first, second],
      `--restore restic.env ${earlier}`,
    );
    expect(out, err).toMatch(/^volume shop_db +\w{8} .* new\d$/m);
    expect(out).toMatch(/^service shop_db +ok/m);
    expect(out).toMatch(/^service shop_migrate +ok +1 of 1 tasks completed/m);
    expect(out).toMatch(/^service shop_cache +failed .*"shoal service update --force shop_cache"/m);
    expect(code).toBe(1);
    const holder =
      /^(\w+) gets the labels of lost nodes: disk=ssd/m.exec(out)?.[1] === "new1" ? first : second;
    expect(await inDatabase(holder, "cat /data/rows /run/secrets/word; echo 3 >> /data/rows")).toBe(
      "1\nsesame",
    );
    expect(await first.tasks("shop_migrate")).toHaveLength(1);

    const plan = await site.shell(`shoal -H unix://${first.socket} stack plan -c stack.yml shop`);
    expect(plan.out + plan.err).not.toContain("has moved");
    await first.docker("service", "update", "-d", "--force", "shop_cache");
    const repeated = await site.createSwarm([first, second], `--restore restic.env ${earlier}`);
    expect(repeated).toMatchObject({
      code: 0,
      out: expect.stringContaining("The restore is complete."),
    });
    expect(await inDatabase(holder, "cat /data/rows")).toBe("1\n3");
    const [, advice] = /Volume late is not restored.*run "shoal (.*)"/.exec(out) ?? [];
    await site.shoal(first, advice ?? "");
    expect(await site.shoal(first, "volume ls")).toMatch(/^late +.*ready/m);
    await until(
      "the new swarm's first backup",
      async () =>
        (await first.get<{ PendingIDs: string[] }>("/shoal/v1/swarm/backups")).PendingIDs.length ===
          0 || null,
    );
    expect(await site.shoal(first, "info")).not.toMatch(/WARNING.*backup/);
  });

  test("gives one image back, as the manual says", async () => {
    const [empty] = (await site.addServers("empty")) as [LoneNode];
    const outcome = await site.shell(`set -ae; . ./restic.env; set +a
id=$(restic snapshots --host _swarm --tag shoal-image | grep -om1 '^[0-9a-f]\\{8\\}')
restic dump $id image.tar | shoal -H unix://${empty.socket} load`);
    expect(outcome).toMatchObject({ code: 0 });
    expect(await empty.docker("images", "-q", "busybox")).toBe(
      await first.docker("images", "-q", "busybox"),
    );
  });
});
