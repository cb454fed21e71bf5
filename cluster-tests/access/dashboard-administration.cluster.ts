/**
 * Verifies the dashboard's pages for volumes, nodes, stacks, users, quotas and the audit log on a
 * real swarm, as an admin and as other users. The tests share one swarm and run in order.
 */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Browser } from "../lib/browser.ts";
import { isLong, must, programs } from "../lib/command.ts";
import { DashboardPage, hasBrowser, markup } from "../lib/dashboard-page.ts";
import { Swarm } from "../lib/swarm.ts";

const swarm = new Swarm("admin", 1, 1);
const [manager = ""] = swarm.managers;
const [worker = ""] = swarm.workers;
const poll = { timeout: 30_000 };
let browser: Browser;
let page: DashboardPage;

const shopFile = `
services:
  web:
    image: busybox
    command: httpd -f -p 80
    stop_grace_period: 0s
    secrets: [key]
    deploy:
      replicas: 2
      labels: { shoal.canary: "1", shoal.http: "shop.test:80", shoal.http.tls: internal }
      update_config: { monitor: 100ms }
      resources: { reservations: { cpus: "0.1", memory: 32M } }
  db:
    image: busybox
    command: sleep 1d
    stop_grace_period: 0s
    volumes: ["data:/data"]
volumes:
  data: { labels: { shoal.volume: follow, shoal.backup: offsite } }
secrets:
  key: { file: ./repository.env }
`;

const path = (name: string) => join(swarm.storage, name);
const docker = (...args: string[]) => swarm.docker(manager, ...args);
const shoal = (command: string, env = swarm.dockerEnvironment(manager)) =>
  must(join(programs, "shoal"), command.split(" "), { env });
const inDatabase = (script: string) => docker("exec", "shop_db.1", "sh", "-c", script);
const readVolume = () =>
  swarm.api<{ Node: string; State: string }>(manager, "/shoal/v1/volumes/shop_data");

async function signIn(user: string | null): Promise<void> {
  let env = swarm.dockerEnvironment(manager);
  if (user !== null) {
    await mkdir(path(user));
    const script = '"$0" user context "$1" | tar -x -C "$2"';
    await must("sh", ["-c", script, join(programs, "shoal"), user, path(user)], { env });
    env = {
      DOCKER_HOST: `tcp://${(await swarm.addresses()).get(manager)}:2378`,
      DOCKER_TLS_VERIFY: "1",
      DOCKER_CERT_PATH: path(`${user}/tls/docker`),
    };
  }
  await browser.goto("about:blank");
  await browser.goto(/http:\S+/.exec(await shoal("dashboard", env))?.[0] ?? "");
  await browser.untilShown(`${user ?? "root"} (`);
}

describe.runIf(isLong && hasBrowser)("the dashboard", () => {
  beforeAll(async () => {
    browser = await Browser.open();
    page = new DashboardPage(browser);
    await mkdir(swarm.storage, { recursive: true });
    await writeFile(path("reboot-required"), "");
    await swarm.make(
      ...["--engine-opt", "dashboard=0.0.0.0:8080"],
      // A node without a reboot command ignores the file.
      ...["--engine-opt", "reboot-command=false"],
      ...["--engine-opt", `reboot-required-file=${path("reboot-required")}`],
    );
    // Use a long heartbeat, because the browser may starve the daemons of CPU.
    await docker("swarm", "update", "--dispatcher-heartbeat", "20s");
    await swarm.loadBusybox();
    await writeFile(
      path("repository.env"),
      `RESTIC_REPOSITORY=${path("repo")}\nRESTIC_PASSWORD=p\n`,
    );
    await docker("secret", "create", "offsite", path("repository.env"));
    await writeFile(path("shop.yml"), shopFile);
    await shoal(`stack deploy --resolve-image never -c ${path("shop.yml")} shop`);
    await swarm.converged(manager, "shop_db", 1);
    await swarm.converged(manager, "shop_web", 2);
    await signIn(null);
  });
  afterAll(async () => {
    await browser.close();
    await swarm.destroy();
  });

  test("names the constraint that fails, until a label satisfies it", tracesConstraint);
  test("shows a stopped upgrade and the required reboots", showsMaintenance);
  test("backs a volume up, restores it and moves it", managesVolume);
  test("shows a stack's domains and canaries, and aborts them", abortsCanary);
  test("manages users and quotas, and filters the audit log", managesAccess);
  test.each(["viewer", "operator", "deployer"])(
    "shows no error to a user with the role %s",
    visitsPagesAs,
  );
  test("a deployer removes a stack, which keeps its volume", removesStack);
});

