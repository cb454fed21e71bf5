/** Restores a swarm on three servers, whose roles and failures the command has to deal with. */
import { existsSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { isLong } from "../lib/command.ts";
import type { LoneNode } from "../lib/lone-node.ts";
import { Site } from "./site.ts";

type Three = [LoneNode, LoneNode, LoneNode];

describe.runIf(isLong && existsSync("/usr/bin/restic"))(
  "a lost swarm",
  { timeout: 400_000 },
  () => {
    let site: Site;

    beforeAll(async () => {
      site = await Site.create();
      const old = await site.addServers("m1", "w1");
      const [manager] = old as Three;
      await site.createRepository("directory");
      expect(await site.createSwarm(old, "")).toMatchObject({ code: 0 });
      await manager.loadBusybox();
      const mount = "src=db,dst=/data,volume-label=shoal.backup=offsite";
      for (const line of [
        "secret create offsite restic.env",
        `service create --name db --constraint node.role==worker --mount ${mount} busybox sleep 1d`,
        "volume backup db",
        "swarm update --backup-schedule off --backup offsite",
      ]) {
        await site.shoal(manager, line);
      }
      await site.destroyServers(old);
    }, 400_000);
    afterAll(() => site?.destroy(), 120_000);

    test("gets workers if a service needs one, and three managers by its advice", async () => {
      const servers = (await site.addServers("a", "b", "c")) as Three;
      const { code, out, err } = await site.createSwarm(servers, "--restore restic.env --drill");
      expect(code, out + err).toBe(0);
      expect(err).toContain("only the first server becomes a manager");
      expect(await site.shoal(servers[0], "node ls -q -f role=worker | wc -l")).toBe("2");
      expect(await site.shoal(servers[0], "info")).not.toContain("its own restore");

      const [first] = servers;
      const listRunning = () =>
        first.docker("service", "ps", "-q", "-f", "desired-state=running", "db");
      const running = await listRunning();
      const all = [...servers, ...(await site.addServers("h", "i"))];
      const added = await site.createSwarm(all, "");
      expect(added.code, added.out + added.err).toBe(0);
      const [, advice] = /run "shoal (node promote)" with their names/.exec(err) ?? [];
      await site.shoal(first, `${advice} h i`);
      await expect
        .poll(() => first.docker("node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}"))
        .toMatch(/^a Leader\s+b\s+c\s+h Reachable\s+i Reachable$/);
      expect(await listRunning()).toBe(running);
      await site.destroyServers(all);
    });

    test("continues by its advice after two of three managers have failed", async () => {
      const servers = (await site.addServers("d", "e", "f", "g")) as [...Three, LoneNode];
      const [first, second, third, worker] = servers;
      expect(await site.createSwarm(servers, "--restore restic.env")).toMatchObject({ code: 0 });
      await site.destroyServers([first, third]);
      const rest = [second, worker];
      const { err } = await site.createSwarm(rest, "--restore restic.env");
      const [, advice] = /has no leader.*run "(shoal .*)", and then/.exec(err) ?? [];
      expect(await site.shell(`${advice} --yes`), err).toMatchObject({ code: 0 });
      expect(await second.docker("images", "-q", "busybox")).not.toBe("");
      const repeated = await site.createSwarm(rest, "--restore restic.env");
      expect(repeated.out, repeated.err).toMatch(/^service db +ok/m);
    });
  },
);
