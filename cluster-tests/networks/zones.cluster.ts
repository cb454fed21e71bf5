/**
 * Verifies on three nodes that virtual IPs, published ports and routes prefer the nearest task, that
 * labels apply without a restart, and that a delayed node gets a longer timeout.
 */
import { describe, expect, test } from "vitest";
import { isLong } from "../lib/command.ts";
import { HttpSites } from "../lib/http-site.ts";
import { testSwarm } from "../lib/test-swarm.ts";

describe.runIf(isLong)("a swarm with zones", { timeout: 240_000 }, () => {
  const swarm = testSwarm("zones", 1, 2);
  const sites = new HttpSites(swarm);
  const { services } = sites;
  const [manager = "", second = "", third = ""] = swarm.machines;
  const poll = { timeout: 30_000, interval: 200 };

  const setZone = (node: string, zone: string) =>
    services.docker("node", "update", "--label-add", `shoal.zone=${zone}`, node);

  test("clients prefer their node, then their zone, then all tasks", async () => {
    await services.docker("network", "create", "-d", "overlay", "front");
    const flags = ["--network", "front", "--mode", "global"];
    await sites.create("web", ...flags, "-p", "8080:8000", "--constraint", "node.role==worker");
    await services.create("client", flags);
    await services.settled("client", 3);
    const tasks = await services.settled("web", 2);
    const addresses = await swarm.addresses();
    const findContainer = (node: string, name: string) =>
      swarm.docker(node, "ps", "-q", "--filter", `name=${name}`);
    const nodeByTask = new Map<string, string>();
    for (const node of [second, third]) nodeByTask.set(await findContainer(node, "web"), node);

    /** Returns the nodes that answer four requests to the virtual IP, the port and the route. */
    const listAnswering = async (node: string) => {
      const address = addresses.get(node) ?? "";
      const client = await findContainer(node, "client");
      const get = "printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 2 web 8000";
      const requests = [
        () => swarm.docker(node, "exec", client, "sh", "-c", get),
        async () =>
          (await fetch(`http://${address}:8080`, { headers: { connection: "close" } })).text(),
        async () => JSON.stringify(await sites.get(address, "web.test")),
      ];
      const results: string[] = [];
      for (const request of requests) {
        const nodes = new Set<string | undefined>();
        for (let count = 0; count < 4; count++) {
          nodes.add(nodeByTask.get(/"task":"(\w+)"/.exec(await request())?.[1] ?? ""));
        }
        results.push([...nodes].sort().join(" "));
      }
      return results;
    };
    const expectAnswers = (node: string, ...answering: string[]) =>
      expect
        .poll(() => listAnswering(node), poll)
        .toEqual(Array(3).fill(answering.sort().join(" ")));

    await expectAnswers(second, second, third);
    await services.update("web", "--label-add", "shoal.balance=nearest");
    await expectAnswers(second, second);
    await expectAnswers(manager, second, third);
    await setZone(manager, "east");
    await setZone(second, "west");
    await setZone(third, "east");
    await expectAnswers(manager, third);
    await setZone(manager, "west");
    await expectAnswers(manager, second);
    await expect(setZone(manager, "far away")).rejects.toThrow("invalid label shoal.zone=far away");
    expect((await services.rows("web")).map(({ ID }) => ID)).toEqual(tasks.map(({ ID }) => ID));
    await services.docker("node", "update", "--availability", "drain", second);
    await expectAnswers(manager, third);
  });

  test("a delayed node shows its round trip and its extra timeout", async () => {
    const inspect = (node: string) => sites.shoal("node", "inspect", "--pretty", node);
    await swarm.machine("fault", third, "delay", "40ms");
    await expect
      .poll(() => inspect(third), { timeout: 90_000, interval: 2_000 })
      .toMatch(/Round Trip:\s+\d+ms \(varies by \d+ms\)\n Extra Timeout:\s+\d+s/);
    expect(await sites.shoal("node", "inspect", third)).toContain('"ExtraTimeout"');
    expect(await inspect(second)).not.toContain("Extra Timeout");
  });
});
