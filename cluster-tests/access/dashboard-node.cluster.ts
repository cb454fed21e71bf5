/**
 * Verifies the dashboard's pages for the containers and images of a worker, the logs of a removed
 * stack, and a sign-in without a quorum. The tests share one swarm and run in order.
 */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Browser } from "../lib/browser.ts";
import { isLong, must, programs } from "../lib/command.ts";
import { DashboardPage, hasBrowser, markup } from "../lib/dashboard-page.ts";
import { pidsOf } from "../lib/kill.ts";
import { auditPage } from "../lib/page-audit.ts";
import { Swarm } from "../lib/swarm.ts";

const swarm = new Swarm("inv", 1, 1);
const [manager = ""] = swarm.managers;
const [worker = ""] = swarm.workers;
const poll = { timeout: 30_000 };
let browser: Browser;
let page: DashboardPage;
let workerPage = "";

const onManager = (command: string, ...more: string[]) =>
  swarm.docker(manager, ...command.split(" "), ...more);
const onWorker = (command: string, ...more: string[]) =>
  swarm.docker(worker, ...command.split(" "), ...more);
const shoal = (command: string, env = swarm.dockerEnvironment(manager)) =>
  must(join(programs, "shoal"), command.split(" "), { env });

describe.runIf(hasBrowser)("the dashboard", () => {
  beforeAll(async () => {
    browser = await Browser.open();
    page = new DashboardPage(browser);
    await swarm.make("--engine-opt", "dashboard=0.0.0.0:8080");
    // Use a long heartbeat, because the browser may starve the daemons of CPU.
    await onManager("swarm update --dispatcher-heartbeat 20s");
    await swarm.loadBusybox();
    workerPage = `/nodes/${await onManager(`node inspect -f {{.ID}} ${worker}`)}`;
    await onWorker(
      "run -d --name tool --stop-timeout 0 -v /data busybox sh -c",
      `echo "${markup}"; sleep 1d`,
    );
    await onWorker("commit tool app:1");
    await onWorker("commit -m spare tool spare:1");
    await onWorker("tag spare:1 extra:1");
    await onManager(
      "service create -d --name shop_web --label com.docker.stack.namespace=shop --no-resolve-image --replicas 0",
      ..."--constraint node.role==worker --stop-grace-period 0s --restart-delay 0s app:1 sleep 1d".split(
        " ",
      ),
    );
    await onManager("service update -d --no-resolve-image --image busybox --replicas 1 shop_web");
    await swarm.converged(manager, "shop_web", 1);
    await signIn("ana", "--role admin");
  });
  afterAll(async () => {
    await browser.close();
    await swarm.destroy();
  });

  test("shows the logs of a standalone container, and opens a shell in it", inspectsContainer);
  test("stops, starts and removes containers, and keeps their volumes", changesContainers);
  test("removes an unused image, but not the image of a rollback", removesImage);
  test("audits each change under the user's name", auditsChanges);
  test.runIf(isLong)("names a node that is frozen", namesFrozenNode);
  test.runIf(isLong)("pages through a burst in the log of a removed stack", pagesRemovedLog);
  test.each(isLong ? ["viewer", "operator", "deployer"] : ["deployer"])(
    "shows none of this to the role %s",
    refusesRole,
  );
  test.runIf(isLong)("explains a lost quorum to a new link, and then signs it in", awaitsQuorum);
});

async function signIn(user: string, rights: string): Promise<void> {
  const directory = join(swarm.storage, user);
  await shoal(`user create ${rights} ${user}`);
  await mkdir(directory);
  const script = '"$0" user context "$1" | tar -x -C "$2"';
  await must("sh", ["-c", script, join(programs, "shoal"), user, directory], {
    env: swarm.dockerEnvironment(manager),
  });
  await openLink({
    DOCKER_HOST: `tcp://${(await swarm.addresses()).get(manager)}:2378`,
    DOCKER_TLS_VERIFY: "1",
    DOCKER_CERT_PATH: join(directory, "tls/docker"),
  });
  await browser.untilShown(`${user} (`);
}

