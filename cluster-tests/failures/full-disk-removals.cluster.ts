/**
 * Verifies that a daemon starts, lists, stops, removes and prunes on a disk that has no free byte
 * or no free inode. The disk is exhausted again before each command, so that no command can use
 * what an earlier one has freed.
 */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { isLong, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";
import { exhaust, mountSmallDisk, release } from "../lib/small-disk.ts";

let manager: LoneNode;
let worker: LoneNode;
let rootTar: string;

beforeAll(async () => {
  manager = await LoneNode.create("rm-m");
  worker = await LoneNode.create("rm-w", 2, manager);
  await mountSmallDisk(worker);
  await Promise.all([manager.start(), worker.start()]);
  await manager.init();
  const token = await manager.docker("swarm", "join-token", "-q", "worker");
  await worker.docker("swarm", "join", "--token", token, `${manager.address}:2377`);
  await manager.nodesReady(2);
  rootTar = await worker.loadBusybox();
});
afterAll(async () => {
  for (const node of [worker, manager]) await node?.destroy();
});

const words = (command: string): string[] => command.split(" ");

async function createObjects(): Promise<void> {
  const context = join(worker.folder, "context");
  await mkdir(context, { recursive: true });
  await writeFile(join(context, "Dockerfile"), "FROM busybox\nCOPY Dockerfile /\n");
  const service = "service create -d --no-resolve-image --constraint node.role==worker";
  await manager.docker(...words(`${service} --restart-condition none --name web busybox sleep 7d`));
  const commands = [
    `import -m old ${rootTar} old:1`,
    `import -m older ${rootTar} older:1`,
    `build -q -t built ${context}`,
    "tag busybox alias:1",
    "run -d --name stopped --restart unless-stopped busybox sleep 1d",
    "run -d --name killed busybox sleep 1d",
    "run -d --name forced -v /data busybox sleep 1d",
    "create --name created busybox true",
    "volume create one",
    "volume create two",
    "network create one",
    "network create two",
  ];
  for (const command of commands) await worker.docker(...words(command));
  await manager.converged("web", 1);
}

async function listings(): Promise<readonly string[]> {
  const commands = [
    "ps -a --filter status=exited --format {{.Names}}",
    "images --format {{.Repository}}",
    "volume ls -q",
    "network ls -q --filter type=custom --filter driver=bridge --filter name=one --filter name=two",
  ];
  return await Promise.all(commands.map((command) => worker.docker(...words(command))));
}

for (const shortage of ["bytes", "inodes"] as const) {
  test.runIf(shortage === "bytes" || isLong)(
    `a worker without free ${shortage} starts, reports its tasks, and removes everything`,
    async () => {
      await createObjects();
      const pids = await worker.processes("sleep 7d");
      const run = async (command: string): Promise<string> => {
        await exhaust(worker, shortage);
        return await worker.docker(...words(command));
      };
      const restart = async (signal: "TERM" | "KILL"): Promise<void> => {
        await worker.stop(signal);
        await exhaust(worker, shortage);
        await worker.start();
      };
      await restart("TERM");
      expect(await worker.processes("sleep 7d")).toEqual(pids);

      await run("stop -t 0 stopped");
      await run("rmi alias:1");
      await run("rmi old:1");
      await run("volume rm one");
      await run("network rm one");
      const before = await listings();
      expect(before[0]).toBe("stopped");
      await restart("KILL");
      expect(await listings()).toEqual(before);

      await run("kill killed");
      await run("rm -fv forced");
      await run("rm created");
      await run("system df -v");
      for (const kind of ["container", "builder", "network"]) await run(`${kind} prune -f`);
      await run("image prune -af");
      await run("volume prune -af");
      await run("system prune -af --volumes");
      expect((await listings()).slice(0, 2)).toEqual(["", "busybox"]);
      expect((await listings())[3]).toBe("");

      await exhaust(worker, shortage);
      await worker.inside("kill", "-KILL", ...pids);
      await until("the task's failure to be reported", async () =>
        (await manager.tasks("web")).some(({ Status }) => Status.State === "failed") ? true : null,
      );
      await manager.docker("service", "rm", "web");
      await until("the task's container to be removed", async () =>
        (await worker.containerNames()).length === 0 ? true : null,
      );
      expect(worker.output).not.toContain("request failed unexpectedly");

      await release(worker);
      await until("the database to catch up", async () =>
        worker.output.includes("the worker's database is up to date again") ? true : null,
      );
      await worker.stop("KILL");
      await worker.start();
      expect(await worker.docker("ps", "-aq")).toBe("");
    },
  );
}

test.runIf(isLong)(
  "a node that is promoted without space for a log starts, and joins later",
  async () => {
    // Leave enough space for the manager's certificate, but not for a segment of its log.
    const room = join(worker.dataRoot, "room");
    await worker.inside("fallocate", "-l", "2M", room);
    await exhaust(worker, "bytes");
    await worker.inside("rm", room);
    await manager.docker("node", "promote", worker.name);
    await until("the log to be refused", async () =>
      /creating the raft log .*ENOSPC/.test(worker.output) ? true : null,
    );
    await worker.stop();
    await worker.start();
    await worker.docker("system", "prune", "-f");
    await release(worker);
    await until("the new manager to answer", () => worker.nodes());
  },
);
