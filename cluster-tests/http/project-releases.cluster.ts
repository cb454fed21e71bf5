/** Verifies that the releases of a project without settings fail no request. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { until } from "../lib/command.ts";
import { HttpSites, listAppPaths, testApp } from "../lib/http-site.ts";
import { sharedSwarm } from "../lib/shared-swarm.ts";

const swarm = sharedSwarm(0);
const sites = new HttpSites(swarm);

test("a changed line and a renamed service fail no request", async () => {
  const directory = mkdtempSync(join(tmpdir(), "shoal-project-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const path = join(directory, "compose.yaml");
  const deploy = (name: string, VERSION: string) => {
    const service = {
      image: "busybox",
      // The container runs for a second before it listens.
      command: ["sh", "-c", `sleep 1; exec ${process.execPath} ${testApp}`],
      environment: { VERSION },
      volumes: listAppPaths().map((one) => `${one}:${one}:ro`),
      deploy: { labels: { "shoal.http": "shop.test:8000" } },
    };
    writeFileSync(path, JSON.stringify({ name: "shop", services: { [name]: service } }));
    return sites.shoal("stack", "deploy", "-f", path, "--prune", "--resolve-image=never");
  };
  await swarm.explained(() => deploy("backend", "1"));
  sites.addresses = [...(await swarm.addresses()).values()];
  sites.ca = await until("the swarm's CA", () => sites.shoal("http", "ca"));
  await sites.served("shop.test");

  const { count, failures } = await sites.underLoad("shop.test", async () => {
    await deploy("backend", "2");
    expect(await sites.get(sites.addresses[0] ?? "", "shop.test")).toMatchObject({ version: "2" });
    await deploy("api", "3");
    expect(await sites.get(sites.addresses[0] ?? "", "shop.test")).toMatchObject({ version: "3" });
  });
  expect(failures).toEqual([]);
  expect(count).toBeGreaterThan(50);
  const names = await sites.services.docker("stack", "services", "shop", "--format", "{{.Name}}");
  expect(names.trim()).toBe("shop_api");
  const log = await sites.shoal("http", "logs", "--stack", "shop", "--format", "{{.Service}}");
  expect(new Set(log.trim().split("\n"))).toEqual(new Set(["shop_backend", "shop_api"]));
}, 120_000);
