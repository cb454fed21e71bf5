/** Builds one test from the copied source, and runs it in a sandbox that protects the host. */
import { spawn } from "node:child_process";
import { join } from "node:path";
import type { MutantTest } from "./mutant.ts";

/** The result of running a test on one copy. */
export type Verdict =
  | { readonly kind: "passed" }
  | { readonly kind: "failed"; readonly said: string }
  /** The mutated source does not compile, so the mutant is invalid. */
  | { readonly kind: "does not compile"; readonly said: string }
  /** The test timed out, ran nothing, or cannot run on this host. */
  | { readonly kind: "broken"; readonly said: string };

/** The build timeout. The first build compiles everything. */
const BUILD_LIMIT_MS = 20 * 60_000;
/** The timeout for one test. */
const TEST_LIMIT_MS = 120_000;

/**
 * Tests run as root with a security measure removed, so they need a sandbox. All disks are
 * read-only except for the copy, /tmp and /run are private, and the mount and PID namespaces are
 * destroyed afterward. Mounts are shared, as on a typical host, and unrelated mounts are removed
 * instead of hidden. PIDs start at a random high value, because tests name cgroups after their PID.
 */
const SANDBOX = `
set -e
copy=$1 pid=$2
shift 2
echo "$pid" >/proc/sys/kernel/ns_last_pid
awk '$5 ~ "^/(tmp|var/tmp|run)/" { print $5 }' /proc/self/mountinfo | tac | while read -r left; do umount -l "$left" 2>/dev/null || :; done
crate=$PWD
cd "$copy"
for place in /tmp /var/tmp /run; do mount -t tmpfs -o mode=1777 tmpfs "$place"; done
# The copy may lie below one of them: then only the working directory still leads to it.
mkdir -p "$copy"
mount --no-canonicalize --bind . "$copy"
cd "$crate"
mount -o remount,bind,ro /
mount --make-rshared /
"$@"
`;
/** The lower bound of a test's PIDs. It is below the smallest default pid_max of any kernel. */
const PID_MIN = 10_000;
const PID_SPAN = 20_000;

/** Builds `test` in the copy at `folder`, and runs it. */
export async function run(folder: string, test: MutantTest): Promise<Verdict> {
  const built = await build(folder, test);
  if (typeof built !== "string") return built;
  const exact = test.target === "containers" ? [] : ["--exact", "--nocapture", "--test-threads=1"];
  const pid = String(PID_MIN + Math.floor(Math.random() * PID_SPAN));
  const isolation = ["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];
  const ended = await ending(
    "unshare",
    [...isolation, "sh", "-c", SANDBOX, "sh", folder, pid, built, test.name, ...exact],
    {
      cwd: join(folder, "native/crates", directoryOf(test.crate)),
      limitMs: TEST_LIMIT_MS,
      env: { RUST_BACKTRACE: "0" },
    },
  );
  const text = `${ended.out}\n${ended.errors}`;
  if (ended.late) return { kind: "broken", said: `it had not ended after ${TEST_LIMIT_MS} ms` };
  const skipped = /^.*skipped:.*$/im.exec(text);
  if (skipped !== null) return { kind: "broken", said: skipped[0] };
  const result = /^test result: \S+ (\d+) passed; (\d+) failed/m.exec(ended.out);
  if (ended.code === 0 && result?.[1] === "1") return { kind: "passed" };
  if (ended.code === 0) return { kind: "broken", said: `not one test is named ${test.name}` };
  return { kind: "failed", said: why(text) };
}

function directoryOf(crate: MutantTest["crate"]): string {
  return crate.replace(/^shoal-/, "");
}

/** Builds the test. Returns the path of its executable, or a verdict if the build fails. */
async function build(folder: string, test: MutantTest): Promise<string | Verdict> {
  const native = join(folder, "native");
  const target =
    test.target === "--lib"
      ? ["--lib"]
      : test.target === "--bin"
        ? ["--bin", test.crate]
        : ["--test", test.target];
  const format = "--message-format=json-render-diagnostics";
  const args = ["test", "--offline", "--locked", "--no-run", format, "-p", test.crate, ...target];
  const ended = await ending("cargo", args, {
    cwd: native,
    limitMs: BUILD_LIMIT_MS,
    env: {
      CARGO_TARGET_DIR: join(folder, "target"),
      CARGO_INCREMENTAL: "1",
      CARGO_PROFILE_DEV_DEBUG: "0",
    },
  });
  if (ended.late) return { kind: "broken", said: "the build had not ended" };
  if (ended.code !== 0) return { kind: "does not compile", said: firstError(ended.errors) };
  for (const line of ended.out.split("\n")) {
    if (!line.startsWith("{")) continue;
    const { executable, profile } = JSON.parse(line) as Artifact;
    if (typeof executable === "string" && profile?.test === true) return executable;
  }
  return { kind: "broken", said: "cargo names no executable" };
}

/** An artifact in Cargo's JSON output. */
interface Artifact {
  readonly executable?: string | null;
  readonly profile?: { readonly test?: boolean };
}

function firstError(text: string): string {
  const lines = text.split("\n");
  return lines.find((line) => line.startsWith("error")) ?? lines.slice(-3).join(" ");
}

/** Extracts the message of the failed assertion. */
function why(text: string): string {
  const lines = text.split("\n");
  const at = lines.findIndex((line) => /panicked at/.test(line));
  if (at < 0) return lines.filter((line) => line.trim() !== "").at(-1) ?? "";
  const message = lines.slice(at + 1).filter((line) => !line.startsWith("note: run with"));
  return message.slice(0, 4).join(" ").trim();
}

interface Ended {
  readonly code: number | null;
  readonly out: string;
  readonly errors: string;
  readonly late: boolean;
}

interface RunOptions {
  readonly cwd: string;
  readonly limitMs: number;
  readonly env?: Readonly<Record<string, string>>;
}

/** Runs a program to completion, and kills it on timeout. */
function ending(program: string, args: readonly string[], around: RunOptions): Promise<Ended> {
  // Unset SHOAL_CORE, so that the tests use the binary built from the copy.
  const { SHOAL_CORE: _, ...env } = { ...process.env, ...around.env };
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, {
      cwd: around.cwd,
      env,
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
    let late = false;
    const limit = setTimeout(() => {
      late = true;
      child.kill("SIGKILL");
    }, around.limitMs);
    child.on("error", reject);
    child.on("close", (code) => {
      clearTimeout(limit);
      resolve({ code, out, errors, late });
    });
  });
}
