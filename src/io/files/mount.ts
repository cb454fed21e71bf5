/** Mounts of the host, by the programs that every distribution has for them. */
import { execFile } from "node:child_process";
import { readFile, realpath } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { promisify } from "node:util";
import { failure } from "../../lib/errors.ts";

const run = promisify(execFile);
/** How long a mount may take, in milliseconds: a file server that is away lets it hang. */
const mountTimeoutMs = 30_000;
/** How long a disk may take for all that waits, in milliseconds. */
const syncTimeoutMs = 600_000;

export interface HostMount {
  readonly type: string;
  readonly source: string;
  readonly target: string;
  readonly options: readonly string[];
}

/** Mounts; paths in the options may be relative to `directory`. Throws ShoalError("invalid") with what mount says. */
export async function mountFileSystem(
  { type, source, target, options }: HostMount,
  directory = "/",
): Promise<void> {
  const given = options.length === 0 ? [] : ["-o", options.join(",")];
  // Without helpers (-i): the kernel gets the options as they are, as from dockerd.
  const args = ["-i", "-t", type, ...given, "--", source, target];
  await runProgram("mount", args, mountTimeoutMs, directory);
}

/** Throws ShoalError("invalid") with what umount says. */
export async function unmountFileSystem(target: string): Promise<void> {
  await runProgram("umount", ["--", target], mountTimeoutMs);
}

/** Has the disk take all that was written to the file system of `path`. */
export async function syncFileSystem(path: string): Promise<void> {
  await runProgram("sync", ["-f", path], syncTimeoutMs);
}

/** A line of /proc/self/mountinfo. */
export interface MountEntry {
  readonly id: string;
  readonly point: string;
  readonly type: string;
  readonly source: string;
}

/** Returns the uppermost mount at `path` itself; null when it is not a mount point. */
export async function mountAt(path: string): Promise<MountEntry | null> {
  const real = await realpath(path);
  return (await mountsBelow(real)).findLast(({ point }) => point === real) ?? null;
}

/** Unmounts everything at `path` and below it. Use it only where Shoal alone mounts. */
export async function unmountAllBelow(path: string): Promise<void> {
  for (const point of await topMounts(path)) await unmountTree(point, "--recursive");
}

/** As `unmountAllBelow`, but a file system that is in use is detached now and released later. */
export async function detachAllBelow(path: string): Promise<void> {
  for (const point of await topMounts(path)) await unmountTree(point, "--lazy");
}

/** Unmounts the uppermost mount at `point` with its submounts. */
export async function unmountTree(point: string, how: "--recursive" | "--lazy"): Promise<void> {
  // In a bind of a shared mount, unmounting a submount would also unmount its original on the host.
  await runProgram("mount", ["--make-rprivate", "--", point], mountTimeoutMs);
  await runProgram("umount", [how, "--", point], mountTimeoutMs);
}

/** The mount points at or below `path` that are not inside another of them. */
async function topMounts(path: string): Promise<readonly string[]> {
  const points = (await mountsBelow(path)).map(({ point }) => point);
  return points.filter((point) => !points.some((other) => point.startsWith(`${other}/`)));
}

/** Lists the mounts at `path` and below it, oldest first. `followsLink` applies to the last part of the path. */
export async function mountsBelow(
  path: string,
  { followsLink }: { readonly followsLink: boolean } = { followsLink: true },
): Promise<readonly MountEntry[]> {
  // The kernel lists paths without links.
  const resolved = await realpath(followsLink ? path : dirname(path)).catch(
    (error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return null;
      throw error;
    },
  );
  if (resolved === null) return [];
  const real = followsLink ? resolved : join(resolved, basename(path));
  const table = parseMounts(await readFile("/proc/self/mountinfo", "utf8"), real);
  return table.filter(({ point }) => point === real || point.startsWith(`${real}/`));
}

/** Parses the lines of a mount table that mention `path`. */
function parseMounts(table: string, path: string): readonly MountEntry[] {
  const encode = (character: string) => `\\${character.charCodeAt(0).toString(8).padStart(3, "0")}`;
  const decode = (field = "") =>
    field.replaceAll(/\\([0-7]{3})/g, (_, octal: string) =>
      String.fromCharCode(Number.parseInt(octal, 8)),
    );
  const escaped = path.replaceAll(/[ \t\n\\]/g, encode);
  return table
    .split("\n")
    .filter((line) => line.includes(escaped))
    .map((line) => {
      const fields = line.split(" ");
      const [type = "", source] = fields.slice(fields.indexOf("-", 6) + 1);
      return { id: fields[0] ?? "", point: decode(fields[4]), type, source: decode(source) };
    });
}

/** The output of the program. Throws ShoalError("invalid") with its error text. */
export async function runProgram(
  program: string,
  args: readonly string[],
  timeoutMs: number,
  directory = "/",
): Promise<string> {
  try {
    const { stdout } = await run(program, [...args], { timeout: timeoutMs, cwd: directory });
    return stdout;
  } catch (error) {
    const { stderr, code, killed } = error as { stderr?: string; code?: unknown; killed?: boolean };
    const why =
      code === "ENOENT"
        ? "it is not installed (packages mount and coreutils)"
        : killed === true
          ? `no answer in ${timeoutMs} ms`
          : (stderr ?? "").trim() || String(error);
    throw failure("invalid", `${program}: ${why.replace(`${program}: `, "")}`, error);
  }
}
