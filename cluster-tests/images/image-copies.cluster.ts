/** One server grows to three and is then destroyed. No registry has any image of its services. */
import { mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { TestProject } from "../../src/features/builds/testing/project.ts";
import type { InfoJson } from "../../src/specs/engine-types.ts";
import { isLong, programs, run, until } from "../lib/command.ts";
import { ociArchive } from "../lib/images.ts";
import { ManagedVolumes, managedMount } from "../lib/managed-volumes.ts";
import { Services } from "../lib/services.ts";
import { busyboxTar, removalMsMax, Swarm } from "../lib/swarm.ts";
import { makeMsMax, printLogsOnFailure } from "../lib/test-swarm.ts";

const swarm = new Swarm("copy", 1, 2);
const [first = "", second = "", third = ""] = swarm.machines;
printLogsOnFailure(swarm);
beforeAll(() => swarm.make(), makeMsMax);
afterAll(() => swarm.destroy(), removalMsMax);

const files = {
  Dockerfile: "FROM base:1\nRUN echo $RANDOM > /random\nCMD exec sleep 1d\n",
  "conf/site.conf": "mounted",
  "compose.yaml": `name: shop
services:
  web: {build: ., stop_signal: KILL, volumes: ["./conf:/conf:ro"]}
  base: {image: "base:1", command: sleep 1d, stop_signal: KILL}
  oci: {image: "oci:1", command: sleep 1d, stop_signal: KILL}
`,
};
const names = ["shop_web", "shop_base", "shop_oci", "by-tag", "by-id"];

const shoal = (machine: string, ...args: string[]) =>
  run(`${programs}/shoal`, args, { env: swarm.dockerEnvironment(machine) });

async function deploy(project: TestProject, machine: string): Promise<string> {
  const outcome = await shoal(machine, "stack", "deploy", "-f", project.path("compose.yaml"));
  expect(outcome).toMatchObject({ code: 0 });
  return outcome.out + outcome.err;
}

async function countUncopied(machine: string): Promise<number> {
  return (await swarm.api<InfoJson>(machine, "/info")).Swarm?.UncopiedImages ?? 0;
}

/** Gives the first server four images with different IDs, and starts a service from each. */
async function startServices(project: TestProject): Promise<void> {
  const root = await busyboxTar(swarm.storage);
  const load = (archive: string) => swarm.docker(first, "load", "--input", archive);
  await load(await ociArchive(swarm.storage, root, "oci:1"));
  for (const name of ["base", "by-tag", "by-id"])
    await swarm.docker(first, "import", `--message=${name}`, root, `${name}:1`);
  const id = await swarm.docker(first, "image", "inspect", "--format={{.Id}}", "by-id:1");
  const create = ["service", "create", "-d", "--no-resolve-image", "--stop-signal=KILL"];
  await swarm.docker(first, ...create, "--name=by-tag", "by-tag:1", "sleep", "1d");
  await swarm.docker(first, ...create, "--name=by-id", "--restart-delay=1s", id, "sleep", "1d");
  await deploy(project, first);
}

test("a standby node gets the image of an update that only its neighbour has", async () => {
  const services = new Services(swarm);
  const root = await busyboxTar(await mkdtemp(join(swarm.storage, "standby-")));
  const add = async (tag: string) =>
    `${tag}@${await swarm.docker(second, "import", `--message=${tag}`, root, tag)}`;
  const mount = managedMount("db", "shoal.volume=follow", "shoal.volume.standby=5s");
  const onSecond = `node.hostname==${second}`;
  const flags = ["--name=db", "--no-resolve-image", "--stop-signal=KILL", ...mount];
  const constraints = ["--constraint", onSecond, "--constraint=node.role==worker"];
  await services.docker(
    "service",
    "create",
    "-d",
    ...flags,
    ...constraints,
    await add("db:1"),
    "sleep",
    "1d",
  );
  await services.placedOn("db", [second]);
  await services.update("db", "--constraint-rm", onSecond);
  await new ManagedVolumes(swarm).until("db", ({ Standby }) => Standby?.Node === third);
  const image = await add("db:2");
  await services.update("db", "--image", image);
  for (const machine of [first, third])
    await until(`the image on ${machine}`, () => swarm.docker(machine, "image", "inspect", image));
  await services.remove("db");
});

test.runIf(isLong)(
  "the services return without a command, and an unchanged deployment changes nothing",
  async () => {
    await Promise.all(
      [second, third].map((machine) => swarm.docker(machine, "swarm", "leave", "-f")),
    );
    await swarm.docker(first, "node", "rm", "--force", second, third);
    const project = new TestProject(files);
    await startServices(project);
    expect(JSON.stringify(await shoal(first, "info"))).not.toContain("no registry has");

    const token = await swarm.docker(first, "swarm", "join-token", "-q", "manager");
    const address = `${(await swarm.addresses()).get(first)}:2377`;
    for (const machine of [second, third])
      await swarm.docker(machine, "swarm", "join", "--token", token, address);
    await swarm.allReady(first);
    await until("the copies", async () => (await countUncopied(first)) === 0 || null);
    expect(await shoal(first, "simulate", "--without", first)).toMatchObject({ code: 0 });

    // A copy that a user removes is made again.
    const id = await swarm.docker(first, "image", "inspect", "--format={{.Id}}", "base:1");
    const findCopy = async () => {
      for (const machine of [second, third])
        if ((await swarm.dockerRun(machine, ["image", "inspect", id])).code === 0) return machine;
      return null;
    };
    await swarm.docker((await findCopy()) ?? "", "image", "rm", "--force", id);
    await until("another copy", findCopy);
    await until("its record", async () => (await countUncopied(first)) === 0 || null);

    // A manager that has loaded the image knows it by another digest.
    const archive = join(swarm.storage, "saved-base.tar");
    await swarm.docker(first, "save", "--output", archive, "base:1");
    await swarm.docker(second, "load", "--input", archive);
    for (const machine of [second, first])
      expect(await deploy(project, machine)).not.toContain("has moved");

    expect(await shoal(first, "system", "prune", "--all-nodes", "--force")).toMatchObject({
      code: 0,
    });
    const firstId = (await swarm.api<InfoJson>(first, "/info")).Swarm?.NodeID;
    await swarm.machine("kill", first);
    const services = new Services(swarm, second);
    const listTasks = async () => {
      const find = (name: string) =>
        until(
          `a task of ${name} on another node`,
          async () =>
            (await swarm.running(second, name)).find(({ NodeID }) => NodeID !== firstId) ?? null,
          90_000,
        );
      return await Promise.all(names.map(find));
    };
    const tasks = await listTasks();
    const [web] = await services.settled("shop_web", 1);
    const container = web?.Status.ContainerStatus?.ContainerID ?? "";
    expect(await services.docker("exec", container, "cat", "/conf/site.conf")).toBe("mounted");

    expect(await deploy(project, third)).not.toContain("Building");
    expect((await listTasks()).map(({ ID }) => ID)).toEqual(tasks.map(({ ID }) => ID));
    project.write({ Dockerfile: "FROM base:1\nCMD exec sleep 2d\n" });
    expect(await deploy(project, second)).toContain("Building");
  },
  240_000,
);
