/**
 * Follows a failure in the dashboard, at the size of a desktop and of a phone: from its alert to its
 * cause in the logs, and to the rollback that ends it. The tests share one swarm and run in order.
 */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { Browser } from "../lib/browser.ts";
import { isLong, must, programs, until } from "../lib/command.ts";
import { DashboardPage, hasBrowser, markup } from "../lib/dashboard-page.ts";
import { Swarm } from "../lib/swarm.ts";

const swarm = new Swarm("alarm", 1, 1);
const [manager = ""] = swarm.managers;
const [worker = ""] = swarm.workers;
let browser: Browser;
let page: DashboardPage;

const program = `
echo "starting, database $DATABASE"
[ "$DATABASE" = db ] && echo "listening on port 8000" && exec sleep 1d
echo "${markup}"
echo "FATAL: cannot resolve database host $DATABASE" >&2
exit 1`;

const docker = (...args: string[]) => swarm.docker(manager, ...args);
const shoal = (command: string) =>
  must(join(programs, "shoal"), command.split(" "), { env: swarm.dockerEnvironment(manager) });

async function createService(stack: string, name: string, script: string): Promise<void> {
  const flags = `-d --no-resolve-image --stop-grace-period 0s --restart-delay 500ms --env DATABASE=db
    --update-failure-action continue --update-monitor 100ms --rollback-monitor 100ms
    --constraint node.role==worker --label com.docker.stack.namespace=${stack} --name ${stack}_${name}`;
  await docker("service", "create", ...flags.split(/\s+/), "busybox", "sh", "-c", script);
  await swarm.converged(manager, `${stack}_${name}`, 1);
}

describe.skipIf(!hasBrowser)("the dashboard", () => {
  beforeAll(async () => {
    browser = await Browser.open();
    page = new DashboardPage(browser);
    await swarm.make("--engine-opt", "dashboard=0.0.0.0:8080");
    // Use a long heartbeat, because the browser may starve the daemons of CPU.
    await docker("swarm", "update", "--dispatcher-heartbeat", "20s");
    await shoal("swarm update --alert-delay 1s --alert-calm 2s");
    await swarm.loadBusybox();
    await browser.goto(/http:\S+/.exec(await shoal("dashboard"))?.[0] ?? "");
  });
  afterAll(async () => {
    await browser.close();
    await swarm.destroy();
  });

  const title = "leads from an alert to its cause and to a rollback";
  test(`${title}, on a desktop`, () => followAlert("api", 1280));
  test.runIf(isLong)(`${title}, on a phone`, () => followAlert("cart", 390));
  test.runIf(isLong)("silences an alert, and shows a receiver's failure", managesAlerts);
  test.runIf(isLong)("follows the logs of a stack, and names a missing node", searchesLogs);
});

async function followAlert(name: string, width: number): Promise<void> {
  const service = `shop_${name}`;
  const look = (step: string) => page.checkLayout(`alert-${step}`, [width]);
  await browser.resize(width, 800);
  await browser.click("Applications");
  await createService("shop", name, program);
  await docker("service", "update", "-d", "--env-add", "DATABASE=bd", service);

  await page.expectText(
    ".alerts",
    new RegExp(`${service}\\s+critical[\\s\\S]+exit \\(1\\)`),
    60_000,
  );
  expect(await page.readText("header nav")).toMatch(/Alerts\s+1/);
  await look("1-first-page");
  await browser.click("Alerts 1", "header");
  await page.expectText(".alert", /Cause: .*exit \(1\)[\s\S]+CrashLoop/);
  await look("2-alerts");

  await browser.click("Logs at its start", ".alert");
  await page.expectText(
    ".logs",
    /listening on port 8000[\s\S]+FATAL: cannot resolve database host bd/,
  );
  expect(await page.readText(".logs")).toContain(markup);
  await look("3-logs");
  await page.submit({ grep: "^FATAL" }, "Search");
  await page.expectText(".logs", /^(?![\s\S]*starting)[\s\S]*FATAL/);

  await browser.click(service, "h1");
  await page.expectText(".output", "FATAL: cannot resolve database host bd");
  await look("4-service");
  await browser.click("Roll back", ".verdict");
  await page.expectText("dialog", /DATABASE\s+bd → db/);
  await look("5-rollback");
  await page.confirm("Roll back");
  await page.expectText(".verdict", /^healthy 1 of 1/);

  await page.open("/alerts");
  await page.expectText(
    "main",
    new RegExp(`no open alerts\\.\\s+Recently resolved[\\s\\S]+${service}`),
    60_000,
  );
  await page.expectText("header nav", /Alerts\s+Services/);
  await look("6-resolved");
}

