/**
 * Sets up the two engines of the image benchmark and their build inputs. Each engine runs in its
 * own namespaces, with a Debian docker-registry that serves the same files.
 */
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
  /** The directory with the build contexts `big`, `cached` and `context`. */
  readonly folder: string;
  readonly megabytes: number;
  readonly rounds: number;
  /** The egress rate limit of each swarm node, in tc(8) syntax. */
  readonly linkRate: string;
  /** Prints a result, its goal, and whether the goal is met. */
  goal(figure: string, goal: string, isMet: boolean): void;
}

/** Writes test data of which half is incompressible, as in typical images. */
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

/** Runs a long-running Docker CLI command with the classic builder, which both engines support. */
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

/** Starts a registry. Registries on the same port serve the same files on every node. */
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

/** Returns the compressed size of the large image in its registry, in bytes. */
export async function packedBytes({ folder }: Bench): Promise<number> {
  return await bytesBelow(join(folder, `registry-${registryPort}`));
}

/** Returns the daemon's PID inside its node. */
export async function daemonPid(node: LoneNode): Promise<number> {
  return (JSON.parse(await readFile(join(node.dataRoot, "lock"), "utf8")) as { pid: number }).pid;
}
