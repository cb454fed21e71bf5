/** Verifies that pruning keeps the images that the swarm uses and could not pull again. */
import { join } from "node:path";
import { expect, test } from "vitest";
import { ociArchive } from "../lib/images.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("prune", 1, 1);
const services = new Services(swarm);
const [manager = "", worker = ""] = swarm.machines;
const rootTar = join(swarm.storage, "busybox.tar");
const patience = { timeout: 30_000, interval: 200 };
const nightly = ["--mode", "replicated-job", "--label", "shoal.schedule=30 2 1 1 *"];

function importImage(machine: string, name: string): Promise<string> {
  return swarm.docker(machine, "import", "--change", `ENV NAME=${name}`, rootTar, name);
}

function create(name: string, image: string, ...flags: string[]): Promise<string> {
  const head = ["service", "create", "-d", "--no-resolve-image", "--name", name];
  return services.docker(...head, ...flags, image, "true");
}

/** Prunes a node, and returns the IDs of the images that remain. */
async function prune(machine: string): Promise<ReadonlySet<string>> {
  await swarm.docker(machine, "system", "prune", "-af");
  const ids = await swarm.docker(machine, "images", "-aq", "--no-trunc");
  return new Set(ids.split("\n").filter((id) => id !== ""));
}

test("a manager keeps an image under every form of its reference", async () => {
  const job = await importImage(manager, "app:1");
  await create("nightly", "app:1", ...nightly);
  const long = await importImage(manager, "long");
  await create("long", "docker.io/library/long", "--replicas", "0");
  const byId = await importImage(manager, "by-id");
  await create("by-id", byId, "--replicas", "0");
  await swarm.docker(manager, "load", "-i", await ociArchive(swarm.storage, rootTar, "oci:1"));
  const inspect = (format: string) => services.docker("image", "inspect", "-f", format, "oci:1");
  const loaded = await inspect("{{.Id}}");
  await services.docker("service", "create", "-d", "--name", "oci", "--replicas", "0", "oci:1");
  const previous = await importImage(manager, "app:0");
  await create("updated", "app:0", "--replicas", "0");
  await services.update("updated", "--image", "app:1");
  await importImage(manager, "unused");

  expect(await prune(manager)).toEqual(new Set([job, long, byId, loaded, previous]));
  await services.remove("long", "by-id", "oci", "updated");
  expect(await prune(manager)).toEqual(new Set([job]));
});

test("removing an image keeps its untagged parent if a service uses it", async () => {
  const parent = await importImage(manager, "base");
  await create("pinned", `base@${parent}`, "--replicas", "0");
  const container = await services.docker("create", "base", "true");
  await services.docker("commit", container, "child:1");
  await importImage(manager, "base");
  await services.docker("rm", container);
  await services.docker("rmi", "child:1");
  expect(await services.docker("image", "inspect", "-f", "{{.Id}}", parent)).toBe(parent);

  await services.docker("commit", await services.docker("create", parent, "true"), "child:2");
  expect(await prune(manager)).toContain(parent);
});

test("a worker keeps the only copy and the second one, unless only an earlier revision needs that", async () => {
  const onWorker = ["--constraint", `node.hostname==${worker}`];
  await create("fetched", "app:1", "--mode", "replicated-job", ...onWorker);
  await services.until("fetched", "its run", ([task]) => task?.Status.State === "complete" || null);
  const own = await importImage(worker, "own:1");
  await create("own", "own:1", ...nightly, ...onWorker);
  const job = await services.docker("image", "inspect", "-f", "{{.Id}}", "app:1");
  const format = "--format={{.Spec.TaskTemplate.ContainerSpec.Image}}";
  const [, pinned] = (await services.docker("service", "inspect", format, "pinned")).split("@");
  await expect.poll(() => prune(worker), patience).toEqual(new Set([own, job, pinned]));
  await services.update("pinned", "--image", "app:1");
  await expect.poll(() => prune(worker), patience).toEqual(new Set([own, job]));

  await swarm.machine("kill", manager);
  const unknown = await importImage(worker, "unknown");
  expect(await prune(worker)).toEqual(new Set([own, job, unknown]));
});
