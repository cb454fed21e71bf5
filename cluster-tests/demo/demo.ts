/**
 * A timed demo of the main use case: a web application is built on five nodes, and serves HTTPS while it is
 * updated and while nodes fail. A database then follows its task to another node.
 */
import { existsSync } from "node:fs";
import { cp, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { checkout, must, programs, until } from "../lib/command.ts";
import { holdings, leaked } from "../lib/leaks.ts";
import { ManagedVolumes, managedMount } from "../lib/managed-volumes.ts";
import { Services } from "../lib/services.ts";
import { busyboxTar, Swarm } from "../lib/swarm.ts";
import { type PageSource, page, Visitors } from "../lib/visitors.ts";

const keep = process.argv.includes("--keep");
const started = Date.now();
let stepStarted = started;

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}
/** Prints a completed step of the demo and its duration. */
function step(text: string): void {
  const now = Date.now();
  print(
    `${((now - started) / 1000).toFixed(1).padStart(6)} s  +${((now - stepStarted) / 1000).toFixed(2)} s  ${text}`,
  );
  stepStarted = now;
}

/** The host name in the stack's label `shoal.http`. */
const name = "shop.test";
const visitorCount = 8;
const visitorPauseMs = 20;
const project = join(checkout, "cluster-tests/demo/shop");
const deployMsMax = 300_000;

/** Edits a line in a copy of the project, and deploys that. */
async function deploy(swarm: Swarm, manager: string, release: number): Promise<void> {
  const folder = join(swarm.storage, "shop");
  await cp(project, folder, { recursive: true });
  const source = await readFile(join(folder, "start.sh"), "utf8");
  await writeFile(join(folder, "start.sh"), source.replace("release 1", `release ${release}`));
  const env = { ...swarm.dockerEnvironment(manager), SHOP_PASSWORD: "open sesame" };
  const args = ["-c", 'cd "$1" && exec "$0" stack deploy 2>&1', join(programs, "shoal"), folder];
  print((await must("sh", args, { env, timeoutMs: deployMsMax })).replaceAll(/^/gm, "         "));
}

/** Waits until every address serves the page of this release. */
async function served(
  addresses: readonly string[],
  site: PageSource,
  release: number,
): Promise<string> {
  let last = "";
  for (const address of addresses) {
    last = await until(`release ${release} on ${address}`, async () => {
      const text = await page(address, site);
      return text.startsWith(`release ${release},`) ? text : null;
    });
  }
  return last;
}

async function story(swarm: Swarm): Promise<void> {
  const [m1 = ""] = swarm.managers;
  const addresses = await swarm.addresses();
  const without = (...gone: readonly string[]) =>
    [...addresses].flatMap(([machine, address]) => (gone.includes(machine) ? [] : [address]));
  step(
    `${swarm.managers.length} managers and ${swarm.workers.length} workers are machines of their own, and one swarm`,
  );
  print(await swarm.docker(m1, "node", "ls"));
  const base = await busyboxTar(swarm.storage);
  for (const manager of swarm.managers) await swarm.docker(manager, "import", base, "base:1");
  step("the managers have the Dockerfile's base image, because the demo uses no registry");

  await deploy(swarm, m1, 1);
  await swarm.converged(m1, "shop_web", 6);
  step("shoal stack deploy has built the project, and its 6 tasks run and are healthy");
  print(await swarm.docker(m1, "service", "ps", "shop_web"));
  const shoal = (...args: string[]) =>
    must(join(programs, "shoal"), args, { env: swarm.dockerEnvironment(m1) });
  const site = { name, ca: await until("the swarm's CA", () => shoal("http", "ca")) };
  const text = await served(without(), site, 1);
  step(`https://${name}/ answers on every node, verified with "shoal http ca": "${text}"`);
  print(await shoal("http", "ls"));

  const visitors = new Visitors(without(), site, visitorCount, visitorPauseMs);
  try {
    await failures(swarm, site, visitors, without);
  } finally {
    await visitors.leave();
  }
  await followingDatabase(swarm);
}

