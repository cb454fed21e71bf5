/** Restores a swarm with the mesh on a host with a new address, after its only manager is lost. */
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { isLong, must, programs, until } from "../lib/command.ts";
import { busyboxTar, Swarm } from "../lib/swarm.ts";

const swarm = new Swarm("mrest", 1, 2);
const [lost = "", ...workers] = swarm.machines;
const spare = "mrest-spare";
const shoal = (node: string, ...args: string[]) =>
  must(join(programs, "shoal"), args, { env: swarm.dockerEnvironment(node) });

afterAll(() => swarm.destroy(), 180_000);

test.runIf(isLong)(
  "the new manager gets a loaded image from workers behind NAT",
  async () => {
    await swarm.make("--mesh", "--behind", "nat");
    const [archive, backup] = [join(swarm.storage, "app.tar"), join(swarm.storage, "swarm.shoal")];
    await swarm.docker(lost, "import", await busyboxTar(swarm.storage), "team/app:1");
    await swarm.docker(lost, "save", "-o", archive, "team/app:1");
    await swarm.docker(lost, "rmi", "team/app:1");
    await swarm.docker(lost, "load", "-i", archive);
    const flags = ["-d", "--name", "app", "--mode", "global", "--stop-signal", "KILL"];
    await swarm.docker(lost, "service", "create", ...flags, "team/app:1", "sleep", "1d");
    await swarm.converged(lost, "app", 3);
    const listContainers = () => Promise.all(workers.map((node) => swarm.docker(node, "ps", "-q")));
    const containers = await listContainers();
    await shoal(lost, "swarm", "backup", backup);
    await swarm.machine("kill", lost);

    await swarm.machine("create", spare);
    const address = await swarm.machine("ip", spare);
    await shoal(spare, "swarm", "restore", "--advertise-addr", address, backup);
    const token = await swarm.docker(spare, "swarm", "join-token", "-q", "worker");
    for (const node of workers)
      await until(`${node} to take the new address`, () =>
        swarm.docker(node, "swarm", "join", "--token", token, address),
      );
    await until(
      "a task on the new manager",
      async () => (await swarm.docker(spare, "ps", "-q")) || null,
      90_000,
    );
    expect(await listContainers()).toEqual(containers);
  },
  300_000,
);
