/**
 * Verifies that the dashboard displays and changes a real swarm, using headless Chromium at the size
 * of a desktop and of a phone. The tests share one swarm and run in order. Set SHOAL_PICTURES to a
 * directory to save screenshots.
 */

import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Browser } from "../lib/browser.ts";
import { must, programs } from "../lib/command.ts";
import { DashboardPage, hasBrowser, markup } from "../lib/dashboard-page.ts";
import { Swarm } from "../lib/swarm.ts";

const swarm = new Swarm("page", 3, 1);
const [first = ""] = swarm.managers;
const [worker = ""] = swarm.workers;
const poll = { timeout: 60_000 };
let browser: Browser;
let page: DashboardPage;
let addresses: ReadonlyMap<string, string>;

const shopFile = `# ${markup}
services:
  web:
    image: busybox
    command:
      - sh
      - -c
      - 'for n in 1 2 3; do echo "request $$n"; sleep 0.3; done; echo "$$NOTE" >&2; sleep 1d'
    environment: { VERSION: one, NOTE: "${markup}" }
    stop_grace_period: 0s
    ports: ["8090:80"]
    deploy:
      replicas: 2
      placement: { constraints: [node.role==worker] }
      update_config: { parallelism: 0, monitor: 100ms }
`;
const siteFile = `
services:
  app:
    image: busybox
    secrets: [password]
    configs: [page]
    deploy: { replicas: 0 }
secrets:
  password: { file: ./password }
configs:
  page: { file: ./page.yml, labels: { shoal.renew: auto } }
`;

const docker = (...args: string[]) => swarm.docker(first, ...args);
const createService = (name: string, flags: string, script: string) =>
  docker(
    ...`service create -d --no-resolve-image --stop-grace-period 0s --name ${name} ${flags}`.split(
      " ",
    ),
    ...["busybox", "sh", "-c", script],
  );
const readVersion = async () =>
  /VERSION=(\w+)/.exec(await docker("service", "inspect", "shop_web"))?.[1];

async function openService(name: string): Promise<void> {
  await browser.click("Services", "header");
  await browser.click(name, "table");
  await browser.untilShown("Task placement");
}

describe.skipIf(!hasBrowser)(
  `the dashboard${hasBrowser ? "" : " (SKIPPED: there is no chromium)"}`,
  () => {
    beforeAll(async () => {
      browser = await Browser.open();
      page = new DashboardPage(browser);
      await swarm.make("--engine-opt", "dashboard=0.0.0.0:8080");
      addresses = await swarm.addresses();
      // Use a long heartbeat, because the browser may starve the daemons of CPU.
      await docker("swarm", "update", "--dispatcher-heartbeat", "20s");
      await swarm.loadBusybox();
      const env = swarm.dockerEnvironment(first);
      const link =
        /http:\S+/.exec(await must(join(programs, "shoal"), ["dashboard"], { env }))?.[0] ?? "";
      expect(new URL(link).hostname).toBe(addresses.get(first));
      await browser.resize(1280, 800);
      await browser.goto(link);
      await browser.untilShown("4/4 nodes");
    });
    afterAll(async () => {
      await browser.close();
      await swarm.destroy();
    });

    test(
      "the first page leads to the last error of a crash loop, and shows jobs as healthy",
      showsVerdicts,
    );
    test("edits a stack, shows its plan, deploys it and rolls it back", editsStack);
    test("merges logs by time, searches them and downloads them", showsLogs);
    test("opens a shell in a task on another node", opensShell);
    test("edits settings, and shows the events of other nodes", showsDetails);
    test("previews scaling and draining with the scheduler", previewsChanges);
    test("promotes a held canary", promotesCanary);
    test("names what a failed deployment has left behind, and aborts it", abortsDeployment);
    test("deploys uploaded files, and refuses a changed secret", deploysUploads);
    test("keeps the tasks of an unpinned stack, and asks before it discards edits", keepsEdits);
    test("charts the usage of tasks on another node", showsUsage);
    test("fails over to another manager, and then reports the lost quorum", losesQuorum);
  },
);

