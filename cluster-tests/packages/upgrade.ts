/**
 * Upgrades a swarm from an earlier build to this one while its tasks send HTTP requests to each
 * other, and then switches the mesh on under the same tasks. `script/upgrade` runs it. The clients
 * are tasks because the first release has no published ports.
 */
import { mkdir, rename, symlink } from "node:fs/promises";
import { join } from "node:path";
import { checkout, must, until } from "../lib/command.ts";
import { runMain } from "../lib/run-main.ts";
import { Swarm, webCommand } from "../lib/swarm.ts";

const replicas = 6;
const requestsMax = 10_000;
/** Each request resolves the name again and logs one line. */
const client = `for n in $(seq ${requestsMax}); do
  said=$(timeout 20 wget -qO- http://web/ 2>&1) && echo answered || echo "failed at $(date +%T): $said"; usleep 100000
done`;

const say = (line: string): void => void process.stdout.write(`${line}\n`);

/**
 * Atomically installs a build at the path that the machines run from, as a package manager would.
 */
async function install(build: string, place: string): Promise<void> {
  await symlink(build, `${place}.new`);
  await rename(`${place}.new`, place);
}

async function upgrade(swarm: Swarm, place: string): Promise<number> {
  const [manager = ""] = swarm.managers;
  const docker = (...words: string[]) => swarm.docker(manager, ...words);
  const create = ["service", "create", "-d", "--no-resolve-image", "--network", "front", "--name"];
  const containers = async (service: string, count: number) =>
    (await swarm.converged(manager, service, count)).map(
      ({ Status }) => Status.ContainerStatus?.ContainerID,
    );
  const all = async () => [
    ...(await containers("web", replicas)),
    ...(await containers("client", swarm.machines.length)),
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
  await docker(...create, "client", "--mode", "global", "busybox", "sh", "-c", client);
  const before = await all();
  const earlier = await afterMore(50);

  await install(join(checkout, "dist/package"), place);
  say(`upgrading ${swarm.machines.length} machines`);
  await swarm.machine("cluster", "upgrade", swarm.name);
  await afterMore(200);
  say("switching the mesh on");
  const env = swarm.dockerEnvironment(manager);
  await must(join(place, "bin/shoal"), ["swarm", "update", "--mesh", "on"], { env });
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
