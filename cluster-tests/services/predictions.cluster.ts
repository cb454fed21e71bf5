/**
 * Verifies on three nodes that dry runs predict evictions, managed volumes and canaries. It runs only
 * with SHOAL_LONG_TESTS=1.
 */
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { isLong, programs, run } from "../lib/command.ts";
import { testSwarm } from "../lib/test-swarm.ts";

describe.runIf(isLong)("a dry run", () => {
  const swarm = testSwarm("predict", 1, 2);
  const manager = () => swarm.managers[0] ?? "";
  const shoal = (line: string) =>
    run(join(programs, "shoal"), line.split(" "), { env: swarm.dockerEnvironment(manager()) });
  const create = (name: string, flags: string) =>
    shoal(
      `service create -d --no-resolve-image --stop-grace-period 0s --name ${name} ${flags} busybox sleep 1d`,
    );

  async function waitForNodes(service: string, count: number): Promise<string[]> {
    const tasks = await swarm.converged(manager(), service, count);
    const nodes = await swarm.nodes(manager());
    return tasks.map(
      ({ NodeID }) => nodes.find(({ ID }) => ID === NodeID)?.Description.Hostname ?? "",
    );
  }

  test("predicts that a task of a higher priority evicts another one", async () => {
    const [node] = await swarm.nodes(manager());
    const cpus = await swarm.docker(
      manager(),
      "node",
      "inspect",
      "-f",
      "{{.Description.Resources.NanoCPUs}}",
      node?.ID ?? "",
    );
    const name = node?.Description.Hostname;
    const mostOfNode = `--constraint node.hostname==${name} --reserve-cpu ${(0.6 * Number(cpus)) / 1e9}`;
    await create("low", mostOfNode);
    await waitForNodes("low", 1);
    expect(await create("high", `${mostOfNode} --dry-run`)).toMatchObject({ code: 1 });
    const flags = `${mostOfNode} --label shoal.priority=10`;
    expect(await create("high", `${flags} --dry-run`)).toMatchObject({
      code: 0,
      out: expect.stringMatching(new RegExp(`^1 +${name}\\b`, "m")),
      err: expect.stringContaining(`task low.1 would be evicted from ${name}`),
    });
    await create("high", flags);
    expect(await waitForNodes("high", 1)).toEqual([name]);
    expect(await swarm.running(manager(), "low")).toEqual([]);
  });

  test("predicts that the replicas of one managed volume share a node", async () => {
    const flags = "--replicas 3 --mount src=rows,dst=/data,volume-label=shoal.volume=pinned";
    const { code, out } = await create("db", `${flags} --dry-run`);
    expect(code).toBe(0);
    const [, name] = /^3 +(\S+)/m.exec(out) ?? [];
    await create("db", flags);
    expect(await waitForNodes("db", 3)).toEqual([name, name, name]);
  });

  test("predicts the node of a canary, and that a rollback has none", async () => {
    await create("web", "--replicas 2 --label shoal.canary=1");
    await waitForNodes("web", 2);
    const plan = await shoal("service update --dry-run --env-add A=1 web");
    expect(plan).toMatchObject({ code: 0, out: expect.stringContaining("2 to replace") });
    const [, name] = /canary tasks first, on (\S+),/.exec(plan.out) ?? [];
    await shoal("service update -d --env-add A=1 web");
    const canaryNode = () =>
      swarm.docker(manager(), "service", "ps", "web", "-f", "name=web.3", "--format", "{{.Node}}");
    await expect.poll(canaryNode, { timeout: 30_000 }).toBe(name);
    const rollback = await shoal("service update --dry-run --rollback web");
    expect(rollback.out).toContain("0 to replace, 1 to remove");
  });
});
