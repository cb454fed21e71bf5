/** Gives the same files to Docker Compose and to `shoal stack deploy`, and compares their journals. */
import { chmod, copyFile, mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { must, programs } from "../../cluster-tests/lib/command.ts";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { busyboxTar } from "../../cluster-tests/lib/swarm.ts";
import { homeOf, runClient, withEngine } from "../clients/client-run.ts";
import type { EngineName } from "../clients/engines.ts";
import { installConda } from "../clients/installed.ts";
import { type Action, type Case, cases, images, type Result } from "./cases.ts";

const composeVersion = "5.5.1";
const waitSeconds = 60;

/** Returns the command for an action. `files` are the paths of the Compose files. */
type Tool = (kind: Action["kind"], project: string, files: readonly string[]) => readonly string[];

const shoal: Tool = (kind, project, files) => [
  join(programs, "shoal"),
  ...(kind === "recreate"
    ? ["service", "update", "--quiet", "--force", `${project}_web`]
    : ["stack", "deploy", "--wait", `--timeout=${waitSeconds}s`, `-c${files.join(",")}`, project]),
];

function createCompose(program: string): Tool {
  return (kind, project, files) => [
    ...[program, "--project-name", project, ...files.flatMap((file) => ["--file", file])],
    ...["up", "--wait", `--wait-timeout=${waitSeconds}`, "--pull=never"],
    ...(kind === "recreate" ? ["--force-recreate"] : []),
  ];
}

/** Returns true if both tools do what every case expects. Compose uses `engine`. */
export async function runPreStart(
  say: (line: string) => void,
  engine: EngineName,
): Promise<boolean> {
  const folder = await installConda(`docker-compose=${composeVersion}`);
  const compose = createCompose(join(folder, "docker-compose"));
  // Both runs must end, so that both engines are removed.
  const outcomes = await Promise.allSettled([
    runCases(engine, compose, false),
    runCases("shoal", shoal, true),
  ]);
  const [theirs = [], ours = []] = outcomes.map((outcome) => {
    if (outcome.status === "rejected") throw outcome.reason;
    return outcome.value;
  });
  let allPassed = true;
  for (const [index, { name, actions }] of cases.entries()) {
    const problems = actions.flatMap(({ expected, difference }, at) => [
      ...compare(
        `Compose, command ${at + 1}`,
        theirs[index]?.[at],
        difference?.compose ?? expected,
      ),
      ...compare(`Shoal, command ${at + 1}`, ours[index]?.[at], expected),
    ]);
    say(`${name}: ${problems.length === 0 ? "passed" : "FAILED"}`);
    for (const { difference } of actions) {
      if (difference !== undefined) say(`  intended difference: ${difference.reason}`);
    }
    for (const problem of problems) say(`  ${problem}`);
    allPassed &&= problems.length === 0;
  }
  return allPassed;
}

interface Observation {
  readonly result: Result;
  readonly output: string;
}

function compare(subject: string, actual: Observation | undefined, expected: Result): string[] {
  if (isDeepStrictEqual(actual?.result, expected)) return [];
  const [got, wanted] = [actual?.result, expected].map((result) => JSON.stringify(result));
  return [`${subject}: ${got} instead of ${wanted}\n${actual?.output}`];
}

function runCases(engine: EngineName, tool: Tool, needsSwarm: boolean): Promise<Observation[][]> {
  return withEngine(engine, async (node) => {
    if (needsSwarm) await node.init();
    const base = await busyboxTar(homeOf(node));
    for (const image of Object.values(images)) {
      const tar = join(node.folder, "image.tar");
      await copyFile(base, tar);
      await writeFile(join(node.folder, "image"), `${image}\n`);
      await must("tar", ["--append", "--file", tar, "--directory", node.folder, "image"]);
      await node.docker("import", tar, image);
    }
    return await Promise.all(cases.map((item, index) => runCase(node, tool, item, `case${index}`)));
  });
}

async function runCase(
  node: LoneNode,
  tool: Tool,
  { files, actions }: Case,
  project: string,
): Promise<Observation[]> {
  const directory = join(homeOf(node), project);
  const journal = join(directory, "lines");
  await mkdir(directory);
  const paths: string[] = [];
  for (const [index, services] of files.entries()) {
    const path = join(directory, `${index}.yml`);
    await writeFile(path, JSON.stringify({ services, volumes: { data: {} } }));
    paths.push(path);
  }
  await writeFile(journal, "");
  // Some steps run as another user.
  await chmod(journal, 0o666);
  const observations: Observation[] = [];
  let seenCount = 0;
  for (const { kind, variables } of actions) {
    const command = tool(kind, project, paths);
    const { code, out, err } = await runClient(node, command, { ...variables, JOURNAL: directory });
    const lines = (await readFile(journal, "utf8")).split("\n").slice(seenCount, -1);
    seenCount += lines.length;
    observations.push({ result: { succeeds: code === 0, lines }, output: out + err });
  }
  return observations;
}
