/**
 * Runs a program in its own mount namespace, where a volume's directory is mounted at a fixed path.
 * The mount has the option `nosymfollow`, so a container that replaces a directory with a symlink
 * cannot direct the program to the host's files.
 */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import type { Socket } from "node:net";
import { PassThrough, type Readable, type Writable } from "node:stream";
import { onLines } from "../../../../io/programs/lines.ts";
import { errorMessage, failure } from "../../../../lib/errors.ts";
import { formatGoDuration } from "../../../../lib/format-duration.ts";
import { outputLineBytesMax } from "./limits.ts";
import { type StallWatch, watchForStall } from "./stall-watch.ts";

/** The program's working directory. It is a private tmpfs, and the host sees an empty directory. */
export const confinedRoot = "/run/shoal-backup";
/** The name of the mounted directory in `confinedRoot`, and of the top directory of a snapshot. */
export const dataName = "data";
/** The time that a program has to remove its locks after SIGINT. */
export const interruptGraceMs = 5_000;
/** The amount of error output that is kept, counted from its end. */
const errorOutputLengthMax = 8_192;

/** The arguments are the directory or an empty string, `ro` or `rw`, the core, and the command. */
const setupScript = `set -e
echo 0 >/proc/self/oom_score_adj
mkdir -p ${confinedRoot}
mount -n -t tmpfs -o mode=700,size=1m shoal-backup ${confinedRoot}
cd ${confinedRoot}
if [ -n "$1" ]; then
  mkdir ${dataName}
  mount -n --bind -- "$1" ${dataName}
  "$3" backup-files confine ${confinedRoot}/${dataName} "$2"
  grep -q ' ${confinedRoot}/${dataName} [^ ]*nosymfollow' /proc/self/mountinfo ||
    { echo "the mount option nosymfollow needs Linux 5.10" >&2; exit 1; }
fi
if [ -n "$SSH_KNOWN_HOSTS" ]; then
  printf '%s\\n' "$SSH_KNOWN_HOSTS" >known_hosts
  printf '%s\\n' "$SSH_PRIVATE_KEY" >identity
  chmod 600 identity
fi
[ -z "$CA_CERTIFICATE" ] || printf '%s\\n' "$CA_CERTIFICATE" >ca.pem
unset SSH_KNOWN_HOSTS SSH_PRIVATE_KEY CA_CERTIFICATE
shift 3
exec "$@"`;

export interface ConfinedCommand {
  readonly argv: readonly string[];
  /** SSH_PRIVATE_KEY, SSH_KNOWN_HOSTS and CA_CERTIFICATE become `identity`, `known_hosts` and `ca.pem`. */
  readonly env?: Readonly<Record<string, string>>;
  readonly mount?: {
    readonly directory: string;
    readonly access: "ro" | "rw";
    readonly corePath: string;
  };
  /** Interrupts the program. The result then has the exit code 1, and the reason as its output. */
  readonly signal: AbortSignal;
  readonly timeoutMs?: number;
  /** Interrupts the program when it has stalled. */
  readonly watch?: StallWatch;
  /** If the function's stream fails, the program is interrupted before it sees the end of its input. */
  readonly input?: string | (() => AsyncIterable<Uint8Array> | Iterable<Uint8Array>);
  /** Consumes the output, in place of `onLine`. If it rejects, the program is interrupted. */
  readonly readOutput?: (output: Readable) => Promise<void>;
  readonly onLine?: (line: string) => void;
  readonly onErrorLine?: (line: string) => void;
  readonly onSpawn?: (pid: number) => void;
}

export interface ConfinedResult {
  readonly exitCode: number;
  readonly errorOutput: string;
}

/**
 * Resolves when the program has exited or has been killed. It is also interrupted if the daemon
 * exits.
 */
