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
 * Runs the seeds `from` to `through` of a scenario in the copy at `folder`, and stops at the first
 * failure.
 */
export async function simulate(
  folder: string,
  from: number,
  through: number,
  limitMs: number,
  scenario = "raft",
): Promise<Verdict> {
  const seeds = ["--from", String(from), "--seeds", String(through - from + 1), "--stop-at-first"];
  const result = await run(folder, ["sim/run.js", "--scenario", scenario, ...seeds], limitMs);
  const found = /^seed (\d+): VIOLATION(?: after [\d.]+ s)?: (.*)$/m.exec(result.out);
  if (found !== null) {
    const message = found[2] ?? "";
    return { kind: "caught", by: "simulator", seeds: Number(found[1]), message };
  }
  if (result.code === 0) return { kind: "clean", seeds: through };
  return { kind: "broken", message: result.exitReason };
}

/** Runs the quorum, membership change and interaction transcripts (levels 1 and 2) in the copy. */
export async function runConformance(
  folder: string,
  data: string,
  limitMs: number,
): Promise<Verdict> {
  const sets = ["quorum", "confchange", "interaction"].flatMap((set) => ["--set", set]);
  const args = ["conformance/run.js", "raft", ...sets];
  const result = await run(folder, args, limitMs, { SHOAL_SHARED: data });
  if (result.code === 0) return { kind: "clean", seeds: null };
  const failed = /^ {2}(\S+): (\d+)\/(\d+)$/gm;
  for (const [, file, passed, all] of result.out.matchAll(failed)) {
    if (passed === all) continue;
    const message = `${file}: ${passed} of ${all} commands pass`;
    return { kind: "caught", by: "conformance", seeds: null, message };
  }
  return { kind: "broken", message: result.exitReason };
}

interface ProcessResult {
  readonly code: number | null;
  readonly out: string;
  /** Describes how the process exited. It is used if the process failed without a verdict. */
  readonly exitReason: string;
}

function run(
  folder: string,
  args: readonly string[],
  limitMs: number,
  environment: Readonly<Record<string, string>> = {},
): Promise<ProcessResult> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, ["--max-semi-space-size=32", ...args], {
      cwd: folder,
      env: { ...process.env, ...environment },
      stdio: ["ignore", "pipe", "pipe"],
    });
    let out = "";
    let errors = "";
    child.stdout.on("data", (chunk: Buffer) => {
      out += chunk.toString();
    });
    child.stderr.on("data", (chunk: Buffer) => {
      errors += chunk.toString();
    });
    let timedOut = false;
    const timer = setTimeout(() => {
      timedOut = true;
      child.kill("SIGKILL");
    }, limitMs);
    child.on("error", reject);
    child.on("close", (code) => {
      clearTimeout(timer);
      const errorLine =
        errors
          .trim()
          .split("\n")
          .find((line) => /Error/.test(line)) ?? errors.trim();
      const exitReason = timedOut
        ? `timed out after ${Math.round(limitMs / 1_000)} s (${out.trim().split("\n").at(-1)})`
        : `${join(folder, args[0] ?? "")} exited with code ${code}: ${errorLine}`;
      resolve({ code, out, exitReason: exitReason });
    });
  });
}
