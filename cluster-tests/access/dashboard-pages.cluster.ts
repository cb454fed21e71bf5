/**
 * Visits every page and tab of the dashboard of a healthy swarm, in both themes and both sizes. It
 * runs only with SHOAL_LONG_TESTS=1. Set SHOAL_PICTURES to a directory to save screenshots.
 */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Browser } from "../lib/browser.ts";
import { isLong, must, programs } from "../lib/command.ts";
import { DashboardPage, hasBrowser } from "../lib/dashboard-page.ts";
import { allAppearances, auditPage } from "../lib/page-audit.ts";
import { Swarm } from "../lib/swarm.ts";

const swarm = new Swarm("pages", 1, 1);
const [manager = ""] = swarm.managers;
let browser: Browser;
let page: DashboardPage;

const path = (name: string) => join(swarm.storage, name);
const shoal = (command: string, ...args: string[]) =>
  must(join(programs, "shoal"), [...command.split(" "), ...args], {
    env: swarm.dockerEnvironment(manager),
  });

const database = `
  db:
    image: busybox
    command: sh -c 'mkdir -p /data/tables; date > /data/orders.txt; sleep 1d'
    stop_grace_period: 0s
    volumes: ["data:/data"]
  migrate: { image: busybox, command: "true", deploy: { mode: replicated-job } }
volumes:
  data: { labels: { shoal.volume: follow, shoal.backup: offsite } }`;

async function deploy(stack: string, rest: string, ...flags: string[]): Promise<void> {
  const file = `services:
  web:
    image: busybox
    command: httpd -f -vv -p 80 -h /etc
    stop_grace_period: 0s
    deploy:
      replicas: 2
      labels: { shoal.http: "${stack}.test:80", shoal.http.tls: internal }${rest}`;
  await writeFile(path(stack), file);
  await shoal("stack deploy --wait --resolve-image never -c", path(stack), ...flags, stack);
}

/** Audits the page at `start`, its tabs, and the first page of each kind that they link to below it. */
async function auditFrom(start: string): Promise<string[]> {
  const kindOf = (link: string) =>
    link
      .replace(/=[^&]*/g, "")
      .replace(/\b(\w{25,}|\d+)\b/g, "id")
      .replace(/\W+/g, "-");
  const links = new Map([[kindOf(start), start]]);
  const faults: string[] = [];
  for (const [kind, link] of links) {
    await page.load(link);
    faults.push(...(await auditPage(browser, `page${kind}`, allAppearances)));
    const error = await page.readText(".error");
    if (error !== "") faults.push(`${link} shows an error: ${error}`);
    for (const next of await page.listLinks("main")) {
      const isRange = next.includes("since=");
      const known = kindOf(isRange ? next.replace(/\?.*/, "") : next);
      if (next.startsWith(`${start}/`) && !links.has(known)) links.set(known, next);
    }
  }
  return faults;
}

describe.runIf(isLong && hasBrowser)("the dashboard", () => {
  beforeAll(async () => {
    browser = await Browser.open();
    page = new DashboardPage(browser);
    await mkdir(swarm.storage, { recursive: true });
    await swarm.make("--engine-opt", "dashboard=0.0.0.0:8080");
    // Use a long heartbeat, because the browser may starve the daemons of CPU.
    await swarm.docker(manager, "swarm", "update", "--dispatcher-heartbeat", "20s");
    await swarm.loadBusybox();
    await writeFile(path("offsite"), `RESTIC_REPOSITORY=${path("repo")}\nRESTIC_PASSWORD=p\n`);
    await swarm.docker(manager, "secret", "create", "offsite", path("offsite"));
    await Promise.all([
      deploy("shop", database, "--message", "4f2a9c1 Add the product search"),
      deploy("shop-pr-7", "", "--expires", "7d"),
    ]);
    const resolve = `shop.test:443:${(await swarm.addresses()).get(manager)}`;
    await Promise.all([
      must("curl", [
        "-skf",
        "--noproxy",
        "*",
        "--retry",
        "5",
        "--retry-all-errors",
        "--resolve",
        resolve,
        "https://shop.test/hostname?[1-20]",
      ]),
      shoal("volume backup shop_data"),
      shoal("user create ana --role deployer --stack shop"),
      shoal("quota set shop --tasks 20"),
      shoal("alert silence shop_db 2h -m migration"),
    ]);
    await browser.goto(/http:\S+/.exec(await shoal("dashboard"))?.[0] ?? "");
    await browser.untilShown("2/2 nodes");
  });
  afterAll(async () => {
    await browser.close();
    await swarm.destroy();
  });

  test("describes the applications on its first page", async () => {
    await page.expectText(
      ".application.ok",
      /^shop\s+healthy\s+shop\.test.*4f2a9c1 revision 1.*ago by root.*Last backup\s+\d+ \w+ ago/s,
    );
    await page.expectText(".previews tbody", /^shop-pr-7\s+healthy.*in 6 d/s);
    await page.expectText(".traffic", /^2\d\s+requests/, 120_000);
  });

  test.each([
    ...[
      "/",
      "/alerts",
      "/routes",
      "/logs",
      "/events",
      "/cluster",
      "/networks",
      "/access",
      "/deploy",
    ],
    ...["/stacks/shop", "/services", "/services/new", "/nodes", "/storage"],
  ])("has no fault of accessibility or layout under %s", { timeout: 300_000 }, async (start) => {
    expect(await auditFrom(start)).toEqual([]);
  });
});