async function tracesConstraint(): Promise<void> {
  const flags = "-d --no-resolve-image --name render --constraint node.labels.gpu==yes";
  await docker(...`service create ${flags} --stop-grace-period 0s busybox sleep 1d`.split(" "));
  await browser.click("Cluster");
  await page.expectText(".cluster", "On 2 nodes: node.labels.gpu==yes does not hold");
  expect((await page.readText(".cluster")).match(/render/g)).toHaveLength(1);
  await page.expectText(".nodes", /CPU\s+\d+% of \d[\s\S]+Reserved\s+0\.\d CPUs, \d+ MiB/);
  await page.checkLayout("pending");

  await browser.click("Nodes", "header");
  await page.expectText("thead", "Reserved");
  await page.checkLayout("nodes");
  await browser.click("Disks");
  await page.expectText("tbody", /(of [\d.]+ .B free[\s\S]+){2}/);
  await page.checkLayout("disks");
  await browser.click(worker, "table");
  await page.submit({ key: "gpu", value: "yes" }, "Set label");
  await page.confirm("Set label");
  await swarm.converged(manager, "render", 1);
  await page.expectText("article", /render[\s\S]+free[\s\S]+Images\s+[\d.]+ .B[\s\S]+gpu\s+yes/);
  await page.checkLayout("node");
}

async function showsMaintenance(): Promise<void> {
  const node = { id: await docker("node", "inspect", "-f", "{{.ID}}", worker), hostname: worker };
  const record = {
    version: "9.0.0",
    runId: null,
    heartbeat: 1,
    node: { ...node, shortfalls: {}, isDone: false },
    failure: markup,
  };
  const label = `upgrade=${JSON.stringify(record)}`;
  await docker("config", "create", "--label", label, "shoal-upgrade", path("shop.yml"));
  await browser.click("Nodes", "header");
  await page.expectText(".maintenance", /upgrade stopped\s+The upgrade to 9.0.0 has stopped: <img/);
  await page.checkLayout("maintenance");
  await docker("config", "rm", "shoal-upgrade");
  await page.expectText(".maintenance", new RegExp(`${worker}\\s+reboot required`));
}

async function managesVolume(): Promise<void> {
  await inDatabase("echo before > /data/row");
  await browser.click("Storage");
  await browser.click("shop_data");
  await browser.click("Back up now");
  await page.confirm("Back up");
  await page.expectText("article", /Last backup\s+\d+ s ago[\s\S]+current/, 60_000);
  await page.checkLayout("volume");

  await inDatabase("echo after > /data/row");
  await page.submit({ as: "not a name" }, "Restore");
  await browser.click("Restore", "dialog");
  await page.expectText("dialog .error", "not a name");
  await browser.click("Cancel", "dialog");
  await page.submit({ as: "" }, "Restore");
  await page.expectText("dialog", /loses every write .* kept copy[\s\S]+shop_db restart/);
  await page.checkLayout("restore");
  await page.confirm("Restore");
  await page.expectText(".details", "Kept copies", 60_000);
  await expect.poll(() => inDatabase("cat /data/row"), poll).toBe("before");

  const target = (await readVolume()).Node === manager ? worker : manager;
  await browser.click("Move");
  await page.confirm("Move");
  await page.expectText(".details", new RegExp(`^Node\\s+${target}`), 60_000);
  await expect.poll(() => inDatabase("cat /data/row"), poll).toBe("before");
}

