/**
 * Inspects paths on the file systems of plugins. It uses child processes, because a hung FUSE file
 * system would block a thread of the pool that Raft's writes also use.
 */
import { execFile } from "node:child_process";
import { failure } from "../../lib/errors.ts";

const resolveTimeoutMs = 30_000;
const outputBytesMax: number = 16 * 1024 * 1024;

function run(program: string, args: readonly string[], timeoutMs: number) {
  return new Promise<{ readonly stdout: string; readonly stderr: string }>((resolve) => {
    const env = { ...process.env, LC_ALL: "C" };
    const options = {
      env,
      timeout: timeoutMs,
      killSignal: "SIGKILL",
      maxBuffer: outputBytesMax,
    } as const;
    execFile(program, [...args], options, (_error, stdout, stderr) => resolve({ stdout, stderr }));
  });
}

/** Resolves the symlinks in `path`. Throws with the reason if the path is not accessible. */
export async function resolvePath(path: string): Promise<string> {
  let timer: NodeJS.Timeout | undefined;
  // A process that waits for a FUSE response may not exit even after SIGKILL.
  const timeout = new Promise<null>((resolve) => {
    timer = setTimeout(resolve, resolveTimeoutMs, null);
  });
  const probe = async () => {
    const { stderr } = await run("stat", ["-L", "--cached=never", "--", path], resolveTimeoutMs);
    return stderr === ""
      ? await run("realpath", ["-ez", "--", path], resolveTimeoutMs)
      : { stdout: "", stderr };
  };
  const result = await Promise.race([probe(), timeout]).finally(() => clearTimeout(timer));
  if (result?.stdout.endsWith("\0")) return result.stdout.slice(0, -1);
  const reason = result?.stderr.trim().split(": ").at(-1) || "the file system is not responding";
  throw failure(
    "internal",
    `the mount point "${path}", which is not accessible: ${reason.toLowerCase()}`,
  );
}

/** Returns the paths that are on a FUSE file system whose process has exited. */
export async function findDisconnected(paths: readonly string[]): Promise<readonly string[]> {
  const isDisconnected = async (batch: readonly string[]) => {
    const { stderr } = await run(
      "stat",
      ["--cached=never", "-c", "%s", "--", ...batch],
      resolveTimeoutMs,
    );
    return stderr.includes(": Transport endpoint is not connected");
  };
  if (paths.length === 0 || !(await isDisconnected(paths))) return [];
  const disconnected: string[] = [];
  for (const path of paths) if (await isDisconnected([path])) disconnected.push(path);
  return disconnected;
}
