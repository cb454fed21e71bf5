/**
 * Inspects paths on the file systems of plugins. It uses a child process, because a hung FUSE file
 * system would block a thread of the pool that Raft's writes also use.
 */
import { constants } from "node:os";
import { execute } from "../../../io/programs/execute.ts";
import { failure } from "../../../lib/errors.ts";

const probeTimeoutMs = 30_000;
const outputBytesMax: number = 16 * 1024 * 1024;

/** A line of `shoal-core check-paths`. A path whose file system hangs has none. */
interface PathReport {
  readonly index: number;
  readonly path?: string;
  readonly errno?: number;
  readonly error?: string;
}

/** Resolves the symlinks in `path`. Throws with the reason if the path is not accessible. */
export async function resolvePath(corePath: string, path: string): Promise<string> {
  const [report] = await checkPaths(corePath, "resolve", [path]);
  if (report?.path !== undefined) return report.path;
  const reason = report?.error?.toLowerCase() ?? "the file system is not responding";
  throw failure("internal", `the mount point "${path}", which is not accessible: ${reason}`);
}

/** Returns the paths that are on a FUSE file system whose process has exited. */
export async function findDisconnected(
  corePath: string,
  paths: readonly string[],
): Promise<readonly string[]> {
  if (paths.length === 0) return [];
  const reports = await checkPaths(corePath, "nofollow", paths);
  const failed = reports.filter(({ errno }) => errno === constants.errno.ENOTCONN);
  const indexes = new Set(failed.map(({ index }) => index));
  return paths.filter((_, index) => indexes.has(index));
}

async function checkPaths(
  corePath: string,
  mode: "resolve" | "nofollow",
  paths: readonly string[],
): Promise<readonly PathReport[]> {
  const options = { timeoutMs: probeTimeoutMs, outputBytesMax };
  const { outcome, stdout, problem } = await execute(
    corePath,
    ["check-paths", mode, ...paths],
    options,
  );
  if (problem !== null && outcome !== "timed-out") {
    const subject = `the mount point "${paths[0]}", which could not be checked`;
    throw failure("internal", `${subject}: ${corePath}: ${problem}`);
  }
  const lines = stdout.split("\n").slice(0, -1);
  return lines.map((line) => JSON.parse(line) as PathReport);
}