export async function runConfined(command: ConfinedCommand): Promise<ConfinedResult> {
  const { argv, timeoutMs, watch, input, readOutput, onLine, onErrorLine, onSpawn } = command;
  const limit = new AbortController();
  const signal = AbortSignal.any([command.signal, limit.signal]);
  if (signal.aborted) return { exitCode: 1, errorOutput: errorMessage(signal.reason) };
  const child = spawnConfined(command);
  let errorOutput = "";
  const onOverflow = () => limit.abort(`its output exceeds ${outputLineBytesMax / 1024 ** 2} MiB`);
  const lineLimit = { lengthMax: outputLineBytesMax, onOverflow };
  const errors: unknown[] = [];
  const fail = (error: unknown) => {
    if (signal.aborted) return;
    errors.push(error);
    limit.abort(error);
  };
  // A program that exits without reading its input reports its own error.
  child.stdin.on("error", () => {});
  if (typeof input === "function") feed(child.stdin, input, signal).catch(fail);
  else child.stdin.end(input);
  // The reader sees the end only after a success, so it cannot take a part for the whole.
  const output = new PassThrough().on("error", () => {});
  const reading = readOutput?.(child.stdout.pipe(output, { end: false })).catch(fail);
  if (reading === undefined) onLines(child.stdout, (line) => onLine?.(line), lineLimit);
  const noteError = (line: string) => {
    errorOutput = `${errorOutput}${line}\n`.slice(-errorOutputLengthMax);
    onErrorLine?.(line);
  };
  onLines(child.stderr, noteError, lineLimit);
  const timer =
    timeoutMs &&
    setTimeout(() => limit.abort(`no response within ${format(timeoutMs)}`), timeoutMs);
  let endWatch = () => {};
  if (child.pid !== undefined) {
    onSpawn?.(child.pid);
    const onStall = () => limit.abort(`no progress for ${format(watch?.stallMs ?? 0)}`);
    const countOutputBytes = () =>
      (child.stdout as Socket).bytesRead + (child.stderr as Socket).bytesRead;
    if (watch !== undefined) endWatch = watchForStall(child.pid, watch, countOutputBytes, onStall);
  }
  const exitCode = await waitForExit(child, signal)
    .catch((error: unknown) => {
      output.destroy();
      throw failure("internal", `starting ${argv[0]}: ${errorMessage(error)}`, error);
    })
    .finally(() => {
      clearTimeout(timer);
      endWatch();
    });
  const [isInterrupted, [streamError]] = [signal.aborted, errors];
  if (exitCode === 0 && !isInterrupted) output.end();
  else output.destroy(new Error(`${argv[0]} has failed`));
  await reading;
  if (streamError !== undefined || (exitCode === 0 && !isInterrupted && errors.length > 0))
    throw errors[0];
  return isInterrupted
    ? { exitCode: 1, errorOutput: errorMessage(signal.reason) }
    : { exitCode, errorOutput };
}

async function feed(
  stdin: Writable,
  open: () => AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  signal: AbortSignal,
): Promise<void> {
  const closed = new Promise((resolve) => stdin.once("close", resolve));
  for await (const chunk of open()) {
    if (stdin.destroyed || signal.aborted) return;
    if (!stdin.write(chunk)) await Promise.race([once(stdin, "drain").catch(() => {}), closed]);
  }
  stdin.end();
}

function spawnConfined({ argv, env, mount }: ConfinedCommand): ChildProcessWithoutNullStreams {
  const args = [
    ...["--pdeathsig", "INT", "unshare", "--mount", "--propagation", "slave"],
    ...["sh", "-c", setupScript, "sh"],
    ...(mount === undefined ? ["", "", ""] : [mount.directory, mount.access, mount.corePath]),
    ...argv,
  ];
  return spawn("setpriv", args, { cwd: "/", env: { PATH: process.env["PATH"], ...env } });
}

function waitForExit(child: ChildProcessWithoutNullStreams, signal: AbortSignal): Promise<number> {
  const timers: NodeJS.Timeout[] = [];
  let interrupt = () => {};
  return new Promise<number>((resolve, reject) => {
    const kill = () => {
      child.kill("SIGKILL");
      // A child of the program, such as ssh, may keep the pipes open.
      child.stdout.destroy();
      child.stderr.destroy();
      // A process that waits for a dead disk or file server may never exit.
      timers.push(setTimeout(resolve, interruptGraceMs, 1));
    };
    interrupt = () => {
      child.kill("SIGINT");
      // Output that nobody reads any longer would delay the end until the program is killed.
      child.stdout.unpipe().resume();
      timers.push(setTimeout(kill, interruptGraceMs));
    };
    signal.addEventListener("abort", interrupt, { once: true });
    child.once("error", reject);
    child.once("close", (code) => resolve(code ?? 1));
  }).finally(() => {
    for (const timer of timers) clearTimeout(timer);
    signal.removeEventListener("abort", interrupt);
  });
}

function format(durationMs: number): string {
  return formatGoDuration(durationMs * 1e6);
}
