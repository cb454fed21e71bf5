/** Restores data from before a migration, beside a preview and a paused update, with real snapshots. */
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { isLong, until } from "../lib/command.ts";
import type { LoneNode } from "../lib/lone-node.ts";
import { Site } from "./site.ts";

const hasRestic = existsSync("/usr/bin/restic");
const backedUp = "shoal.backup: offsite, shoal.backup.schedule: 'off'";

/** The step sends its version to the database, which appends it to the file `schema`. */
const stack = (version: string, labels = backedUp) => `
services:
  db:
    image: busybox
    command: [nc, -ll, -p, "5000", -e, sh, -c, 'read line; echo $$line >> /data/schema']
    stop_signal: KILL
    volumes: [db:/data]
  web:
    image: busybox
    command: sleep 1d
    stop_signal: KILL
    depends_on: [db]
    pre_start:
      - command: [sh, -c, 'until echo ${version} | nc db 5000; do sleep 1; done']
volumes:
  db: {labels: {shoal.volume: pinned, ${labels}}}
`;

let site: Site;
let old: LoneNode;

/** Returns the output, with the warnings. */
async function shoal(node: LoneNode, line: string, expectedCode = 0): Promise<string> {
  const { code, out, err } = await site.shell(`shoal -H unix://${node.socket} ${line}`);
  expect(code, out + err).toBe(expectedCode);
  return out + err;
}

async function deploy(node: LoneNode, file: string, rest = "shop"): Promise<string> {
  await writeFile(join(site.folder, "stack.yml"), file);
  return await shoal(node, `stack deploy --atomic --wait -c stack.yml ${rest}`);
}

async function readSchema(node: LoneNode, service = "shop_db"): Promise<string> {
  const find = async () => (await node.docker("ps", "-q", "-f", `name=${service}`)) || null;
  return await node.docker("exec", await until(service, find), "cat", "/data/schema");
}

const listWeb = (node: LoneNode) => node.docker("ps", "-q", "-f", "name=shop_web");

describe.runIf(isLong && hasRestic)("data from before a migration", { timeout: 240_000 }, () => {
  beforeAll(async () => {
    site = await Site.create();
    [old] = (await site.addServers("old")) as [LoneNode];
    await site.createRepository("directory");
    await old.init();
    await old.loadBusybox();
    await shoal(old, "secret create offsite restic.env");
    await deploy(old, stack("v1"));
    await shoal(old, "volume backup shop_db");
  }, 120_000);
  afterAll(() => site?.destroy(), 120_000);

  test("is restored without the label shoal.backup, and migrated by an unchanged deployment", async () => {
    await deploy(old, stack("v2", ""));
    expect(await shoal(old, "volume ls")).toMatch(/^shop_db .* ago \(backups off\)/m);
    expect(await shoal(old, "info")).toMatch(/volume shop_db: the changes since/);
    const lack = "the data of volume shop_db lacks the release steps of service shop_web";
    expect(await shoal(old, "volume restore shop_db")).toContain(`WARNING: ${lack}`);
    const [web, schema] = [await listWeb(old), await readSchema(old)];
    const explained = await site.shell(`shoal -H unix://${old.socket} service explain shop_web`);
    expect([schema, explained.out]).toEqual(["v1", expect.stringContaining(lack)]);
    expect(await shoal(old, "stack plan -c stack.yml shop", 2)).toContain(`because ${lack}`);
    expect(await deploy(old, stack("v2", ""))).toContain("unchanged, and runs its release steps");
    await deploy(old, stack("v2"));
    expect([await readSchema(old), await listWeb(old)]).toEqual(["v1\nv2", web]);
    expect(await shoal(old, "volume ls")).toMatch(/^shop_db .* ago *$/m);
  });

  test("is reported by a drill and a restore, which a preview and a paused update do not fail", async () => {
    const preview = () => stack("v2", "shoal.volume.from: shop_db");
    await deploy(old, preview(), "--expires 1d pr-1");
    await shoal(old, "service create --name api --stop-signal KILL busybox sleep 1d");
    await shoal(old, "service update -d --update-order start-first --args false api");
    const readState = (node: LoneNode) =>
      node.docker("service", "inspect", "-f", "{{json .UpdateStatus}}", "api");
    await until("the pause", async () => (await readState(old)).includes('"paused"') || null);
    await shoal(old, "swarm update --backup offsite --backup-schedule '0 0 1 1 *'");

    const restore = async (node: LoneNode, flags: string) => {
      const { code, out, err } = await site.createSwarm([node], `--restore restic.env ${flags}`);
      expect(out, err).toMatch(/^service pr-1_db +left out .*shoal stack rm --volumes pr-1/m);
      expect(out).toMatch(/^service api +ok/m);
      return { code, out };
    };
    const [drill, fresh] = (await site.addServers("drill", "new")) as [LoneNode, LoneNode];
    const needsSteps = /^service shop_web +needs steps +the data of volume shop_db lacks/m;
    expect(await restore(drill, "--drill")).toEqual({
      code: 1,
      out: expect.stringMatching(needsSteps),
    });
    await site.destroyServers([old, drill]);
    expect(await restore(fresh, "")).toEqual({ code: 1, out: expect.stringMatching(needsSteps) });
    await deploy(fresh, stack("v2"));
    expect(await readSchema(fresh)).toBe("v1\nv2");
    expect((await restore(fresh, "")).code).toBe(0);

    await shoal(fresh, "stack rm --volumes pr-1");
    await deploy(fresh, preview(), "--expires 1d pr-1");
    expect(await readSchema(fresh, "pr-1_db")).toBe("v1\nv2");
  });
});