/** The services raise no alerts, which would replace their verdicts on the first page. */
async function showsVerdicts(): Promise<void> {
  await Promise.all([
    createService("pay", "--restart-delay 1s --label shoal.alert=off", `echo "${markup}"; exit 3`),
    createService(
      "mailer",
      "--restart-delay 0s --restart-max-attempts 1 --label shoal.alert=off",
      "echo no mail server >&2; exit 4",
    ),
    createService("migrate", "--mode replicated-job", "true"),
    docker(
      ..."service create -d --no-resolve-image --name backup --mode replicated-job".split(" "),
      ...[
        "--label",
        `shoal.schedule=0 ${(new Date().getUTCHours() + 12) % 24} * * *`,
        "busybox",
        "true",
      ],
    ),
  ]);
  await expect
    .poll(() => page.readText(".attention"), poll)
    .toMatch(/mailer\s+given up[\s\S]+pay\s+crash loop/);
  await browser.click("Cluster");
  await expect
    .poll(() => page.readText(".legend"), poll)
    .toMatch(/backup\s+scheduled\s+next run 20[\s\S]+migrate\s+completed/);
  expect(await page.readText(".attention")).not.toMatch(/backup|migrate/);
  await page.checkLayout("first-page");

  await browser.click("pay", ".attention");
  await browser.untilShown("Task history");
  await page.expectText(
    ".verdict",
    /exit \(3\)\s+Last lines of task pay.1:\s+<img[^\n]+\s+Next step: Read the output of the tasks with shoal service logs pay. Open the logs/,
  );
  await page.checkLayout("crash-loop");
  await browser.click("Events");
  await page.expectText("tbody", /container die \(\d+ times in .*\s+pay\.1/);
  await openService("mailer");
  await browser.click("Logs", "table");
  await browser.untilShown("no mail server");

  await browser.click("Services", "header");
  await browser.untilShown("Last updated");
  await page.checkLayout("services");
  await browser.fill("state", "completed");
  await expect.poll(() => page.readText("tbody"), poll).toMatch(/^migrate[^\n]+\n?$/);
  await docker("service", "rm", "pay");
}

async function editsStack(): Promise<void> {
  await browser.click("Applications");
  await browser.click("Deploy a stack");
  await browser.fill("name", "shop");
  await browser.fill("text", shopFile.replace("replicas: 2", "replicas: many"));
  await browser.click("Show plan");
  await expect.poll(() => page.readText("dialog .error"), poll).toMatch(/line 13: .*replicas/);
  await browser.click("Cancel");
  await browser.fill("text", shopFile);
  await browser.click("Show plan");
  await browser.untilShown("This change creates 2 tasks.");
  await page.confirm("Deploy");
  await browser.untilShown("2/2");

  await browser.click("File");
  await browser.untilShown("This file was deployed as revision 1.");
  expect(await browser.evaluate(`document.querySelector("textarea").value`)).toBe(shopFile);
  await browser.fill("text", shopFile.replace("VERSION: one", "VERSION: two"));
  await browser.fill("message", markup);
  await page.checkLayout("stack-file");
  await browser.click("Show plan");
  await browser.untilShown("This change replaces 2 tasks.");
  expect(await page.readText("dialog")).toMatch(/VERSION\s+one → two/);
  expect(await readVersion()).toBe("one");
  await page.checkLayout("stack-plan");
  await page.confirm("Deploy");
  expect(await readVersion()).toBe("two");

  await browser.click("History");
  await browser.click("Roll back to 1");
  await browser.untilShown("is not rolled back");
  expect(await page.readText("dialog")).toMatch(/VERSION\s+two → one/);
  await page.confirm("Roll back");
  await browser.untilShown("Rollback to revision 1");
  expect(await readVersion()).toBe("one");
  await page.checkLayout("stack-history");

  await browser.click("Export");
  await browser.click("Show plan");
  await browser.untilShown("Nothing changes.");
  await docker("service", "update", "-d", "--label-add", "owner=ops", "shop_web");
  await browser.click("Deploy", "dialog");
  await expect.poll(() => page.readText("dialog .error"), poll).toContain("changed");
  await browser.click("Cancel");
  await openService("shop_web");
  await expect.poll(() => page.readText(".verdict"), poll).toMatch(/healthy 2 of 2/);
}

async function keepsEdits(): Promise<void> {
  const file = "services:\n  db:\n    image: busybox\n    deploy: { replicas: 0 }\n";
  const path = join(swarm.storage, "plain.yml");
  await writeFile(path, file);
  const deploy = ["stack", "deploy", "--resolve-image", "never", "-c", path, "plain"];
  await must(join(programs, "shoal"), deploy, { env: swarm.dockerEnvironment(first) });
  await browser.evaluate(`location.hash = "#/stacks/plain/file"`);
  await browser.untilShown("This file was deployed as revision 1.");
  await browser.click("Show plan");
  await browser.untilShown("Nothing changes.");
  await browser.click("Cancel");

  const edited = file.replace("0 }", "0, resources: { limits: { cpus: '64', memory: 1G } } }");
  await browser.fill("text", edited);
  await browser.click("History");
  await browser.untilShown("Discard your edits?");
  await browser.click("Cancel");
  expect(
    await browser.evaluate(`[location.hash, document.querySelector("textarea").value]`),
  ).toEqual(["#/stacks/plain/file", edited]);
  expect(await page.readText(".editor pre")).toBe("1\n2\n3\n4\n5");
  await browser.click("Show plan");
  await browser.untilShown("No tasks are replaced.");
  expect(await page.readText(".differences")).toMatch(
    /^deploy.resources.limits.cpus\s+\(not set\) → 64\s+deploy.resources.limits.memory\s+\(not set\) → 1G$/,
  );
  await browser.click("Cancel");
  await browser.evaluate(`document.querySelector("[name=pin]").click()`);
  await browser.click("Show plan");
  await browser.untilShown("busybox:latest@sha256:");
  await browser.click("Cancel");
  await browser.click("History");
  await browser.click("Discard", "dialog");
  await browser.until(`location.hash.endsWith("history") && !document.querySelector("textarea")`);
  await docker("stack", "rm", "plain");
}

async function showsLogs(): Promise<void> {
  await browser.click("Logs", ".tabs");
  await browser.untilShown(markup);
  const times = await browser.evaluate<string[]>(
    `[...document.querySelectorAll(".logs time")].map(({ title }) => title)`,
  );
  expect(times).toEqual(times.toSorted());
  await expect
    .poll(() => page.readText(".logs"), poll)
    .toMatch(/shop_web\.1\.[\s\S]+shop_web\.2\.[\s\S]+shop_web\.1\./);
  await page.checkLayout("logs");
  await browser.fill("search", "REQUEST 3");
  await expect.poll(() => page.readText(".logs"), poll).not.toContain(markup);
  await browser.saveDownloadsIn(swarm.storage);
  await browser.click("Download");
  const readDownload = () => readFile(join(swarm.storage, "shop_web.log"), "utf8");
  await expect.poll(readDownload, poll).toContain(`@${worker} stdout request 3\n`);
  expect(await readDownload()).not.toContain(markup);
}

async function opensShell(): Promise<void> {
  await browser.click("Tasks");
  await browser.click("Shell");
  await browser.fill("command", "missing");
  await browser.click("Connect");
  await browser.untilShown("not found");
  await browser.untilShown("The process exited with code 127.");
  await browser.fill("command", "sh");
  await browser.click("Connect");
  await browser.untilShown("/ #");
  await browser.typeLine('echo "version=$VERSION $NOTE"; ls /');
  await browser.untilShown("version=one");
  await page.checkLayout("shell");
  await browser.typeLine("exit 7");
  await browser.untilShown("The process exited with code 7.");

  await browser.click("Connect");
  await browser.untilShown("/ #");
  await browser.typeLine("sleep 4321");
  const listProcesses = async () => {
    const ids = (await swarm.docker(worker, "ps", "-q", "--filter", "name=shop_web")).split("\n");
    return (await Promise.all(ids.map((id) => swarm.docker(worker, "exec", id, "ps")))).join();
  };
  await expect.poll(listProcesses, poll).toContain("sleep 4321");
  await openService("shop_web");
  await expect.poll(listProcesses, poll).not.toMatch(/sleep 4321|shoal-reaper/);
}

async function showsDetails(): Promise<void> {
  await browser.click("Settings");
  await browser.untilShown("node.role==worker");
  await page.checkLayout("settings");
  await browser.click("Edit as JSON");
  await browser.until(`document.querySelector("textarea") !== null`);
  const spec = JSON.parse(await browser.evaluate(`document.querySelector("textarea").value`));
  await browser.fill(
    "spec",
    JSON.stringify({ ...spec, Labels: { ...spec.Labels, team: "checkout" } }),
  );
  await browser.click("Show plan");
  await browser.untilShown("No tasks are replaced.");
  await page.confirm("Update");
  await browser.untilShown("Labels.team");

  await browser.click("Events");
  await browser.fill("node", worker);
  await expect.poll(() => page.readText("tbody"), poll).toMatch(/container start\s+shop_web\.\d/);
  await page.checkLayout("events");
}

async function showsUsage(): Promise<void> {
  await openService("shop_web");
  await browser.click("Usage");
  await page.expectText(".history", /CPU[\s\S]+Memory[\s\S]+[\d.]+ [KM]iB/, 100_000);
  await page.checkLayout("usage");
}

async function previewsChanges(): Promise<void> {
  const pinned = "--mount src=rows,dst=/data,volume-label=shoal.volume=pinned";
  await createService("db", `--constraint node.role==worker ${pinned}`, "sleep 1d");
  await createService(
    "cache",
    "--replicas-max-per-node 1 --mount src=entries,dst=/data",
    "sleep 1d",
  );
  await openService("cache");
  await browser.fill("replicas", "5");
  await browser.click("Scale");
  await browser.untilShown("1 task would not fit");
  await page.confirm("Scale");
  await browser.untilShown("max replicas per node");
  await browser.click("Roll back");
  await browser.untilShown("This change removes 4 tasks.");
  await page.confirm("Roll back");
  await browser.untilShown("1 of 1 tasks running");

  await swarm.converged(first, "db", 1);
  await browser.click("Nodes");
  await browser.click(worker, "table");
  await browser.click("Drain");
  await expect
    .poll(() => page.readText("dialog"), poll)
    .toMatch(/shop_web\.1\s+none: no suitable node/);
  expect(await page.readText("dialog")).toMatch(/db\.1\s+none: it keeps running until/);
  await page.checkLayout("drain");
  await browser.click("Cancel");
}

async function promotesCanary(): Promise<void> {
  await createService("api", "--label shoal.canary=1 --update-monitor 100ms", "sleep 1d");
  await swarm.converged(first, "api", 1);
  await openService("api");
  await browser.click("Restart");
  await page.confirm("Restart");
  await expect.poll(() => page.readText(".verdict"), poll).toMatch(/^held/);
  await page.checkLayout("held-update");
  await browser.click("Promote");
  await page.confirm("Promote");
  await expect.poll(() => page.readText(".verdict"), poll).toMatch(/^(updating|healthy)/);
}

async function abortsDeployment(): Promise<void> {
  const common = "image: busybox, command: sleep 1d, stop_grace_period: 0s";
  const update = "deploy: {update_config: {monitor: 100ms}, labels: {shoal.alert: 'off'}}";
  const file = (version: string, step: string) => `services:
  web: {${common}, ${update}, environment: [V=${version}], pre_start: [{command: "${step}"}]}
  worker: {${common}, ${update}, environment: [V=${version}]}`;
  const env = swarm.dockerEnvironment(first);
  const deploy = (input: string, ...flags: string[]) =>
    must(join(programs, "shoal"), ["stack", "deploy", ...flags, "-c", "-", "blog"], { env, input });
  await deploy(file("1", "true"), "--wait");
  await deploy(file("2", "false"));
  await page.open("/");
  await page.expectText(".application.problem", /^blog[\s\S]+Revision 2 /);
  await browser.click("blog", ".application");
  await browser.untilShown("Service blog_worker still has the version of the failed revision 2.");
  await page.checkLayout("stack-left-behind");
  await browser.click("Abort");
  await page.confirm("Abort");
  await browser.until(`!document.body.innerText.includes("has failed")`);
  const variables = "{{.Spec.TaskTemplate.ContainerSpec.Env}}";
  expect(await docker("service", "inspect", "-f", variables, "blog_worker")).toContain("V=1");
  await docker("stack", "rm", "blog");
}

async function deploysUploads(): Promise<void> {
  const showPlan = async (content: string, password: string) => {
    const files = { "page.yml": content, password, "stack.yml": siteFile };
    await browser.evaluate(`location.hash = "#/deploy"`);
    await browser.fill("name", "site");
    await browser.evaluate(`{
      const selected = new DataTransfer();
      for (const [name, text] of Object.entries(${JSON.stringify(files)})) selected.items.add(new File([text], name));
      document.querySelector("[name=files]").files = selected.files;
    }`);
    await browser.click("Show plan");
  };
  await showPlan("edition: 1", "first");
  await page.confirm("Deploy");
  await showPlan("edition: 2", "first");
  await browser.untilShown("config site_page: content");
  await page.confirm("Deploy");
  const format = "{{(index .Spec.TaskTemplate.ContainerSpec.Configs 0).ConfigID}}";
  const config = await docker("service", "inspect", "-f", format, "site_app");
  expect(await docker("config", "inspect", "--pretty", config)).toContain("edition: 2");
  await showPlan("edition: 2", "second");
  await browser.untilShown("failed to update secret site_password");
  await browser.click("Cancel");
}

async function losesQuorum(): Promise<void> {
  await browser.click("Cluster");
  await swarm.machine("kill", first);
  await browser.until(`location.hostname !== ${JSON.stringify(addresses.get(first))}`);
  await browser.untilShown("shop_web");
  const host = await browser.evaluate<string>("location.hostname");
  const second =
    swarm.managers.find((name) => name !== first && addresses.get(name) !== host) ?? "";
  await swarm.machine("kill", second);
  await expect.poll(() => page.readText(".banner"), poll).toContain(second);
  expect(await page.readText(".banner")).toMatch(
    /no quorum\. The data below is \d+ s old\..*shoal swarm recover/,
  );
  expect(await page.readText("main.stale .nodes")).not.toContain("leader");
  await page.checkLayout("no-quorum");
  await browser.goto(`http://${host}:8080/?reloaded`);
  await expect
    .poll(() => page.readText(".banner"), poll)
    .toMatch(new RegExp(`no quorum.*${second}`));
}
