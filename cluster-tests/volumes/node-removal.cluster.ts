/** Removes a running node that has a volume, and recovers the volume from its standby copy. */

import { expect, test } from "vitest";
import { programs, run } from "../lib/command.ts";
import { ManagedVolumes, managedMount } from "../lib/managed-volumes.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("vrm", 1, 2);
const services = new Services(swarm);
const volumes = new ManagedVolumes(swarm);
const [manager = "", first = "", second = ""] = swarm.machines;
const patience = { timeout: 30_000 };

test("a removed node stops its writer and closes its ports, and the standby node has the image", async () => {
  const onFirst = ["--constraint", `node.hostname==${first}`];
  const mount = managedMount("db", "shoal.volume=follow", "shoal.volume.standby=5s");
  await services.create("db", [
    ...onFirst,
    "--constraint",
    "node.role==worker",
    "-p",
    "5432:80",
    ...mount,
  ]);
  await services.create("web", [...onFirst, "-p", "mode=host,published=8080,target=80"]);
  await services.placedOn("db", [first]);
  await services.placedOn("web", [first]);
  await services.update("db", "--constraint-rm", `node.hostname==${first}`);
  await volumes.until("db", ({ Standby }) => Standby?.Node === second);
  const listImages = () => swarm.docker(second, "images", "-aq");
  await expect.poll(listImages, patience).not.toBe("");
  await swarm.docker(second, "system", "prune", "-af");
  await volumes.shoal("system", "prune", "--all-nodes", "--force");
  const image = await listImages();
  expect(image).not.toBe("");

  const listPorts = async () =>
    (await swarm.machine("ssh", first, "nft list ruleset")).match(/\b(5432|8080)\b/g) ?? [];
  expect(new Set(await listPorts()).size).toBe(2);
  const removal = await volumes.run("node", "rm", "--force", first);
  expect(removal).toMatchObject({ code: 0, err: expect.stringContaining("these volumes: db.") });
  const listTasks = () =>
    swarm.docker(first, "ps", "--format", '{{.Label "com.docker.swarm.service.name"}}');
  await expect.poll(listTasks, patience).toBe("web");
  await expect.poll(listPorts, patience).toEqual([]);

  await swarm.docker(second, "rmi", "--force", image);
  const { err } = await volumes.run("volume", "promote", "--dry-run", "db");
  expect(err).toMatch(/vrm-w1 was removed from the swarm.*\n.*vrm-w2 does not have the image/);
  await volumes.follow(await volumes.explained("db", /was removed/), /promote/);
  await services.placedOn("db", [second]);

  const token = await services.docker("swarm", "join-token", "-q", "worker");
  const join = ["swarm", "join", "--token", token, await swarm.machine("ip", manager)];
  expect((await swarm.dockerRun(first, join)).err).toContain("was removed from the swarm");
  const leave = await run(`${programs}/shoal`, [
    "-H",
    `unix://${swarm.socket(first)}`,
    "swarm",
    "leave",
  ]);
  expect(leave.err).toContain("stays on this node: db.");
});