/** Runs the host's SQLite as a service, and drains its node. */
async function followingDatabase(swarm: Swarm): Promise<void> {
  const services = new Services(swarm);
  const volumes = new ManagedVolumes(swarm);
  const binds = ["/usr", "/lib", "/lib64"]
    .filter((path) => existsSync(path))
    .flatMap((path) => ["--mount", `type=bind,source=${path},target=${path},readonly`]);
  const insert = `/usr/bin/sqlite3 -cmd '.timeout 5000' /data/orders.db "create table if not exists orders(id integer primary key);
    select 'the database has ' || count(*) || ' orders' from orders;
    insert into orders select null from generate_series(1, 1000)" && exec sleep 1d`;
  await services.docker(
    ...["service", "create", "-d", "--name", "db", "--stop-signal", "KILL", ...binds],
    ...[...managedMount("orders", "shoal.volume=follow"), "base:1", "sh", "-c", insert],
  );
  await services.printed("db", /has 0 orders/);
  const { Node: source } = await volumes.until("orders", ({ Size }) => Size !== null);
  await until("the orders to be written", async () => {
    const count = "select count(*) from orders";
    const database = join(volumes.dataDirectory(source, "orders"), "orders.db");
    return (await must("sqlite3", ["-readonly", database, count])) === "1000" || null;
  });
  step(`a SQLite database on ${source} has 1000 orders, in a volume with shoal.volume=follow`);
  await volumes.shoal("node", "drain", "--wait", source);
  await services.printed("db", /has 1000 orders/);
  step(`${source} is drained: the database has followed its task, with all 1000 orders`);
  print(await volumes.shoal("volume", "ls"));
}

/**
 * Runs updates and power failures while clients request the page. `without` returns the addresses
 * of all nodes except the given ones.
 */
async function failures(
  swarm: Swarm,
  site: PageSource,
  visitors: Visitors,
  without: (...gone: readonly string[]) => readonly string[],
): Promise<void> {
  const [m1 = ""] = swarm.managers;
  await deploy(swarm, m1, 2);
  await served(without(), site, 2);
  step("a line has changed: release 2 is built and rolled out while people visit the page");

  const [, w2 = ""] = swarm.workers;
  visitors.visit(without(w2));
  await swarm.machine("kill", w2);
  step(`power cut: worker ${w2}`);
  await swarm.converged(m1, "shop_web", 6, { notOn: [w2] });
  step("all 6 tasks run on the nodes that are left");

  const leader = await until("a leader", () => swarm.leader(m1));
  const [witness = ""] = swarm.managers.filter((machine) => machine !== leader);
  visitors.visit(without(w2, leader));
  await swarm.machine("kill", leader);
  step(`power cut: leader ${leader}`);
  const next = await until("a new leader", async () => {
    const found = await swarm.leader(witness);
    return found === leader ? null : found;
  });
  step(`${next} leads`);
  await deploy(swarm, witness, 3);
  await swarm.converged(witness, "shop_web", 6, { notOn: [w2, leader] });
  await served(without(w2, leader), site, 3);
  step("release 3 rolled out by the managers that are left");

  const visits = await visitors.leave();
  step(`${visits.asked} requests were made meanwhile, ${visits.failed} failed`);
  print(
    `         the slowest took ${visits.slowestMs} ms${visits.firstFailure === null ? "" : `; the first that failed: ${visits.firstFailure}`}`,
  );

  await swarm.machine("start", w2);
  await swarm.machine("start", leader);
  await swarm.allReady(witness);
  await served(without(), site, 3);
  step("the dead machines are started again, and serve the page, too");
  print(await swarm.docker(witness, "node", "ls"));
}

async function main(): Promise<void> {
  const before = await holdings();
  print("Shoal: five machines on this box, each with its own network, processes and state");
  const swarm = await Swarm.create("demo", 3, 2);
  let failed: unknown = null;
  try {
    await story(swarm);
  } catch (error) {
    failed = error;
    print(`FAILED: ${String(error)}`);
    for (const machine of swarm.machines) {
      print(`--- ${machine}`);
      print(
        await must("sh", [
          "-c",
          `tail -n 15 ${swarm.storage}/machines/${machine}/*.log 2>/dev/null || true`,
        ]),
      );
    }
  }
  if (keep) {
    print(`kept: export DOCKER_HOST=unix://${swarm.socket(swarm.managers[0] ?? "")}`);
    print(
      `remove it with: MACHINE_STORAGE_PATH=${swarm.storage} bin/shoal machine rm -f ${swarm.machines.join(" ")} && rm -r ${swarm.storage}`,
    );
  } else {
    await swarm.destroy();
    const left = leaked(before, await holdings());
    if (left.length > 0) {
      print(`LEFT BEHIND:\n${left.join("\n")}`);
      process.exitCode = 1;
    } else step("removed: no namespace, mount, link, cgroup or process is left");
  }
  if (failed !== null) process.exitCode = 1;
  else if (!process.exitCode) print(`done in ${((Date.now() - started) / 1000).toFixed(1)} s`);
}

await main();
