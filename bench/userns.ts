/** Compares the start of a task with and without a user namespace, for a small and a large task. */
import { loadavg } from "node:os";
import { until } from "../cluster-tests/lib/command.ts";
import { LoneNode } from "../cluster-tests/lib/lone-node.ts";
import { runMain } from "../cluster-tests/lib/run-main.ts";
import type { TaskRow } from "../cluster-tests/lib/services.ts";

const rounds = 31;
const layers = 20;

const median = (values: readonly number[]) =>
  values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;

/** Returns the time from the creation of a task until it is reported as running. */
async function timeStart(node: LoneNode, name: string, mode: string): Promise<number> {
  const flags = `-d --no-resolve-image --name web --network net --stop-signal KILL -l shoal.userns=${mode} --mount source=${name},target=/data`;
  await node.docker("service", "create", ...flags.split(" "), name, "sleep", "600");
  await node.converged("web", 1);
  const [task] = await node.get<readonly TaskRow[]>('/tasks?filters={"service":["web"]}');
  await node.docker("service", "rm", "web");
  await until(
    "the removal",
    async () => (await node.docker("ps", "-aqf", "name=web")) === "" || null,
  );
  return Date.parse(task?.Status.Timestamp ?? "") - Date.parse(task?.CreatedAt ?? "");
}

/** Makes an image and a volume named `large`, each with 40,000 files. */
async function createLarge(node: LoneNode): Promise<void> {
  await node.docker("tag", "busybox", "large");
  for (let layer = 0; layer < layers; layer++) {
    const script = `for d in /${layer} /data/${layer}; do mkdir $d; cd $d; touch $(seq 2000); done`;
    await node.docker("run", "--name", "step", "-v", "large:/data", "large", "sh", "-ec", script);
    await node.docker("commit", "step", "large");
    await node.docker("rm", "step");
  }
}

async function measure(node: LoneNode): Promise<void> {
  await node.start();
  await Promise.all([node.loadBusybox(), node.init()]);
  await createLarge(node);
  await node.docker("network", "create", "-d", "overlay", "--attachable", "net");
  // This container keeps the network on the node, whose setup would hide the difference.
  await node.docker("run", "-d", "--network", "net", "busybox", "sleep", "3600");
  for (const name of ["busybox", "large"]) {
    const times = { on: [] as number[], off: [] as number[] };
    for (let round = 0; round < rounds; round++) {
      for (const mode of ["on", "off"] as const)
        times[mode].push(await timeStart(node, name, mode));
    }
    const [on, off] = [median(times.on), median(times.off)];
    process.stdout.write(
      `${name}: ${on} ms with, ${off} ms without, ratio ${(on / off).toFixed(2)}; load average ${loadavg()[0]?.toFixed(1)}\n`,
    );
  }
}

runMain("bench userns", async () => {
  const node = await LoneNode.create("userns");
  await measure(node).finally(() => node.destroy());
  return 0;
});
