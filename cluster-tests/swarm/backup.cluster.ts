/**
 * Verifies that a swarm that has lost its only manager can be restored from a backup on another
 * node. Uses three real daemons and the commands in docs/reference/swarm-backups.md.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { isLong, must, programs, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

const nodes: LoneNode[] = [];
afterAll(async () => {
  for (const node of nodes.toReversed()) await node.destroy();
});

async function started(name: string): Promise<LoneNode> {
  const node = await LoneNode.create(name, nodes.length + 1, nodes[0]);
  nodes.push(node);
  await node.start();
  return node;
}

const shoal = (node: LoneNode, ...args: string[]) =>
  must(join(programs, "shoal"), ["-H", `unix://${node.socket}`, "swarm", ...args]);

test("restores services, secrets, networks, labels and the unlock key, and the old worker rejoins", async () => {
  const [lost, worker, spare] = [
    await started("lost"),
    await started("w1"),
    await started("spare"),
  ];
  await lost.init();
  const token = await lost.docker("swarm", "join-token", "-q", "worker");
  const joinAt = ({ address }: LoneNode) =>
    worker.docker("swarm", "join", "--token", token, `${address}:2377`);
  await joinAt(lost);
  await worker.loadBusybox();
  await lost.docker("node", "update", "--label-add", "rack=a", "w1");
  await lost.docker("network", "create", "-d", "overlay", "--subnet", "10.44.0.0/24", "back");
  await lost.docker("secret", "create", "word", "/proc/sys/kernel/ostype");
  await lost.docker(
    ...["service", "create", "-d", "--no-resolve-image", "--name", "web", "--secret", "word"],
    ...["--network", "back", "--constraint", "node.labels.rack==a", "busybox", "sleep", "1d"],
  );
  await lost.converged("web", 1);
  await lost.loadBusybox();
  const mounts = { plain: "source=plain", db: "source=db,volume-label=shoal.volume=follow" };
  for (const [name, mount] of Object.entries(mounts)) {
    await lost.docker(
      ...["service", "create", "-d", "--no-resolve-image", "--name", name, "--stop-signal", "KILL"],
      ...["--constraint", "node.role==manager", "--mount", `${mount},target=/data`],
      ...["busybox", "sleep", "1d"],
    );
    await lost.converged(name, 1);
  }
  await lost.docker("swarm", "update", "--autolock");
  const unlockKey = await shoal(lost, "unlock-key", "-q");
  const file = join(spare.folder, "swarm.shoal");
  await shoal(lost, "backup", file);
  await lost.stop("KILL");
  expect(await shoal(lost, "backup", "unlock-key", file)).toBe(unlockKey);

  await spare.loadBusybox();
  const output = await shoal(spare, "restore", "--advertise-addr", spare.address, file);
  expect(output).toMatch(/^db +lost +.*shoal volume ls/m);
  expect(output).toMatch(/^plain +lost +.*"shoal service update --force plain"/m);
  const counts = await spare.docker("service", "ls", "--format", "{{.Name}} {{.Replicas}}");
  expect(counts.split("\n")).toEqual(expect.arrayContaining(["db 0/1", "plain 0/1"]));
  expect(await shoal(spare, "unlock-key", "-q")).toBe(unlockKey);
  await until("the worker to take the new address", () => joinAt(spare));
  await spare.nodesReady(2);
  await spare.docker("service", "scale", "-d", "web=2");
  await spare.converged("web", 2);
  const newest = await worker.docker("ps", "-q", "--latest");
  const seen = await worker.docker(
    "exec",
    newest,
    "sh",
    "-c",
    "cat /run/secrets/word; hostname -i",
  );
  expect(seen).toMatch(/^Linux\n10\.44\.0\./);

  expect(await spare.docker("service", "ps", "--no-trunc", "plain")).toContain(
    "restored without volume plain",
  );
  expect(await spare.docker("volume", "ls", "-q")).not.toContain("plain");
  await spare.docker("service", "update", "-d", "--force", "plain");
  await spare.converged("plain", 1);
});

test.runIf(isLong)("a new swarm finds the data of a swarm whose unlock key is lost", async () => {
  const [manager, worker] = [await started("locked"), await started("w2")];
  const deploy = async (...constraint: string[]) => {
    await manager.init();
    const token = await manager.docker("swarm", "join-token", "-q", "worker");
    await worker.docker("swarm", "join", "--token", token, `${manager.address}:2377`);
    await manager.nodesReady(2);
    await manager.docker(
      ...["service", "create", "-d", "--no-resolve-image", "--name", "db", ...constraint],
      ...["--mount", "source=data,target=/data,volume-label=shoal.volume=follow"],
      ...["--stop-signal", "KILL", "busybox", "sleep", "1d"],
    );
    await manager.converged("db", 1);
    return await worker.docker("ps", "-q", "--latest");
  };
  for (const node of [manager, worker]) await node.loadBusybox();
  await worker.docker("exec", await deploy("--constraint=node.role==worker"), "touch", "/data/row");
  await manager.docker("swarm", "update", "--autolock");
  await until("the key to be locked", async () => {
    const key = await readFile(join(manager.dataRoot, "swarm/certificates/swarm-node.pem"), "utf8");
    return key.includes("PRIVATE KEY") ? null : true;
  });
  await manager.stop("KILL");
  await manager.start();

  for (const node of [manager, worker]) await shoal(node, "leave", "--force");
  expect(await worker.docker("exec", await deploy(), "ls", "/data")).toBe("row");
});