async function openLink(env: Record<string, string>): Promise<void> {
  await browser.goto("about:blank");
  await browser.clearCookies();
  await browser.goto(/http:\S+/.exec(await shoal("dashboard", env))?.[0] ?? "");
}

/** Clicks the element whose accessible name starts with `label`. */
async function press(label: string): Promise<void> {
  await browser.until(`(document.querySelector('[aria-label^="${label}"]').click(), true)`);
}

async function pressTab(direction: "forward" | "backward"): Promise<void> {
  const key = { key: "Tab", windowsVirtualKeyCode: 9, modifiers: direction === "backward" ? 8 : 0 };
  for (const type of ["keyDown", "keyUp"])
    await browser.send("Input.dispatchKeyEvent", { type, ...key });
}

async function change(action: string, name: string, consequence: string): Promise<void> {
  await press(`${action} ${name}`);
  await page.expectText("dialog", consequence);
  await page.confirm(action);
}

/** Sends a request with the page's session, and returns the status and the body. */
function send(method: string, path: string): Promise<string> {
  const options = `{ method: "${method}", headers: { "shoal-token": localStorage["shoal-token"] } }`;
  return browser.evaluate(
    `fetch("/api/shoal/v1${path}", ${options}).then(async (one) => one.status + " " + await one.text())`,
  );
}

async function whileWorkerIsFrozen(work: () => Promise<void>): Promise<void> {
  const [pid = Number.NaN] = await pidsOf(swarm.storage, worker, "shoald");
  process.kill(pid, "SIGSTOP");
  await work().finally(() => process.kill(pid, "SIGCONT"));
}

async function inspectsContainer(): Promise<void> {
  await page.open(workerPage);
  await browser.untilShown("History");
  expect(await auditPage(browser, "node-overview")).toEqual([]);
  await browser.click("Containers");
  await page.expectText("table", /task of shop_web.*standalone/s);
  expect(await auditPage(browser, "node-containers")).toEqual([]);
  await press("Logs of tool");
  await page.expectText(".logs", markup);
  await onWorker("exec tool sh -c", "echo followed > /proc/1/fd/1");
  await page.expectText(".logs", "followed");
  expect(await auditPage(browser, "node-logs")).toEqual([]);
  await press("Shell of tool");
  await browser.click("Connect");
  await page.expectText(".shell", "#");
  await pressTab("backward");
  await page.expectText(":focus", "Disconnect");
  expect(await auditPage(browser, "node-shell")).toEqual([]);
  await pressTab("forward");
  await browser.typeLine("exit $((6 * 7))");
  await browser.untilShown("exited with code 42");
  expect(await send("GET", `/nodes/${manager}/containers`)).toMatch(/^200 \[\]/);
  expect(await send("GET", "/nodes/nowhere/containers")).toMatch(/^404 .*nowhere/);
}

async function changesContainers(): Promise<void> {
  const volume = await onWorker("inspect tool -f", "{{(index .Mounts 0).Name}}");
  expect(await send("DELETE", `${workerPage}/containers/tool`)).toMatch(/^409 .*is running/);
  await press("Logs of tool");
  await change("Stop", "tool", "volumes are kept");
  await change("Start", "tool", "runs its command");
  await page.expectText(".logs", /followed.*<img/s);
  await browser.click("Containers");
  await change("Stop", "tool", "volumes are kept");
  await change("Remove", "tool", "volumes are kept");
  expect(await onWorker("ps -aq -f name=tool")).toBe("");
  expect(await onWorker("volume ls -q")).toContain(volume);
  await change("Stop", "shop_web", "replaces the task");
  await expect.poll(() => onWorker("ps -a --format {{.State}}"), poll).toBe("running\nexited");
  await change("Remove", "shop_web", "already ended");
  expect(await onWorker("ps -a --format {{.State}}")).toBe("running");
}

