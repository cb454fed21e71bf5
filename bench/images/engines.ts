/** The two engines of the bench, each alone in its namespaces with Debian's docker-registry over the same files, and what they build. */
import { randomBytes } from "node:crypto";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { must, until } from "../../cluster-tests/lib/command.ts";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";

export const layers = 8;
export const contextMegabytes = 200;
export const cachedSteps = 20;
export const registryPort = 5001;
export const image: string = `127.0.0.1:${registryPort}/big:1`;
export const commandMsMax = 1_200_000;

export interface Bench {
  readonly ours: LoneNode;
  readonly dockerd: LoneNode;
  /** Holds the contexts `big`, `cached` and `context`. */
  readonly folder: string;
  readonly megabytes: number;
  readonly rounds: number;
  /** The rate at which each node of a swarm may send, as tc(8) reads it. */
  readonly linkRate: string;
  /** Prints a figure, its goal, and whether that is met. */
  goal(figure: string, goal: string, isMet: boolean): void;
}

/** Half of it does not compress, as in usual images. */
async function writeData(path: string, size: number): Promise<void> {
  const half = Math.round((size * 1024 * 1024) / 2);
  await writeFile(path, Buffer.concat([randomBytes(half), Buffer.alloc(half, "usual text\n")]));
}

export async function writeContexts(folder: string, megabytes: number): Promise<void> {
  for (const name of ["big", "cached", "context"]) await mkdir(join(folder, name));
  const names = Array.from({ length: layers }, (_, at) => `layer${at}`);
  for (const name of names) await writeData(join(folder, "big", name), megabytes / layers);
  const write = (name: string, lines: readonly string[]) =>
    writeFile(join(folder, name, "Dockerfile"), `${lines.join("\n")}\n`);
  await write("big", ["FROM busybox", ...names.map((name) => `COPY ${name} /${name}`)]);
  await write("cached", [
    "FROM busybox",
    ...Array.from({ length: cachedSteps }, (_, at) => `RUN echo ${at} > /step${at}`),
  ]);
  await writeData(join(folder, "context", "data"), contextMegabytes);
  await writeFile(join(folder, "context", "small"), "small\n");
  await write("context", ["FROM busybox", "COPY small /"]);
}

/** A docker command that may take long, with the classic builder, which both engines have. */
export async function docker(node: LoneNode, ...args: readonly string[]): Promise<string> {
  const env = {
    DOCKER_HOST: `unix://${node.socket}`,
    DOCKER_CONFIG: join(node.folder, "docker-config"),
    DOCKER_BUILDKIT: "0",
  };
  return await must("docker", args, { env, timeoutMs: commandMsMax });
}

export async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const started = performance.now();
  await work();
  return (performance.now() - started) / 1_000;
}

/** Registries of one port have the same files on every node. */
export async function startRegistry(node: LoneNode, folder: string, port: number): Promise<void> {
  const path = join(node.folder, `registry-${port}.yml`);
  const settings = [
    "version: 0.1",
    "log: {level: error}",
    `storage: {filesystem: {rootdirectory: ${folder}/registry-${port}}}`,
    `http: {addr: "127.0.0.1:${port}"}`,
  ];
  await writeFile(path, settings.join("\n"));
  const command = `setsid docker-registry serve ${path} >${path}.log 2>&1 </dev/null &`;
  await node.inside("sh", "-c", command);
  await until("the registry to answer", () =>
    node.inside("busybox", "wget", "-qO-", `http://127.0.0.1:${port}/v2/`),
  );
}

export async function bytesBelow(folder: string): Promise<number> {
  return Number.parseInt(await must("du", ["-sbx", folder]), 10);
}

/** Bytes of the large image as its registry has it. */
export async function packedBytes({ folder }: Bench): Promise<number> {
  return await bytesBelow(join(folder, `registry-${registryPort}`));
}

/** The daemon's number in its node. */
export async function daemonPid(node: LoneNode): Promise<number> {
  return (JSON.parse(await readFile(join(node.dataRoot, "lock"), "utf8")) as { pid: number }).pid;
}
