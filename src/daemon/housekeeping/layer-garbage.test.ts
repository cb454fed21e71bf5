import { mkdir, mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { Container } from "../../model/container.ts";
import { taskContainerId } from "../../model/task-container-id.ts";
import { layerGarbage } from "./layer-garbage.ts";

test("only the large layer of a task that is still finished is emptied", async () => {
  const dataRoot = await mkdtemp(join(tmpdir(), "shoal-layer-garbage-"));
  onTestFinished(() => rm(dataRoot, { recursive: true }));
  const create = (name: string, state: Container["state"], id = taskContainerId(name)) => ({
    id,
    name,
    state,
    labels: { "com.docker.swarm.task.id": name },
  });
  const [small, restarted] = [create("small", "exited"), create("restarted", "exited")];
  const containers = [
    small,
    restarted,
    create("finished", "exited"),
    create("running", "running"),
    create("standalone", "exited", "own"),
  ];
  const upper = (id: string) => join(dataRoot, "containers", id, "rootfs/upper");
  for (const { id } of containers) await mkdir(join(upper(id), "data"), { recursive: true });
  const measure = async ({ paths }: { readonly paths: readonly string[] }) => ({
    bytes: paths.map((path) => (path.includes(small.id) ? 1e6 : 1e9)),
    inodes: paths.map(() => 1),
    isComplete: true,
  });
  const source = layerGarbage(dataRoot, async () => containers, measure);

  for await (const { name } of source("expired", () => {})) expect.unreachable(name);
  for await (const { remove } of source("all", () => {})) {
    restarted.state = "running";
    await remove();
  }
  for (const { id, name } of containers) {
    expect(await readdir(upper(id)), name).toEqual(name === "finished" ? [] : ["data"]);
  }
});
