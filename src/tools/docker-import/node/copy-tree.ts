/** Copies a directory with cp, and gives up if cp stops making progress. */
import { type ChildProcess, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { execute } from "../../../io/programs/execute.ts";
import { failure } from "../../../lib/errors.ts";

/** The number of times that the progress is read within the idle limit. */
const samplesPerIdleLimit = 8;
/** The amount of cp's stderr that an error message includes. */
const stderrLengthMax = 500;

/** Ubuntu installs GNU's cp as `gnucp` if the Rust coreutils provide `cp`. */
const programNames = ["cp", "gnucp", "/bin/cp"];
const versionTimeoutMs = 10_000;

export async function copyTree(source: string, target: string, idleMs: number): Promise<void> {
  // The `cp -a` of the Rust coreutils changes the mode of a symlink's target, which can be a file of the host.
  for (const program of programNames) {
    const { outcome, stdout } = await execute(program, ["--version"], {
      timeoutMs: versionTimeoutMs,
    });
    if (outcome === "missing" || stdout.includes("uutils")) continue;
    const args = ["-aT", "--reflink=auto", "--", source, target];
    const child = spawn(program, args, { stdio: ["ignore", "ignore", "pipe"] });
    await watchCopy(child, "cp", source, idleMs);
    return;
  }
  throw failure(
    "failed-precondition",
    `copying ${source}: it needs the cp of the GNU coreutils; install them`,
  );
}

/** Waits for a program that copies `source`, and returns the end of its error output. */
export function watchCopy(
  child: ChildProcess,
  name: string,
  source: string,
  idleMs: number,
): Promise<string> {
  let [progress, idleSamples, stderr] = ["", 0, ""];
  child.stderr?.on("data", (chunk) => {
    stderr = `${stderr}${chunk}`.slice(-stderrLengthMax);
  });
  return new Promise((resolve, reject) => {
    const end = (reason: string | null): void => {
      clearInterval(timer);
      if (reason === null) resolve(stderr);
      else reject(failure("internal", `copying ${source}: ${reason}`));
    };
    const timer = setInterval(() => {
      const current = readProgress(child.pid);
      idleSamples = current === progress ? idleSamples + 1 : 0;
      progress = current;
      if (idleSamples < samplesPerIdleLimit) return;
      // A process that waits for a disk may never exit, so nothing waits for it.
      child.kill("SIGKILL");
      child.stderr?.destroy();
      child.unref();
      end(`${name} made no progress for ${idleMs / 1000} s`);
    }, idleMs / samplesPerIdleLimit);
    child.once("error", (error) => end(error.message));
    child.once("close", (code, signal) =>
      end(code === 0 ? null : stderr.trim() || `${name} ended with ${signal ?? `code ${code}`}`),
    );
  });
}

/** Returns the I/O counters and the CPU time of a process. Not every kernel has the former. */
function readProgress(pid: number | undefined): string {
  const read = (name: string): string => {
    try {
      return readFileSync(`/proc/${pid}/${name}`, "utf8");
    } catch {
      return "";
    }
  };
  const [userTime, systemTime] = read("stat")
    .replace(/^.*\) /s, "")
    .split(" ")
    .slice(11);
  return `${userTime} ${systemTime} ${read("io")}`;
}
