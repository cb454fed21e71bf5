/**
 * The swarm of the quick tier. Three managers deploy a site and a service with data, serve HTTPS
 * through an update, lose their leader and move a volume. Each test builds on the one before it.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { createRandom } from "../../sim/random.ts";
import { testSeed, until } from "../lib/command.ts";
import { HttpSites } from "../lib/http-site.ts";
import { ManagedVolumes, managedMount } from "../lib/managed-volumes.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("daily", 3, 0);
const sites = new HttpSites(swarm);
const volumes = new ManagedVolumes(swarm);
const random = createRandom(testSeed);
/** Time is not the subject of these tests, so each wait allows for a busy host. */
const waitMsMax = 90_000;

const findLeader = (manager: string) => until("a leader", () => swarm.leader(manager), waitMsMax);
const listOthers = (machine: string) => swarm.machines.filter((other) => other !== machine);

test("a service with a route is served by HTTPS on every node", () =>
  swarm.explained(async () => {
    const update = ["--update-monitor", "100ms", "--update-parallelism", "1"];
    await sites.create("web", "--replicas", "3", "--env", "VERSION=1", ...update);
    await sites.services.settled("web", 3, waitMsMax);
    expect(sites.addresses).toHaveLength(3);
    for (const address of sites.addresses) {
      expect(await sites.get(address, "web.test")).toMatchObject({ status: 200, version: "1" });
    }
  }));

test("an update fails no request", () =>
  swarm.explained(async () => {
    const { count, failures } = await sites.underLoad("web.test", async () => {
      await sites.services.update("web", "--env-add", "VERSION=2");
      await sites.services.updated("web", "completed", waitMsMax);
    });
    expect(failures).toEqual([]);
    expect(count).toBeGreaterThan(0);
    for (const address of sites.addresses) {
      expect(await sites.get(address, "web.test")).toMatchObject({ status: 200, version: "2" });
    }
  }));

test("the others replace a leader that loses power and its task, and it joins them again", () =>
  swarm.explained(async () => {
    const leader = await findLeader(sites.services.manager);
    const survivor = random.pick(listOthers(leader));
    const addresses = await swarm.addresses();
    await swarm.machine("kill", leader);
    const hasSuccessor = async () => (await findLeader(survivor)) !== leader || null;
    await until("another leader", hasSuccessor, waitMsMax);
    await swarm.converged(survivor, "web", 3, { notOn: [leader], timeoutMs: waitMsMax });
    sites.addresses = listOthers(leader).map((machine) => addresses.get(machine) ?? "");
    await sites.served("web.test");

    await swarm.machine("start", leader);
    await swarm.allReady(leader);
    sites.addresses = [...addresses.values()];
    await sites.served("web.test");
    expect(await findLeader(leader)).toBe(await findLeader(survivor));
  }));

test("a volume moves to another node with its data and its task", () =>
  swarm.explained(async () => {
    const services = new Services(swarm);
    const script = "echo start >> /data/starts; exec sleep 1d";
    await services.create("db", managedMount("data", "shoal.volume=follow"), "sh", "-c", script);
    await services.settled("db", 1, waitMsMax);
    const readStarts = (machine: string, count: number) =>
      until(`${count} starts on ${machine}`, async () => {
        const text = await readFile(join(volumes.dataDirectory(machine, "data"), "starts"), "utf8");
        return text.split("\n").length > count ? text : null;
      });
    const [source = ""] = await services.runsOn("db");
    await readStarts(source, 1);

    const target = random.pick(listOthers(source));
    await volumes.shoal("volume", "move", "data", target);
    await services.placedOn("db", [target], waitMsMax);
    expect(await readStarts(target, 2)).toBe("start\nstart\n");
    expect(await volumes.get("data")).toMatchObject({ Node: target, Transfer: null });
  }));
