/**
 * Installs pinned versions of Docker clients into a cache. The name of each directory has a hash of
 * its versions, so a changed version is installed again.
 */
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { must } from "../../cluster-tests/lib/command.ts";
import { errorMessage } from "../../src/lib/errors.ts";

const cache = join(process.env["XDG_CACHE_HOME"] || join(homedir(), ".cache"), "shoal/clients");
const stepMsMax = 900_000;

type Step = readonly [program: string, ...args: string[]];

/** Creates a virtual environment with one `pip install` for each list of arguments. */
export function installPython(name: string, ...lists: (readonly string[])[]): Promise<string> {
  return install(name, lists, (folder) => [
    ["python3", "-m", "venv", folder],
    ...lists.map(
      (list): Step => [join(folder, "bin/pip"), "install", "-q", "--no-compile", ...list],
    ),
  ]);
}

/** Returns a directory whose node_modules has the packages. */
export function installNpm(name: string, packages: readonly string[]): Promise<string> {
  const flags = ["--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"];
  return install(name, packages, (folder) => [
    ["npm", "install", "--prefix", folder, ...flags, ...packages],
  ]);
}

/** Returns a directory with the JAR files of the dependencies in `pom`. */
export async function installMaven(name: string, pom: string): Promise<string> {
  const goal = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies";
  return await install(name, await readFile(pom, "utf8"), (folder) => [
    ["cp", pom, folder],
    [
      ...(["mvn", "--batch-mode", "--quiet", "--file", folder, goal] as const),
      ...[`-Dmaven.repo.local=${join(cache, "maven")}`, `-DoutputDirectory=${folder}`],
    ],
  ]);
}

/** Returns the directory with the programs of a conda-forge package, given as `NAME=VERSION`. */
export async function installConda(spec: string): Promise<string> {
  const flags = ["-y", "-q", "--no-deps", "-c", "conda-forge"];
  const folder = await install(spec.replace("=", "-"), spec, (prefix) => [
    ["micromamba", "create", ...flags, "-p", `${prefix}/env`, spec],
  ]);
  return join(folder, "env/bin");
}

export interface PluginVersions {
  readonly compose: string;
  readonly buildx: string;
}

/** Compose 5 cannot use BuildKit with the buildx of conda-forge, which reports no version. */
export const defaultPlugins: PluginVersions = { compose: "2.40.1", buildx: "0.34.1" };

/** Creates a `DOCKER_CONFIG` directory in which the Docker CLI finds Compose and buildx. */
export async function configurePlugins(config: string, versions: PluginVersions): Promise<void> {
  const cliPluginsExtraDirs = [
    await installConda(`docker-compose=${versions.compose}`),
    await installConda(`docker-buildx=${versions.buildx}`),
  ];
  await mkdir(config, { recursive: true });
  await writeFile(join(config, "config.json"), JSON.stringify({ cliPluginsExtraDirs }));
}

/** Runs the steps unless an earlier run has completed them. Returns the directory. */
async function install(
  name: string,
  versions: unknown,
  listSteps: (folder: string) => readonly Step[],
): Promise<string> {
  const hash = createHash("sha256").update(JSON.stringify(versions)).digest("hex");
  const folder = join(cache, `${name}-${hash.slice(0, 12)}`);
  const marker = join(folder, ".installed");
  if (existsSync(marker)) return folder;
  await rm(folder, { recursive: true, force: true });
  await mkdir(folder, { recursive: true });
  for (const [program, ...args] of listSteps(folder)) {
    await must(program, args, { timeoutMs: stepMsMax }).catch((error: unknown) => {
      throw new Error(`installing ${name} with ${program}: ${errorMessage(error)}`);
    });
  }
  await writeFile(marker, "");
  return folder;
}
