/** Mounts and unmounts file systems on the host with the standard `mount` and `umount` programs. */

import { readFile, realpath } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { failure } from "../../lib/errors.ts";
import { execute } from "../programs/execute.ts";
import { decodeMountField } from "../user-paths/mount-table.ts";
import { resolveMountPoint } from "../user-paths/user-paths.ts";

/** The timeout for a mount, which can hang if a file server is unreachable. */
const mountTimeoutMs = 30_000;
/** The timeout for flushing a file system to disk. */
const syncTimeoutMs = 600_000;

export interface HostMount {
  readonly type: string;
  readonly source: string;
  readonly target: string;
  readonly options: readonly string[];
}

/**
 * Mounts a file system. Paths in the options may be relative to `directory`. Throws
 * ShoalError("invalid") with the error from `mount`.
 */
export async function mountFileSystem(
  { type, source, target, options }: HostMount,
  directory = "/",
): Promise<void> {
  const optionArgs = options.length === 0 ? [] : ["-o", options.join(",")];
  // Disable mount helpers (-i), so that the kernel receives the options unchanged, as it does from
  // dockerd.
  const args = ["-i", "-t", type, ...optionArgs, "--", source, target];
  await runProgram("mount", args, mountTimeoutMs, directory);
}

/** Unmounts a file system. Throws ShoalError("invalid") with the error from `umount`. */
export async function unmountFileSystem(target: string): Promise<void> {
  await runProgram("umount", ["--", target], mountTimeoutMs);
}

/** Flushes all pending writes of the file system that contains `path`. */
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

/** Returns the topmost mount at `path`, or null if it is not a mount point. */
export async function mountAt(path: string): Promise<MountEntry | null> {
  const realPath = await resolveMountPoint(path);
  return (await mountsBelow(realPath)).findLast(({ point }) => point === realPath) ?? null;
}

/**
 * Unmounts everything at or below `path`. Use it only for directories in which nothing but Shoal
 * creates mounts.
 */
export async function unmountAllBelow(path: string): Promise<void> {
  for (const point of await outermostMountPoints(path)) await unmountTree(point, "--recursive");
}

/** Like `unmountAllBelow`, but a busy file system is detached now and released later. */
export async function detachAllBelow(path: string): Promise<void> {
  for (const point of await outermostMountPoints(path)) await unmountTree(point, "--lazy");
}

/** Unmounts the topmost mount at `point` with its submounts. */
export async function unmountTree(point: string, mode: "--recursive" | "--lazy"): Promise<void> {
  // Make the mounts private first. In a bind mount of a shared mount, unmounting a submount would
  // also unmount its original on the host.
  // With these flags, the programs do not access the file system, which may not respond.
  const args = ["--no-canonicalize", "--internal-only", "--", point];
  await runProgram("mount", ["--make-rprivate", ...args], mountTimeoutMs);
  await runProgram("umount", [mode, ...args], mountTimeoutMs);
}

/** Returns the outermost mount points at or below `path`. */
async function outermostMountPoints(path: string): Promise<readonly string[]> {
  const points = (await mountsBelow(path)).map(({ point }) => point);
  return points.filter((point) => !points.some((other) => point.startsWith(`${other}/`)));
}

/**
 * Lists the mounts at or below `path`, oldest first. `followsLink` controls whether a symlink in
 * the last path component is followed.
 */
export async function mountsBelow(
  path: string,
  { followsLink }: { readonly followsLink: boolean } = { followsLink: true },
): Promise<readonly MountEntry[]> {
  // The kernel lists paths with symlinks resolved.
  const resolved = await (followsLink ? resolveMountPoint(path) : realpath(dirname(path))).catch(
    (error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return null;
      throw error;
    },
  );
  if (resolved === null) return [];
  const realPath = followsLink ? resolved : join(resolved, basename(path));
  const table = parseMounts(await readFile("/proc/self/mountinfo", "utf8"), realPath);
  return table.filter(({ point }) => point === realPath || point.startsWith(`${realPath}/`));
}

/** Parses the lines of a mount table that mention `path`. */
function parseMounts(table: string, path: string): readonly MountEntry[] {
  const encode = (character: string) => `\\${character.charCodeAt(0).toString(8).padStart(3, "0")}`;
  const escaped = path.replaceAll(/[ \t\n\\]/g, encode);
  return table
    .split("\n")
    .filter((line) => line.includes(escaped))
    .map((line) => {
      const fields = line.split(" ");
      const [type = "", source] = fields.slice(fields.indexOf("-", 6) + 1);
      return {
        id: fields[0] ?? "",
        point: decodeMountField(fields[4]),
        type,
        source: decodeMountField(source),
      };
    });
}

/**
 * Runs a program and returns its output. Throws ShoalError("invalid") with its error output if it
 * fails.
 */
export async function runProgram(
  program: string,
  args: readonly string[],
  timeoutMs: number,
  directory = "/",
): Promise<string> {
  const { outcome, problem, stdout } = await execute(program, args, { timeoutMs, directory });
  if (problem === null) return stdout;
  const cause = outcome === "timed-out" ? outcome : undefined;
  throw failure("invalid", `${program}: ${problem.replace(`${program}: `, "")}`, cause);
}

/** Returns true if a function of this module has failed because its program did not finish. */
export function isProgramTimeout(error: unknown): boolean {
  return error instanceof Error && error.cause === "timed-out";
}