async function removesImage(): Promise<void> {
  await browser.click("Images");
  await page.expectText("table", "rollback");
  expect(await auditPage(browser, "node-images")).toEqual([]);
  expect(await send("DELETE", `${workerPage}/images/app:1`)).toMatch(/^409 .*rollback/);
  await change("Remove", "extra:1", "may be the only copy");
  expect((await onWorker("images --format {{.Repository}}")).split("\n").sort()).toEqual([
    "app",
    "busybox",
  ]);
}

async function auditsChanges(): Promise<void> {
  const { Entries } = await swarm.api<{ Entries: Record<string, string>[] }>(
    manager,
    "/shoal/v1/audit",
  );
  expect(
    Entries.map(({ User, Verb, Object: name, Result }) => `${User} ${Verb} ${name} ${Result}`),
  ).toEqual(
    expect.arrayContaining([
      ...["logs", "exec", "stop", "start", "delete"].map((verb) => `ana ${verb} tool allowed`),
      expect.stringMatching(/^ana stop shop_web\.1\.\w+ allowed/),
      "ana delete app:1 failed",
      "ana delete extra:1 allowed",
    ]),
  );
}

async function namesFrozenNode(): Promise<void> {
  await whileWorkerIsFrozen(async () => {
    await browser.click("Containers");
    await page.expectText(".error", `node ${worker} is unreachable`, 10_000);
  });
}

async function pagesRemovedLog(): Promise<void> {
  const count = 12_500;
  await onManager(
    "service create -d --name old_job --label com.docker.stack.namespace=old --no-resolve-image --stop-grace-period 0s busybox sh -c",
    `seq ${count} > /lines; dd if=/lines bs=64k 2>/dev/null; sleep 1d`,
  );
  await expect.poll(() => shoal("logs --tail 1 old_job"), poll).toContain(String(count));
  await onManager("service rm old_job");
  await page.open("/logs");
  await page.expectText("[name=stack]", "old (removed)");
  await page.expectText("[name=service]", "old_job (removed)");
  await page.submit({ stack: "old" }, "Search");
  const readLines = `[...document.querySelectorAll(".logs span")].map((line) => line.textContent).join()`;
  for (let last = count; last > 0; last -= 1_000) {
    const length = Math.min(last, 1_000);
    const lines = Array.from({ length }, (_, index) => last - length + index + 1);
    await expect.poll(() => browser.evaluate(readLines), poll).toBe(lines.join());
    if (last > length) await browser.click("Show earlier lines");
  }
  expect(await auditPage(browser, "earlier-logs")).toEqual([]);
}

async function refusesRole(role: string): Promise<void> {
  await signIn(role, `--role ${role} --stack blog`);
  await page.open(`${workerPage}/containers`);
  await browser.untilShown("requires the role admin");
  const container = `containers/${await onWorker("ps -q -f name=shop_web")}`;
  const requests = {
    GET: ["containers", "images", `${container}/logs?stdout=1`],
    POST: [`${container}/exec`, `${container}/start`, `${container}/stop`],
    DELETE: [container, "images/app:1"],
  };
  for (const [method, paths] of Object.entries(requests)) {
    for (const path of paths)
      expect(await send(method, `${workerPage}/${path}`)).toMatch(/^403 .*role admin/);
  }
  expect(await send("GET", "/logs/names")).toMatch(
    role === "viewer" ? /^403/ : '200 {"Stacks":[],"Services":[]}',
  );
}

async function awaitsQuorum(): Promise<void> {
  await onManager(`node promote ${worker}`);
  await expect
    .poll(() => onWorker("node ls --format {{.ManagerStatus}}"), poll)
    .toContain("Reachable");
  await whileWorkerIsFrozen(async () => {
    await openLink(swarm.dockerEnvironment(manager));
    await page.expectText(".banner", new RegExp(`no quorum.*${worker}`));
    expect(await send("GET", `/nodes/${manager}/containers`)).toMatch(/^401/);
  });
  await browser.untilShown("root (");
}