async function abortsCanary(): Promise<void> {
  await docker("service", "update", "-d", "--env-add", "VERSION=2", "shop_web");
  await page.open("/stacks/shop");
  await page.expectText(".canaries", /shop_web\s+held[\s\S]+1 running[\s\S]+Promote\s+Abort/);
  expect(await page.readText("article")).toMatch(/Domains[\s\S]+shop\.test/);
  expect(await page.readText(".stack-services")).toMatch(/shop_web\s+held/);
  await page.checkLayout("stack");
  await browser.click("Abort");
  await page.confirm("Abort");
  await browser.until(`!document.querySelector(".canaries")`);
  expect(await docker("service", "inspect", "-f", "{{json .Spec}}", "shop_web")).not.toContain(
    "VERSION",
  );
}

async function managesAccess(): Promise<void> {
  await browser.click("Access");
  await page.submit({ name: markup, role: "deployer", stacks: "blog" }, "Add user");
  await browser.click("Add user", "dialog");
  await page.expectText("dialog .error", /invalid/);
  await browser.click("Cancel", "dialog");
  await page.submit({ name: "ana", grants: "domain:blog.test", ports: "8000-8099" }, "Add user");
  await page.confirm("Add user");
  await shoal("user context ana --expires 30d");
  await page.expectText("tbody", /ana\s+deployer\s+blog\s+grant domain:blog.test[\s\S]+in 29 d/);
  await page.checkLayout("users");
  await browser.click("Revoke");
  await page.confirm("Revoke");
  await page.expectText("tbody", "none");

  await browser.click("Quotas");
  await page.submit({ stack: "shop", Tasks: "10" }, "Set quota");
  await page.confirm("Set quota");
  await page.expectText("tbody", /shop\s+0\.3 \(no limit\)\s+96 MiB \(no limit\)\s+4 of 10/);
  await page.checkLayout("quotas");

  await browser.click("Audit log");
  await page.expectText("tbody", /root[^\n]+dashboard[^\n]+user ana/);
  await page.checkLayout("audit");
  await page.submit({ stack: "shop" }, "Show entries");
  await page.expectText("tbody", /^(?![\s\S]*user ana)[\s\S]*quota shop/);
  expect(await browser.evaluate("location.hash")).toBe("#/access/audit-log?stack=shop&since=24h");
  await page.submit({ since: "yesterday" }, "Show entries");
  await page.expectText(".error", 'invalid value "yesterday" for Since');

  await browser.click("Users");
  await browser.click("Remove");
  await page.confirm("Remove");
  await browser.untilShown("There are no users yet.");
}

/** Follows every link of the navigation, and every tab of the pages that it reaches. */
async function visitsPagesAs(role: string): Promise<void> {
  // The volume may be on the manager, whose files a deployer reads only with this grant.
  const grant = role === "deployer" ? " --grant managers" : "";
  await shoal(`user create ${role}1 --role ${role} --stack shop${grant}`);
  await signIn(`${role}1`);
  await page.expectText(".application", /^shop/);
  const paths = new Set([...(await page.listLinks("body")), "/stacks/shop", "/storage/shop_data"]);
  for (const link of paths) {
    await page.load(link);
    expect([link, await page.readText(".error")]).toEqual([link, ""]);
    expect(await page.readText("main")).not.toMatch(/render|requires the role|cannot be read/);
    for (const tab of await page.listLinks(".tabs")) paths.add(tab);
  }
  expect(paths.has("/logs")).toBe(role !== "viewer");
  await page.open("/storage/shop_data");
  await browser.untilShown("Last backup");
  const text = await page.readText("article");
  expect([text.includes("Back up now"), text.includes("Move to")]).toEqual([
    role === "deployer",
    false,
  ]);
}

async function removesStack(): Promise<void> {
  await page.open("/stacks/shop");
  await browser.click("Remove stack");
  await page.expectText("dialog", /2 services[\s\S]+shop_key[\s\S]+keep their data.*shop_data/);
  await page.checkLayout("remove-stack");
  await page.confirm("Remove");
  await browser.untilShown("There are no stacks yet.");
  expect(await docker("service", "ls", "--format", "{{.Name}}")).toBe("render");
  expect(await docker("secret", "ls", "--format", "{{.Name}}")).toBe("offsite");
  expect(await readVolume()).toMatchObject({ State: "ready" });
}
