/**
 * Measures the time from one changed line of a project to its new version on three nodes, with
 * `shoal stack deploy` and with dockerd's `build`, `push` and `stack deploy`. The engines take turns.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { loadavg } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { checkout, must, until } from "../../cluster-tests/lib/command.ts";
import { dockerArchive } from "../../cluster-tests/lib/images.ts";
import { runMain } from "../../cluster-tests/lib/run-main.ts";
import { busyboxTar } from "../../cluster-tests/lib/swarm.ts";
import { configurePlugins, defaultPlugins } from "../../conformance/clients/installed.ts";
import {
  compared,
  dockerdCommand,
  engines,
  heading,
  median,
  nodeScript,
  socketOf,
  sweep,
} from "../peer.ts";
import { callApi, image } from "./cluster.ts";
import { listPeerDirectories, removePeerDirectories } from "./host.ts";
import { SwarmCluster } from "./swarm.ts";

/** The packaged client, which users have, starts faster than that of a checkout. */
const client = join(checkout, "dist/package/bin/shoal");
const size = 3;
const registryAddress = "10.66.0.253";
const registry = `${registryAddress}:5000`;
const sourceFiles = 200;
const dockerfile = `FROM ${image}
RUN head -c 20000000 /dev/urandom > /dependencies
COPY . /app
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-h", "/app"]`;

const say = (line: string): void => void process.stdout.write(`${line}\n`);

async function writeProject(directory: string): Promise<void> {
  await mkdir(directory);
  for (let index = 0; index < sourceFiles; index += 1) {
    await writeFile(join(directory, `${index}.txt`), `line of file ${index}\n`.repeat(200));
  }
  const web = { image: `${registry}/shop`, build: ".", deploy: { replicas: size } };
  await writeFile(join(directory, "Dockerfile"), dockerfile);
  await writeFile(join(directory, "compose.yaml"), JSON.stringify({ services: { web } }));
}

/** Neither client waits for the tasks, so that both are observed in the same way. */
async function deploy({ folder, first, engine }: SwarmCluster): Promise<void> {
  const script =
    engine.name === "shoal"
      ? `${client} stack deploy --detach`
      : `docker build -t ${registry}/shop . && docker push ${registry}/shop && docker stack deploy --detach -c compose.yaml shop`;
  const env = {
    DOCKER_HOST: `unix://${socketOf(folder, first)}`,
    DOCKER_CONFIG: join(folder, "client"),
  };
  await must("env", ["-C", join(folder, "shop"), "sh", "-c", script], { env, timeoutMs: 120_000 });
}

async function listTasks({ folder, nodes }: SwarmCluster): Promise<readonly string[]> {
  const filters = encodeURIComponent('{"label":["com.docker.swarm.service.name=shop_web"]}');
  const lists = await Promise.all(
    nodes.map((node) =>
      callApi<{ Id: string }[]>(socketOf(folder, node), `/containers/json?filters=${filters}`),
    ),
  );
  return lists.flat().map(({ Id }) => Id);
}

/** Returns the seconds until all tasks are new, and those of a deployment that changes nothing. */
async function measure(cluster: SwarmCluster): Promise<readonly number[]> {
  const old = await listTasks(cluster);
  const changedAt = performance.now();
  await deploy(cluster);
  const findNew = async () =>
    (await listTasks(cluster)).filter((id) => !old.includes(id)).length === size || null;
  await until(`the new tasks of ${cluster.engine.name}`, findNew, 120_000);
  const changedMs = performance.now() - changedAt;
  await until(`the end of the update of ${cluster.engine.name}`, () => isSettled(cluster), 120_000);
  const repeatedAt = performance.now();
  await deploy(cluster);
  const repeatedMs = performance.now() - repeatedAt;
  await until(`the end of the update of ${cluster.engine.name}`, () => isSettled(cluster), 120_000);
  return [changedMs / 1000, repeatedMs / 1000];
}

