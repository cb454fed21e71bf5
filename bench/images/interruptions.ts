/**
 * Checks image operations that are interrupted by a dropped connection, by the user, or by kill -9
 * of the daemon.
 */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { setTimeout as pass } from "node:timers/promises";
import { must, until } from "../../cluster-tests/lib/command.ts";
import {
  type Bench,
  bytesBelow,
  commandMsMax,
  docker,
  image,
  packedBytes,
  registryPort,
  startRegistry,
} from "./engines.ts";

const cutCount = 10;
const quietMs = 2_000;
const proxyPort = 5003;
const emptyRegistryPort = 5004;

export async function cuts(bench: Bench): Promise<void> {
  const { ours, goal } = bench;
  const size = await packedBytes(bench);
  const settings = [proxyPort, registryPort, size / (cutCount + 2), cutCount].map(String);
  const program = join(import.meta.dirname, "cutting-proxy.js");
  const proxy = spawn("nsenter", ours.enter(process.execPath, program, ...settings));
  let said = "";
  proxy.stdout.on("data", (chunk) => {
    said += String(chunk);
  });
  const says = (words: RegExp) => until(`${words}`, async () => words.exec(said), commandMsMax);
  await says(/listening/);
  const name = `127.0.0.1:${proxyPort}/big:1`;
  const first = spawn("docker", ["-H", `unix://${ours.socket}`, "pull", name], { stdio: "ignore" });
  await says(/cut 5/);
  first.kill("SIGINT");
  await new Promise((resolve) => first.once("exit", resolve));
  await docker(ours, "pull", "--quiet", name);
  proxy.stdin.end();
  const ratio = Number((await says(/passed (\d+)/))[1]) / size;
  const count = said.match(/cut/g)?.length;
  goal(
    `a pull, cut ${count} times and cancelled once, takes ${ratio.toFixed(3)} of the bytes`,
    "at most 1.05",
    ratio <= 1.05,
  );
  await docker(ours, "rmi", name);
}

export async function kills(bench: Bench): Promise<void> {
  const { ours, folder, goal } = bench;
  const size = await packedBytes(bench);
  const images = () =>
    docker(
      ours,
      "images",
      "--format",
      "{{.Repository}}:{{.Tag}} {{.ID}}",
      "--filter",
      "dangling=false",
    );
  /**
   * Kills the daemon after the command has written a tenth of the image under `target`, and
   * restarts it as if two days had passed.
   */
  const interrupt = async (target: string, ...command: string[]) => {
    await docker(ours, "builder", "prune", "--force", "--all");
    const [listed, used, written] = [
      await images(),
      await bytesBelow(ours.dataRoot),
      await bytesBelow(target),
    ];
    const failed = docker(ours, ...command).then(
      () => false,
      () => true,
    );
    const isUnderWay = async () => (await bytesBelow(target)) > written + size / 10 || null;
    await until(`${command[0]} to be under way`, isUnderWay, commandMsMax);
    await ours.stop("KILL");
    // The core continues to process the layers that it has already received.
    await until(
      "the core to finish",
      async () => {
        const before = await bytesBelow(ours.dataRoot);
        await ours.inside("sync", "-f", ours.dataRoot);
        await pass(quietMs);
        return (await bytesBelow(ours.dataRoot)) === before || null;
      },
      commandMsMax,
    );
    await must("find", [
      ours.dataRoot,
      "-ignore_readdir_race",
      "-maxdepth",
      "4",
      "-exec",
      "touch",
      "-ch",
      "-d",
      "2 days ago",
      "{}",
      "+",
    ]);
    await ours.start();
    const isFreed = await until(
      "the space to be free",
      async () => (await bytesBelow(ours.dataRoot)) < used + 2 ** 20 || null,
    ).catch(() => false);
    if (!(await failed)) goal(`kill -9 during ${command[0]}`, "the command fails", false);
    const sorted = (lines: string) => lines.split("\n").sort().join();
    const isWhole = sorted(await images()) === sorted(listed);
    goal(`kill -9 during ${command[0]}`, "no half image", isWhole);
    goal(`kill -9 during ${command[0]}`, "space back after a day", isFreed);
  };

  const archive = join(folder, "moved.tar");
  const copy = `127.0.0.1:${emptyRegistryPort}/copy:1`;
  await interrupt(ours.dataRoot, "pull", image);
  await docker(ours, "pull", "--quiet", image);
  await docker(ours, "save", "--output", archive, image);
  await docker(ours, "tag", image, copy);
  await startRegistry(ours, folder, emptyRegistryPort);
  await interrupt(folder, "push", copy);
  await docker(ours, "rmi", image, copy);
  await interrupt(ours.dataRoot, "load", "--input", archive);
  await interrupt(ours.dataRoot, "build", "--tag", "half", join(folder, "big"));
}
