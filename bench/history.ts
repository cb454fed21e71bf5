/**
 * Measures the CPU time of the metrics history on three managers and a worker with 50 tasks, and the
 * time in which a stack's page draws 30 days out of the history of 200 busy services.
 */
import { readdirSync, readFileSync } from "node:fs";
import { loadavg } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { Browser } from "../cluster-tests/lib/browser.ts";
import { pidsOf } from "../cluster-tests/lib/kill.ts";
import { ManagedVolumes } from "../cluster-tests/lib/managed-volumes.ts";
import { runMain } from "../cluster-tests/lib/run-main.ts";
import { Swarm } from "../cluster-tests/lib/swarm.ts";
import { floorTo } from "../src/features/history/model/point.ts";
import { HistoryStore } from "../src/features/history/store/history-store.ts";
import { fillStore, listServices } from "../src/features/history/testing/busy-month.ts";
import { diskSpace } from "../src/io/host/load.ts";
import { silentLog } from "../src/lib/log.ts";

const rounds = 5;
const windowMs = 10_000;

const print = (line: string) => process.stdout.write(`${line}\n`);
const median = (values: readonly number[]) =>
  values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;

function readCpuMs(pids: readonly number[]): number {
  return pids
    .flatMap((pid) =>
      readdirSync(`/proc/${pid}/task`).map((thread) => `/proc/${pid}/task/${thread}/schedstat`),
    )
    .reduce((sum, path) => sum + Number.parseInt(readFileSync(path, "utf8"), 10) / 1e6, 0);
}

/** The history works only in the first seconds of a minute, so its cost is what they need beyond the others. */
async function measureCpu(swarm: Swarm, machine: string): Promise<void> {
  const pids = [
    ...(await pidsOf(swarm.storage, machine, "shoald")),
    ...(await pidsOf(swarm.storage, machine, "core")),
  ];
  await delay(60_000 - ((Date.now() + 1_000) % 60_000));
  const windows: number[] = [];
  while (windows.length < 6 * rounds) {
    const before = readCpuMs(pids);
    await delay(windowMs);
    windows.push(readCpuMs(pids) - before);
  }
  const addedMs =
    median(windows.filter((_, index) => index % 6 === 0)) -
    median(windows.filter((_, index) => index % 6 > 0));
  print(
    `${machine}: the history adds ${(addedMs / 60_000).toFixed(5)} cores; load average ${loadavg()[0]?.toFixed(1)}`,
  );
}

async function measurePage(swarm: Swarm, manager: string): Promise<void> {
  const clusterId = await swarm.docker(manager, "info", "--format", "{{.Swarm.Cluster.ID}}");
  await swarm.machine("stop", manager);
  const directory = join(swarm.storage, "machines", manager, "data/history/blocks");
  const store = new HistoryStore({
    directory,
    readSpace: () => diskSpace(directory),
    log: silentLog,
  });
  await store.open(clusterId);
  await fillStore(store, listServices(200), 30, floorTo(Date.now() / 1000, 3 * 3_600));
  await swarm.machine("start", manager);
  await swarm.allReady(manager);
  const browser = await Browser.open();
  try {
    await browser.goto(
      /http:\S+/.exec(await new ManagedVolumes(swarm).shoal("dashboard"))?.[0] ?? "",
    );
    await browser.untilShown("stack1");
    const times: number[] = [];
    while (times.length < rounds) {
      await browser.evaluate('location.hash = "#/nodes"');
      await browser.untilShown(swarm.workers[0] ?? "");
      await delay(2_000);
      times.push(
        await browser.evaluate<number>(`new Promise((resolve) => {
        const start = performance.now();
        location.hash = "#/stacks/stack1?since=30d";
        const check = () => document.querySelectorAll(".chart canvas").length >= 5
          ? setTimeout(() => resolve(Math.round(performance.now() - start)))
          : requestAnimationFrame(check);
        check();
      })`),
      );
    }
    print(`30 days of a stack are drawn in ${median(times)} ms (${times.join(", ")})`);
  } finally {
    await browser.close();
  }
}

runMain("bench history", async () => {
  const swarm = new Swarm("hbench", 3, 1);
  await swarm.make("--engine-opt", "dashboard=0.0.0.0:8080");
  try {
    const [manager = ""] = swarm.managers;
    await swarm.loadBusybox();
    for (const { name, stack } of listServices(10)) {
      const flags = `--name ${name} -l com.docker.stack.namespace=${stack} --replicas 5 --constraint node.role==worker`;
      await swarm.docker(
        manager,
        ...`service create -d --no-resolve-image ${flags} busybox sleep 1d`.split(" "),
      );
      await swarm.converged(manager, name, 5);
    }
    await Promise.all(swarm.machines.map((machine) => measureCpu(swarm, machine)));
    await measurePage(swarm, manager);
    return 0;
  } finally {
    await swarm.destroy();
  }
});