async function isSettled({ folder, first, engine }: SwarmCluster): Promise<true | null> {
  const socket = socketOf(folder, first);
  if (engine.name === "shoal") {
    await must(client, [
      "-H",
      `unix://${socket}`,
      "stack",
      "deploy",
      "-f",
      join(folder, "shop/compose.yaml"),
    ]);
    return true;
  }
  const service = await callApi<{ UpdateStatus?: { State: string } }>(socket, "/services/shop_web");
  return service.UpdateStatus?.State === "updating" ? null : true;
}

/** Serves a registry on the nodes' switch while `work` runs. */
async function withRegistry(folder: string, work: () => Promise<void>): Promise<void> {
  const path = join(folder, "registry.yml");
  const storage = { filesystem: { rootdirectory: join(folder, "registry") } };
  await writeFile(path, JSON.stringify({ version: 0.1, storage, http: { addr: registry } }));
  await must("ip", ["-n", "shbench-sw", "addr", "add", `${registryAddress}/24`, "dev", "br0"]);
  const args = ["--net=/run/netns/shbench-sw", "docker-registry", "serve", path];
  const server = spawn("nsenter", args, { stdio: "ignore" });
  const exited = once(server, "exit");
  try {
    await work();
  } finally {
    server.kill();
    await exited;
  }
}

async function compare(
  clusters: readonly SwarmCluster[],
  folder: string,
  rounds: number,
): Promise<void> {
  const archive = await dockerArchive(folder, await busyboxTar(folder), image);
  await writeProject(join(folder, "shop"));
  await configurePlugins(join(folder, "client"), defaultPlugins);
  for (const cluster of clusters) {
    await cluster.form(archive);
    await until("the nodes to be ready", async () => (await cluster.isReady()) || null);
  }
  const results = clusters.map((): (readonly number[])[] => []);
  // The first round fills the caches.
  for (let round = 0; round <= rounds; round += 1) {
    await writeFile(join(folder, "shop/index.html"), `version ${round}\n`);
    for (const [position, cluster] of clusters.entries()) {
      const seconds = await measure(cluster);
      if (round > 0) results[position]?.push(seconds);
      const times = seconds.map((value) => `${value.toFixed(2)} s`).join(", ");
      say(`round ${round} ${cluster.engine.name}: ${times}, load ${loadavg()[0]?.toFixed(1)}`);
    }
  }
  const rows = ["one changed line, until 3 new tasks run (s)", "nothing changed (s)"].map(
    (what, index) => {
      const [ours = 0, theirs = 0] = results.map((list) =>
        median(list.map((row) => row[index] ?? 0)),
      );
      return compared(what, ours, theirs);
    },
  );
  process.stdout.write(heading() + rows.join(""));
}

runMain("bench deploy", async () => {
  const { values } = parseArgs({ options: { rounds: { type: "string", default: "5" } } });
  const rounds = Number(values.rounds);
  if (!Number.isInteger(rounds) || rounds < 1)
    throw new Error(`invalid --rounds "${values.rounds}": expected 1 or more`);
  say(await must("dockerd", ["--version"]));
  const directoriesBefore = listPeerDirectories();
  const folder = await mkdtemp("/var/tmp/shoal-bench-");
  const dockerd = {
    name: "dockerd",
    command: `exec ${dockerdCommand} --insecure-registry ${registry}`,
  };
  const clusters = engines.map(
    (engine, position) =>
      new SwarmCluster(folder, engine.name === "shoal" ? engine : dockerd, position, size),
  );
  const namespaces = String(clusters.length * size);
  try {
    // This fails while another benchmark runs, whose namespaces must then be left alone.
    await nodeScript(folder, dockerd, "net-up", namespaces);
    try {
      await withRegistry(folder, () => compare(clusters, folder, rounds));
    } finally {
      await Promise.allSettled(
        clusters.flatMap((cluster) => cluster.nodes.map((node) => cluster.powerOff(node))),
      );
      await nodeScript(folder, dockerd, "net-down", namespaces);
    }
  } finally {
    await rm(folder, { recursive: true, force: true, maxRetries: 10 });
    await sweep();
    await removePeerDirectories(directoriesBefore);
  }
  return 0;
});
