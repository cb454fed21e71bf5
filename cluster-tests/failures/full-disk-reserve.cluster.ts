/**
 * Verifies each stage through which the only manager passes while it spends the reserve of its Raft
 * log on a full ext4 file system. It runs only with SHOAL_LONG_TESTS=1.
 */
import { expect, onTestFinished, test } from "vitest";
import { isLong, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";
import { exhaust, mountSmallDisk, release } from "../lib/small-disk.ts";

test.runIf(isLong)(
  "the only manager spends its reserve, freezes and recovers",
  async () => {
    const node = await LoneNode.create("reserve");
    onTestFinished(() => node.destroy());
    await mountSmallDisk(node);
    await node.start();
    await node.init();
    await node.loadBusybox();
    const create = "service create -d --no-resolve-image --stop-signal KILL --name".split(" ");
    await node.docker(...create, "kept", "busybox", "sleep", "7d");
    await node.docker(...create, "removed", "busybox", "sleep", "1d");
    for (const service of ["kept", "removed"]) await node.converged(service, 1);
    const pids = await node.processes("sleep 7d");
    const warnings = async () => String((await node.get<{ Warnings: unknown }>("/info")).Warnings);
    const untilWarning = (text: string, step: () => Promise<unknown>) =>
      until(
        text,
        async () => {
          await step();
          return (await warnings()).includes(text) ? true : null;
        },
        60_000,
      );
    /** Writes 200 kB to the log. */
    const spend = () => {
      const value = String(Date.now()).repeat(8_000);
      const labels = ["--label-add", `a=${value}`, "--label-add", `b=${value}`];
      return node.dockerRun("node", "update", ...labels, node.name);
    };
    const refill = () => exhaust(node, "bytes");

    await untilWarning("and failed tasks are replaced", refill);
    await until("the node's condition to be stored", async () =>
      /disk-full/.test(JSON.stringify(await node.get("/nodes"))) ? true : null,
    );
    await untilWarning("failed tasks are no longer replaced", spend);
    await node.stop("KILL");
    await refill();
    await node.start();
    await node.docker("service", "rm", "removed");
    await until("the removed service's task to stop", async () =>
      (await node.processes("sleep 1d")).length === 0 ? true : null,
    );

    await untilWarning("state is frozen", spend);
    expect(await node.docker("service", "ls", "--format", "{{.Name}}")).toBe("kept");
    expect((await spend()).err).toMatch(/Raft log cannot be written \(.*no space left on device/);
    await node.stop();
    expect(node.exitCode).toBe(0);
    await node.start();
    await node.docker("system", "prune", "-f", "--filter", "label=none");

    await release(node);
    await until("writes to be accepted", () => node.docker(...create, "new", "busybox", "true"));
    expect(await warnings()).not.toContain("Raft log");
    expect(await node.processes("sleep 7d")).toEqual(pids);
  },
  180_000,
);
