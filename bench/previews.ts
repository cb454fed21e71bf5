/**
 * Measures what sleeping previews add to a manager and two workers. Each has a route, a network, two
 * services and a managed volume, and expires.
 */
import { readdirSync, readFileSync, readlinkSync, writeFileSync } from "node:fs";
import { loadavg } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { until } from "../cluster-tests/lib/command.ts";
import { pidsOf } from "../cluster-tests/lib/kill.ts";
import { ManagedVolumes } from "../cluster-tests/lib/managed-volumes.ts";
import { runMain } from "../cluster-tests/lib/run-main.ts";
import { Swarm } from "../cluster-tests/lib/swarm.ts";

const count = 100;
const batchSize = 10;
/** The daemons return the memory of a busy phase after a while. */
const restMs = 90_000;
const windowMs = 60_000;

const project = `
x-service: &service
  image: busybox
  command: [httpd, -f, -p, "80"]
  restart: always
  stop_signal: SIGKILL
x-sleep: &sleep {shoal.scale: 0-1, shoal.sleep.after: 10s}
services:
  web:
    <<: *service
    deploy:
      labels: {<<: *sleep, shoal.http: "\${COMPOSE_PROJECT_NAME}.preview.test:80"}
  db:
    <<: *service
    volumes: [db:/data]
    deploy: {labels: *sleep}
volumes: {db: null}
`;

/** Sums the daemons, the cores and the proxies, which all use the network namespace of their node. */
function readUsage(namespaces: readonly string[]): { cpuSeconds: number; megabytes: number } {
  const usage = { cpuSeconds: 0, megabytes: 0 };
  for (const pid of readdirSync("/proc").filter((name) => /^\d+$/.test(name))) {
    const read = (file: string) => readFileSync(`/proc/${pid}/${file}`, "utf8");
    try {
      if (!namespaces.includes(readlinkSync(`/proc/${pid}/ns/net`))) continue;
      usage.megabytes +=
        (Number(/^Pss: +(\d+)/m.exec(read("smaps_rollup"))?.[1] ?? 0) * 1024) / 1e6;
      for (const thread of readdirSync(`/proc/${pid}/task`)) {
        usage.cpuSeconds += Number.parseInt(read(`task/${thread}/schedstat`), 10) / 1e9;
      }
    } catch (error) {
      // The process has ended, or belongs to the host.
      const { code = "" } = error as NodeJS.ErrnoException;
      if (!["ENOENT", "ESRCH", "EACCES"].includes(code)) throw error;
    }
  }
  return usage;
}

runMain("bench previews", async () => {
  const swarm = await Swarm.create("pbench", 1, 2);
  try {
    await swarm.loadBusybox();
    const cli = new ManagedVolumes(swarm);
    const path = join(swarm.storage, "compose.yaml");
    writeFileSync(path, project);
    const daemons = await Promise.all(
      swarm.machines.map((node) => pidsOf(swarm.storage, node, "shoald")),
    );
    const namespaces = daemons.flat().map((pid) => readlinkSync(`/proc/${pid}/ns/net`));
    let deployed = 0;
    const measure = async (added: number) => {
      for (const end = deployed + added; deployed < end;) {
        const names = Array.from(
          { length: Math.min(batchSize, end - deployed) },
          () => `pr-${++deployed}`,
        );
        await Promise.all(
          names.map((name) => cli.shoal("stack", "deploy", "--expires", "1d", "-f", path, name)),
        );
      }
      const isAsleep = async () =>
        (await cli.shoal("service", "ls", "--format", "{{.Replicas}}"))
          .split("\n")
          .every((text) => text.startsWith("0/0")) || null;
      await until("all previews to sleep", isAsleep, 180_000);
      await delay(restMs);
      const before = readUsage(namespaces);
      await delay(windowMs);
      const { cpuSeconds, megabytes } = readUsage(namespaces);
      const cores = (cpuSeconds - before.cpuSeconds) / (windowMs / 1_000);
      process.stdout.write(
        `${deployed} sleeping: ${megabytes.toFixed(0)} MB, ${cores.toFixed(4)} cores, load average ${loadavg()[0]?.toFixed(1)}\n`,
      );
      return { cores, megabytes };
    };
    // The first previews start the proxies, and load the code that all of them use.
    const [first, all] = [await measure(2), await measure(count)];
    process.stdout.write(
      `${count} more add ${(all.megabytes - first.megabytes).toFixed(0)} MB and ${(all.cores - first.cores).toFixed(4)} cores\n`,
    );
    return 0;
  } finally {
    await swarm.destroy();
  }
});