async function managesAlerts(): Promise<void> {
  let status = 500;
  const server = createServer((_request, response) => response.writeHead(status).end());
  onTestFinished(() => void server.close().closeAllConnections());
  // This is the address of this host on the machines' network.
  const address = (await swarm.addresses()).get(manager) ?? "";
  const host = / src (\S+)/.exec(await must("ip", ["route", "get", address]))?.[1];
  await once(server.listen(0, host), "listening");
  await shoal(
    `alert receiver create team --url http://${host}:${(server.address() as AddressInfo).port}/`,
  );
  await docker("service", "update", "-d", "--constraint-add", "node.labels.gpu==yes", "shop_api");

  await browser.click("Cluster");
  await page.expectText(".alerts", /shop_api[\s\S]+node.labels.gpu==yes does not hold/, 60_000);
  await page.expectText(".alerts .warning", /team/);
  expect(
    (await page.readText(".cluster")).match(/shop_api\s+(critical|warning|waiting)/g),
  ).toHaveLength(1);
  await page.checkLayout("failed-delivery");
  await page.open("/alerts/receivers");
  await page.expectText("tbody", /team[\s\S]+failing.*500/);
  await page.checkLayout("receivers");
  await browser.click("Test");
  await browser.click("Send", "dialog");
  await page.expectText("dialog .error", "500");
  status = 200;
  await browser.click("Send", "dialog");
  await browser.untilShown("has accepted the test message");
  await browser.click("Close", "dialog");

  await browser.click("Alerts", ".tabs");
  await browser.click("Silence", ".alert");
  await page.confirm("Silence");
  await page.expectText(".alert", "Its silence ends in 59 min");
  await page.expectText("header nav", /Alerts\s+Services/);
  await browser.click("Silences");
  await page.submit(
    { kind: "stack", target: "shop", duration: "soon", comment: markup },
    "Silence",
  );
  await browser.click("Silence", "dialog");
  await page.expectText("dialog .error", 'invalid duration "soon"');
  await browser.click("Cancel", "dialog");
  await page.submit({ duration: "3d" }, "Silence");
  await page.confirm("Silence");
  await page.expectText("tbody", /service shop_api[\s\S]+stack shop\s+in 2 d\s+<img/);
  await page.checkLayout("silences");
  await browser.click("End");
  await page.confirm("End");
  await page.expectText("tbody", /^stack shop/);
}

async function searchesLogs(): Promise<void> {
  // Pages overlap by the lines of one millisecond, so the lines come in small bursts.
  const old =
    'for n in $(seq 0 100 1400); do seq $((n + 1)) $((n + 100)) | sed "s/^/old /"; sleep 0.01; done';
  await createService(
    "blog",
    "web",
    `${old}; n=0; while :; do echo tick $((n += 1)); sleep 0.2; done`,
  );
  await until("all old lines", async () => (await shoal("logs blog_web --grep tick")) || null);
  await page.open("/stacks/blog/logs");
  await page.expectText("main", /The newest 1000 lines[\s\S]+old 1500/);
  expect(await page.readText(".logs")).not.toContain("shop_");
  await browser.click("Show earlier lines");
  await page.expectText(".logs", /old 1\n/);
  await page.submit({ grep: "(", until: "" }, "Search");
  await page.expectText(".error", /\(/);

  await page.open("/stacks/blog/logs?grep=TICK&ignore-case=1&follow=1");
  await page.expectText(".logs", "tick 1");
  const count = (await page.readText(".logs")).match(/tick/g)?.length ?? 0;
  await page.expectText(".logs", `tick ${count + 5}`);
  expect(await browser.evaluate(`document.querySelector("[name=grep]").value`)).toBe("TICK");
  await page.checkLayout("stack-logs");

  await swarm.machine("kill", worker);
  await browser.click("Logs", "header");
  await page.expectText(".warning", worker, 60_000);
  await page.checkLayout("missing-node");
}
