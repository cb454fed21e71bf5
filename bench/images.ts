/**
 * Images beside Debian's dockerd, in turns: pull, save, load and remove an image of eight layers, build what is cached, and send a
 * large context. Each engine is alone in its namespaces, with Debian's docker-registry over the same files.
 */
import { randomBytes } from "node:crypto";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { cpus, loadavg } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { must, until } from "../cluster-tests/lib/command.ts";
import type { LoneNode } from "../cluster-tests/lib/lone-node.ts";
import { startEngine } from "../conformance/clients/engines.ts";
import { compared, heading, median } from "./peer.ts";

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "3" },
    megabytes: { type: "string", default: "1000" },
  },
});
const rounds = Number(values.rounds);
const megabytes = Number(values.megabytes);
const layers = 8;
const contextMegabytes = 200;
const cachedSteps = 20;
const registry = "127.0.0.1:5001";
const image = `${registry}/big:1`;
const commandMsMax = 600_000;

const folder = await mkdtemp("/var/tmp/shoal-bench-images-");
const nodes: LoneNode[] = [];

/** Half of it does not compress, as in usual images. */
async function writeData(path: string, size: number): Promise<void> {
  const half = Math.round((size * 1024 * 1024) / 2);
  await writeFile(path, Buffer.concat([randomBytes(half), Buffer.alloc(half, "usual text\n")]));
}

async function writeContexts(): Promise<void> {
  for (const name of ["big", "cached", "context"]) await mkdir(join(folder, name));
  const names = Array.from({ length: layers }, (_, at) => `layer${at}`);
  for (const name of names) await writeData(join(folder, "big", name), megabytes / layers);
  const write = (name: string, lines: readonly string[]) =>
    writeFile(join(folder, name, "Dockerfile"), `${lines.join("\n")}\n`);
  await write("big", ["FROM scratch", ...names.map((name) => `COPY ${name} /${name}`)]);
  await write("cached", [
    "FROM busybox",
    ...Array.from({ length: cachedSteps }, (_, at) => `RUN echo ${at} > /step${at}`),
  ]);
  await writeData(join(folder, "context", "data"), contextMegabytes);
  await writeFile(join(folder, "context", "small"), "small\n");
  await write("context", ["FROM busybox", "COPY small /"]);
}

/** Seconds that a docker command takes inside the node, where its registry is. */
async function timed(node: LoneNode, ...args: readonly string[]): Promise<number> {
  const started = performance.now();
  const environment = [`DOCKER_HOST=unix://${node.socket}`, "DOCKER_BUILDKIT=0"];
  const command = node.enter("env", ...environment, "docker", ...args);
  await must("nsenter", command, { timeoutMs: commandMsMax });
  return (performance.now() - started) / 1_000;
}

async function startRegistry(node: LoneNode): Promise<void> {
  const path = join(folder, "registry.yml");
  const command = `setsid docker-registry serve ${path} >${path}.log 2>&1 </dev/null &`;
  await node.inside("sh", "-c", command);
  await until("the registry to answer", async () => {
    const { code } = await node.tryInside("curl", "-sf", `http://${registry}/v2/`);
    return code === 0 ? true : null;
  });
}

async function measured(node: LoneNode): Promise<readonly number[]> {
  const archive = join(node.folder, "big.tar");
  const pull = await timed(node, "pull", "--quiet", image);
  const save = await timed(node, "save", "--output", archive, image);
  const remove = await timed(node, "rmi", image);
  const load = await timed(node, "load", "--quiet", "--input", archive);
  await timed(node, "rmi", image);
  await rm(archive);
  const cached = await timed(node, "build", "--quiet", join(folder, "cached"));
  const context = await timed(node, "build", "--quiet", "--no-cache", join(folder, "context"));
  return [pull, save, remove, load, cached, context];
}

try {
  await writeContexts();
  const settings = [
    "version: 0.1",
    "log: {level: error}",
    `storage: {filesystem: {rootdirectory: ${folder}/registry}}`,
    `http: {addr: "${registry}"}`,
  ];
  await writeFile(join(folder, "registry.yml"), settings.join("\n"));
  for (const name of ["shoal", "dockerd"] as const) {
    const node = await startEngine(name);
    nodes.push(node);
    await startRegistry(node);
    await timed(node, "build", "--quiet", join(folder, "cached"));
  }
  const [ours] = nodes;
  if (ours === undefined) throw new Error("no engine was started");
  await timed(ours, "build", "--quiet", "--tag", image, join(folder, "big"));
  await timed(ours, "push", "--quiet", image);
  await timed(ours, "rmi", image);
  await timed(ours, "builder", "prune", "--force", "--all");
  await timed(ours, "build", "--quiet", join(folder, "cached"));
  const load = () => loadavg()[0]?.toFixed(2);
  process.stdout.write(`${cpus().length} CPUs, load ${load()}; ${rounds} rounds in turns\n`);
  const runs: (readonly number[])[][] = nodes.map(() => []);
  for (let round = 0; round < rounds; round++) {
    for (const [at, node] of nodes.entries()) runs[at]?.push(await measured(node));
  }
  process.stdout.write(`load ${load()}\n\n${heading}`);
  const size = `${megabytes} MB in ${layers} layers`;
  const titles = [
    `pull ${size} (s)`,
    "save it (s)",
    "remove it (s)",
    "load it (s)",
    `build of ${cachedSteps} cached steps (s)`,
    `build with a context of ${contextMegabytes} MB (s)`,
  ];
  for (const [line, title] of titles.entries()) {
    const [mine = Number.NaN, theirs = Number.NaN] = runs.map((all) =>
      median(all.map((one) => one[line] ?? Number.NaN)),
    );
    process.stdout.write(compared(title, mine, theirs));
  }
} finally {
  for (const node of nodes) await node.destroy();
  await rm(folder, { recursive: true, force: true });
}
