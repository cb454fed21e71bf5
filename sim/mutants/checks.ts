/**
 * Checks whether the simulator or etcd's test transcripts detect the bug in a mutated copy. Each
 * check runs in its own process with a timeout.
 */
import { spawn } from "node:child_process";
import { join } from "node:path";

/** The result of checking one copy. */
export type Verdict =
  | { readonly kind: "clean"; readonly seeds: number | null }
  | {
      readonly kind: "caught";
      readonly by: "simulator" | "conformance";
      /**
       * The first failing seed, which equals the number of seeds run if they start at 1. Null if
       * the check uses no seeds.
       */
      readonly seeds: number | null;
      readonly message: string;
    }
  /** The check timed out or exited without a verdict. */
  | { readonly kind: "broken"; readonly message: string };

/**
 * Runs the seeds `from` to `through` of a scenario in the copy at `directory`, and stops at the
 * first failure.
 */
export async function simulate(
  directory: string,
  from: number,
  through: number,
  timeoutMs: number,
  scenario = "raft",
): Promise<Verdict> {
  const seeds = ["--from", String(from), "--seeds", String(through - from + 1), "--stop-at-first"];
  const result = await run(directory, ["sim/run.js", "--scenario", scenario, ...seeds], timeoutMs);
  const found = /^seed (\d+): VIOLATION(?: after [\d.]+ s)?: (.*)$/m.exec(result.stdout);
  if (found !== null) {
    const message = found[2] ?? "";
    return { kind: "caught", by: "simulator", seeds: Number(found[1]), message };
  }
  if (result.code === 0) return { kind: "clean", seeds: through };
  return { kind: "broken", message: result.exitReason };
}

/** Runs the quorum, membership change and interaction transcripts (levels 1 and 2) in the copy. */
export async function runConformance(
  directory: string,
  dataDirectory: string,
  timeoutMs: number,
): Promise<Verdict> {
  const sets = ["quorum", "confchange", "interaction"].flatMap((set) => ["--set", set]);
  const args = ["conformance/run.js", "raft", ...sets];
  const result = await run(directory, args, timeoutMs, { SHOAL_SHARED: dataDirectory });
  if (result.code === 0) return { kind: "clean", seeds: null };
  const summaryPattern = /^ {2}(\S+): (\d+)\/(\d+)$/gm;
  for (const [, file, passed, total] of result.stdout.matchAll(summaryPattern)) {
    if (passed === total) continue;
    const message = `${file}: ${passed} of ${total} commands pass`;
    return { kind: "caught", by: "conformance", seeds: null, message };
  }
  return { kind: "broken", message: result.exitReason };
}

interface ProcessResult {
  readonly code: number | null;
  readonly stdout: string;
  /** Describes how the process exited. It is used if the process failed without a verdict. */
  readonly exitReason: string;
}

function run(
  directory: string,
  args: readonly string[],
  timeoutMs: number,
  environment: Readonly<Record<string, string>> = {},
): Promise<ProcessResult> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, ["--max-semi-space-size=32", ...args], {
      cwd: directory,
      env: { ...process.env, ...environment },
      stdio: ["ignore", "pipe", "pipe"],
    });
    let stdout = "";
    let stderr = "";
    child.stdout.on("data", (chunk: Buffer) => {
      stdout += chunk.toString();
    });
    child.stderr.on("data", (chunk: Buffer) => {
      stderr += chunk.toString();
    });
    let timedOut = false;
    const timer = setTimeout(() => {
      timedOut = true;
      child.kill("SIGKILL");
    }, timeoutMs);
    child.on("error", reject);
    child.on("close", (code) => {
      clearTimeout(timer);
      const errorLine =
        stderr
          .trim()
          .split("\n")
          .find((line) => /Error/.test(line)) ?? stderr.trim();
      const exitReason = timedOut
        ? `timed out after ${Math.round(timeoutMs / 1_000)} s (${stdout.trim().split("\n").at(-1)})`
        : `${join(directory, args[0] ?? "")} exited with code ${code}: ${errorLine}`;
      resolve({ code, stdout, exitReason });
    });
  });
}
