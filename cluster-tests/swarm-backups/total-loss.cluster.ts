/** Runs a drill beside a swarm with real databases, and then destroys the swarm and restores it. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { RouteList } from "../../src/features/http/model/status.ts";
import { isLong, until } from "../lib/command.ts";
import type { LoneNode } from "../lib/lone-node.ts";
import { createShop, curl, expectedPage, hasPrograms } from "./shop.ts";
import { hashTree, Site } from "./site.ts";

describe.runIf(isLong && hasPrograms).each(["directory", "S3"] as const)(
  "a swarm with a repository of the kind %s",
  { timeout: 900_000 },
  (kind) => {
    let site: Site;
    let old: LoneNode[] = [];
    let manager: LoneNode;
    let repository = "";
    const listSettings = async (node: LoneNode) => [
      await site.shoal(node, "user ls -q"),
      await site.shoal(node, "swarm unlock-key -q"),
      await site.shoal(node, "secret ls -q | sort"),
      (await node.get<RouteList>("/shoal/v1/http/routes")).Routes[0]?.Certificate,
      await site.shoal(node, "info | grep Mesh:"),
    ];

    beforeAll(async () => {
      site = await Site.create();
      repository = await site.createRepository(kind);
      old = await createShop(site);
      manager = old[0] as LoneNode;
    }, 900_000);
    afterAll(() => site?.destroy(), 300_000);

    test("has a drill beside it that changes no byte of the repository and costs no request", async () => {
      const drill = await site.addServers("drill1", "drill2");
      const before = await hashTree(repository);
      const load = site.shell(
        `until [ -e stop ]; do ${curl(old[3] as LoneNode)}; echo; sleep 0.2; done`,
      );
      const { code, out, err } = await site.createSwarm(drill, "--restore restic.env --drill");
      const [first] = drill as [LoneNode];
      expect(code, out + err).toBe(0);
      expect(out).toMatch(/^service shop_report +not started +a drill runs no jobs/m);
      expect(await site.shell(curl(first))).toMatchObject({ out: expectedPage });
      for (const line of ["swarm backup", "volume backup shop_db"]) {
        await expect(site.shoal(first, line)).rejects.toThrow("this swarm is a drill");
      }
      await until(
        "a job to be due",
        async () =>
          (await site.shoal(first, "service ps --no-trunc shop_report")).includes(
            "a drill runs no jobs",
          ) || null,
        90_000,
      );
      await site.shell("touch stop");
      const pages = (await load).out.trim().split("\n");
      expect(new Set(pages)).toEqual(new Set([expectedPage]));
      expect(await hashTree(repository)).toBe(before);
      expect((await site.shell("shoal context ls -q")).out).toMatch(/^shoal\nshoal-drill$/m);
      await site.destroyServers(drill);
    });

    test("serves the site with every row after one command on three new servers", async () => {
      const settings = await listSettings(manager);
      await site.destroyServers(old);
      const fresh = await site.addServers("a", "b", "c");
      const { code, out, err } = await site.createSwarm(fresh, "--restore restic.env");
      expect(code, out + err).toBe(0);
      for (const node of fresh) {
        await until(
          `the proxy of ${node.name}`,
          async () => (await site.shell(curl(node))).code === 0 || null,
        );
        expect(await site.shell(curl(node))).toMatchObject({ out: expectedPage });
      }
      expect(await listSettings(fresh[0] as LoneNode)).toEqual(settings);
      expect((await site.shell("shoal --context shoal node ls --format '{{.Hostname}}'")).out).toBe(
        "a\nb\nc\n",
      );
    });
  },
);
