/**
 * Builds Dockerfiles with Shoal and with dockerd, and checks that the images have the same files,
 * owners, modes and configuration.
 */
import { existsSync } from "node:fs";
import { chmod, mkdir, rm, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { must, type Outcome, run } from "../../cluster-tests/lib/command.ts";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { engineNames, missingFor, startEngine } from "../clients/engines.ts";
import { cases, commonFiles, type DockerfileCase } from "./cases.ts";

/** The last Docker CLI version with a built-in BuildKit client. */
const command = "/usr/bin/docker";
const buildMsMax = 120_000;
/** Paths that an engine adds to every container, and that are not part of the image. */
const ofContainer =
  /^(\.dockerenv|dev(\/(console|pts|shm))?|proc|sys|etc(\/(hosts|hostname|resolv\.conf|mtab))?)\/?$/;

/** A description of one engine's image, with one line per file and setting, or the build error. */
type ImageLines = readonly string[];

/**
 * Builds all cases, or those whose name contains `wanted`. Returns true if every image matches
 * dockerd's.
 */
export async function runDockerfiles(
  say: (line: string) => void,
  wanted: string | null,
): Promise<boolean> {
  for (const name of engineNames) {
    const missing = missingFor(name) ?? (existsSync(command) ? null : `${command} is missing`);
    if (missing === null) continue;
    say(`dockerfiles: SKIPPED, NOTHING WAS COMPARED: ${missing}`);
    return true;
  }
  const chosen = cases.filter(({ name }) => wanted === null || name.includes(wanted));
  if (chosen.length === 0) throw new Error(`no Dockerfile's name holds "${wanted}"`);
  const nodes: LoneNode[] = [];
  let equal = 0;
  try {
    for (const name of engineNames) nodes.push(await startEngine(name));
    const [shoal, dockerd] = nodes as [LoneNode, LoneNode];
    for (const one of chosen) {
      const [ours, theirs] = await Promise.all([
        imageOf(shoal, one, one.text),
        imageOf(dockerd, one, one.older ?? one.text),
      ]);
      const differences = differencesOf(ours, theirs);
      if (differences.length === 0) equal += 1;
      else say(`${one.name}:\n${differences.map((line) => `  ${line}\n`).join("")}`);
    }
  } finally {
    for (const node of nodes) await node.destroy();
  }
  say(`dockerfiles: ${equal} of ${chosen.length} images are as dockerd's`);
  return equal === chosen.length;
}

async function imageOf(node: LoneNode, one: DockerfileCase, text: string): Promise<ImageLines> {
  const context = join(node.folder, "context");
  await rm(context, { recursive: true, force: true });
  const Dockerfile = /^\uFEFF?FROM /im.test(text) ? text : `FROM busybox\n${text}\n`;
  await writeContext(context, { ...commonFiles, ...one.files, Dockerfile });
  const flags = (one.flags ?? []).map((flag) => flag.replace("CONTEXT", context));
  const env = { DOCKER_HOST: `unix://${node.socket}`, DOCKER_BUILDKIT: "1" };
  const built = await run(
    command,
    ["build", "--progress=plain", "-t", "built", ...flags, context],
    {
      env,
      timeoutMs: buildMsMax,
    },
  );
  if (built.code !== 0) return [`no image: ${lastLine(built)}`];
  const settings = await settingsOf(node, "built");
  return [...settings, ...(await filesOf(node, "built", join(node.folder, "root.tar")))];
}

function lastLine({ err, out }: Outcome): string {
  return `${out}${err}`.trim().split("\n").at(-1) ?? "";
}

async function writeContext(
  folder: string,
  files: Readonly<Record<string, string>>,
): Promise<void> {
  for (const [name, text] of Object.entries(files)) {
    const path = join(folder, name);
    await mkdir(name.endsWith("/") ? path : dirname(path), { recursive: true });
    if (text.startsWith("->")) await symlink(text.slice(2), path);
    else if (!name.endsWith("/")) await writeFile(path, text);
  }
  await chmod(join(folder, "run.sh"), 0o755);
  // Use a fixed owner and time, so that both engines extract identical files.
  const archive = ["--owner=3:3", "--group=4:4", "--mtime=@1", "-C", join(folder, "dir"), "."];
  for (const suffix of ["", ".gz", ".xz", ".bz2"])
    await must("tar", ["-caf", join(folder, `packed.tar${suffix}`), ...archive]);
}

/** Returns the container settings of an image. */
async function settingsOf(node: LoneNode, image: string): Promise<readonly string[]> {
  const [found] = JSON.parse(await node.docker("image", "inspect", image)) as [
    { readonly Author?: string; readonly Config: Readonly<Record<string, unknown>> },
  ];
  const names = [
    ...["Cmd", "Entrypoint", "Env", "ExposedPorts", "Healthcheck", "Labels", "OnBuild", "Shell"],
    ...["StopSignal", "User", "Volumes", "WorkingDir"],
  ];
  const told = names.map((name) => `${name}: ${settingText(found.Config[name])}`);
  return [`Author: ${found.Author ?? ""}`, ...told];
}

/** Formats a setting. A missing value, an empty list and an empty object are equivalent. */
function settingText(value: unknown): string {
  if (value === undefined || value === null || value === "") return "";
  if (typeof value !== "object") return String(value);
  const entries = Object.entries(value);
  if (entries.length === 0) return "";
  return JSON.stringify(Array.isArray(value) ? value : Object.fromEntries(entries.sort()));
}

/**
 * Lists the mode, owner, size, name and checksum of every file, except those that the engine adds.
 */
async function filesOf(node: LoneNode, image: string, tar: string): Promise<readonly string[]> {
  const container = await node.docker("create", image, "none");
  await node.docker("export", "-o", tar, container);
  await node.docker("rm", "-v", container);
  const listed = await must("tar", ["--numeric-owner", "--quoting-style=literal", "-tvf", tar]);
  const sums = await must("tar", [
    ...["-xf", tar, "--exclude=bin/busybox"],
    `--to-command=printf '%s ' "$TAR_FILENAME"; sha256sum`,
  ]);
  const lines = listed.split("\n").flatMap((line) => {
    // "-rw-r--r-- 0/0  2 2026-12-20 18:00 x/a.txt": the date is not compared.
    const [, mode, owner, size, name = ""] =
      /^(\S+) +(\S+) +(\S+) +\S+ +\S+ (.*)$/.exec(line) ?? [];
    const path = name.replace(/^\.\//, "");
    return path === "" || ofContainer.test(path.split(" -> ")[0] ?? "")
      ? []
      : [`${path} ${mode} ${owner} ${size}`];
  });
  return [
    ...lines,
    ...sums.split("\n").filter((line) => !ofContainer.test(line.split(" ")[0] ?? "")),
  ].sort();
}

/** Returns the lines that appear in only one of the two lists. */
function differencesOf(ours: ImageLines, theirs: ImageLines): readonly string[] {
  if (ours.length === 1) return [`shoal    ${ours[0]}`];
  if (theirs.length === 1) return [`dockerd  ${theirs[0]}`];
  const [here, there] = [new Set(ours), new Set(theirs)];
  return [
    ...ours.filter((line) => !there.has(line)).map((line) => `shoal    ${line}`),
    ...theirs.filter((line) => !here.has(line)).map((line) => `dockerd  ${line}`),
  ];
}
