/**
 * Upgrades a swarm from an earlier build to this one while its tasks send HTTP requests to each
 * other, and then switches the mesh on under the same tasks. `script/upgrade` runs it. The clients
 * are tasks because the first release has no published ports. If the earlier build has canaries, the
 * update of a stack is held during the upgrade.
 */
import assert from "node:assert/strict";
import { mkdir, rename, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { checkout, must, until } from "../lib/command.ts";
import { runMain } from "../lib/run-main.ts";
import { Swarm, webCommand } from "../lib/swarm.ts";

const replicas = 6;
const requestsMax = 10_000;
/** Each request resolves the name again and logs one line. */
const client = `for n in $(seq ${requestsMax}); do for name; do
  said=$(timeout 20 wget -qO- http://$name/ 2>&1) && echo answered || echo "failed at $(date +%T): $said"; usleep 100000
done; done`;

const say = (line: string): void => void process.stdout.write(`${line}\n`);

/**
 * Atomically installs a build at the path that the machines run from, as a package manager would.
 */
async function install(build: string, place: string): Promise<void> {
  await symlink(build, `${place}.new`);
  await rename(`${place}.new`, place);
}

type Shoal = (...words: string[]) => Promise<string>;

/** Deploys two releases of the stack `shop`, of which the second waits for its promotion. */
async function holdUpdate(shoal: Shoal, file: string): Promise<void> {
  for (const release of ["1", "2"]) {
    const web = {
      image: "busybox",
      command: webCommand.map((word) => word.replaceAll("$", "$$$$")),
      environment: { RELEASE: release },
      networks: ["front"],
      deploy: { replicas: 3, labels: { "shoal.canary": "1" } },
    };
    const stack = { version: "3.8", services: { web }, networks: { front: { external: true } } };
    await writeFile(file, JSON.stringify(stack));
    await shoal("stack", "deploy", "--wait", "--resolve-image", "never", "-c", file, "shop");
  }
}

async function promoteUpdate(shoal: Shoal): Promise<void> {
  const listOutcomes = async () =>
    (await shoal("stack", "history", "--format", "{{.Outcome}}", "shop")).trim().split("\n").join();
  assert.equal(await listOutcomes(), "deployed,updating");
  await shoal("stack", "promote", "--wait", "shop");
  assert.equal(await listOutcomes(), "deployed,deployed");
  say("the update that was held during the upgrade is deployed");
}

async function upgrade(swarm: Swarm, place: string): Promise<number> {
  const [manager = ""] = swarm.managers;
  const docker = (...words: string[]) => swarm.docker(manager, ...words);
  const env = swarm.dockerEnvironment(manager);
  const shoal: Shoal = (...words) => must(join(place, "bin/shoal"), words, { env });
  const hasCanaries = /\bpromote\b/.test(await shoal("service", "--help").catch(() => ""));
  const listHeldTasks = async () =>
    (await docker("service", "ps", "-q", "-f", "desired-state=running", "shop_web")).split("\n");
  const create = ["service", "create", "-d", "--no-resolve-image", "--network", "front", "--name"];
  const containers = async (service: string, count: number) =>
    (await swarm.converged(manager, service, count)).map(
      ({ Status }) => Status.ContainerStatus?.ContainerID,
    );
  const all = async () => [
    ...(await containers("web", replicas)),
    ...(await containers("client", swarm.machines.length)),
    ...(hasCanaries ? await listHeldTasks() : []),
  ];
  const requests = async () => (await docker("service", "logs", "--raw", "client")).split("\n");
  const failuresOf = (lines: readonly string[]) =>
    lines.filter((line) => line.startsWith("failed"));
  const afterMore = async (count: number) => {
    const wanted = (await requests()).length + count;
    return await until(`${count} more requests`, async () => {
      const lines = await requests();
      return lines.length >= wanted ? lines : null;
    });
  };

  await swarm.loadBusybox();
  await docker("network", "create", "-d", "overlay", "front");
  await docker(...create, "web", "--replicas", String(replicas), "busybox", ...webCommand);
  await containers("web", replicas);
  if (hasCanaries) await holdUpdate(shoal, join(swarm.storage, "shop.json"));
  const command = ["sh", "-c", client, "client", "web", ...(hasCanaries ? ["shop_web"] : [])];
  await docker(...create, "client", "--mode", "global", "busybox", ...command);
  const before = await all();
  const earlier = await afterMore(50);

  await install(join(checkout, "dist/package"), place);
  say(`upgrading ${swarm.machines.length} machines`);
  await swarm.machine("cluster", "upgrade", swarm.name);
  await afterMore(200);
  say("switching the mesh on");
  await shoal("swarm", "update", "--mesh", "on");
  const lines = await afterMore(200);
  const after = await all();
  const replaced = before.filter((id) => !after.includes(id)).length;
  const failed = failuresOf(lines).length - failuresOf(earlier).length;
  for (const line of failuresOf(lines).slice(-20)) say(`  ${line}`);
  say(`${replaced} of ${before.length} containers were replaced`);
  say(`${failed} of ${lines.length - earlier.length} requests failed`);

  await docker("service", "scale", "-d", `web=${2 * replicas}`);
  await containers("web", 2 * replicas);
  say("the upgraded swarm starts new tasks");
  if (hasCanaries) await promoteUpdate(shoal);
  if (replaced + failed === 0) return 0;
  say(await swarm.logs());
  return 1;
}

runMain("upgrade", async () => {
  const [earlier = ""] = process.argv.slice(2);
  const swarm = new Swarm("upgrade", 3, 2);
  const place = join(swarm.storage, "installed");
  await mkdir(swarm.storage);
  await install(earlier, place);
  process.env["SHOALD"] = join(place, "bin/shoald");
  await swarm.make();
  try {
    return await upgrade(swarm, place);
  } finally {
    await swarm.destroy();
  }
});
