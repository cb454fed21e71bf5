/**
 * Runs a program in its own mount namespace, where a volume's directory is mounted at a fixed path.
 * The mount has the option `nosymfollow`, so a container that replaces a directory with a symlink
 * cannot direct the program to the host's files.
 */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { errorMessage, failure } from "../../lib/errors.ts";

/** The program's working directory. It is a private tmpfs, and the host sees an empty directory. */
export const confinedRoot = "/run/shoal-backup";
/** The name of the mounted directory in `confinedRoot`, and of the top directory of a snapshot. */
export const dataName = "data";
/** The time that a program has to remove its locks after SIGINT. */
const interruptGraceMs = 5_000;
/** The amount of error output that is kept, counted from its end. */
const errorOutputLengthMax = 8_192;

/** The arguments are the directory or an empty string, `ro` or `rw`, and the command. */
const setupScript = `set -e
echo 0 >/proc/self/oom_score_adj
mkdir -p ${confinedRoot}
mount -n -t tmpfs -o mode=700,size=1m shoal-backup ${confinedRoot}
cd ${confinedRoot}
if [ -n "$1" ]; then
  mkdir ${dataName}
  mount -n --bind -- "$1" ${dataName}
  mount -n -o "remount,bind,$2,nosymfollow,nodev,noexec" ${confinedRoot}/${dataName}
  grep -q ' ${confinedRoot}/${dataName} [^ ]*nosymfollow' /proc/self/mountinfo ||
    { echo "the mount option nosymfollow needs Linux 5.10 and util-linux 2.38" >&2; exit 1; }
fi
if [ -n "$SSH_KNOWN_HOSTS" ]; then
  printf '%s\\n' "$SSH_KNOWN_HOSTS" >known_hosts
  printf '%s\\n' "$SSH_PRIVATE_KEY" >identity
  chmod 600 identity
fi
unset SSH_KNOWN_HOSTS SSH_PRIVATE_KEY
shift 2
exec "$@"`;

export interface ConfinedCommand {
  readonly argv: readonly string[];
  /** SSH_PRIVATE_KEY and SSH_KNOWN_HOSTS become the files `identity` and `known_hosts`. */
  readonly env?: Readonly<Record<string, string>>;
  readonly mount?: { readonly directory: string; readonly access: "ro" | "rw" };
  /** Interrupts the program. The result then has the exit code 1, and the reason as its output. */
  readonly signal: AbortSignal;
  readonly timeoutMs?: number;
  readonly onLine?: (line: string) => void;
  /** Receives the end of the error output each time it grows. */
  readonly onErrorOutput?: (text: string) => void;
  readonly onSpawn?: (pid: number) => void;
}

export interface ConfinedResult {
  readonly exitCode: number;
  readonly errorOutput: string;
}

/** Resolves when the program has exited. It is also interrupted if the daemon exits. */
export function runConfined(command: ConfinedCommand): Promise<ConfinedResult> {
  const { argv, env, mount, timeoutMs, onLine, onSpawn } = command;
  const limit = new AbortController();
  const signal = AbortSignal.any([command.signal, limit.signal]);
  const interrupted = () => ({ exitCode: 1, errorOutput: errorMessage(signal.reason) });
  if (signal.aborted) return Promise.resolve(interrupted());
  const args = [
    ...["--pdeathsig", "INT", "unshare", "--mount", "--propagation", "slave"],
    ...["sh", "-c", setupScript, "sh", mount?.directory ?? "", mount?.access ?? "", ...argv],
  ];
  const child = spawn("setpriv", args, {
    cwd: "/",
    env: { PATH: process.env["PATH"], ...env },
    stdio: ["ignore", "pipe", "pipe"],
  });
  if (child.pid !== undefined) onSpawn?.(child.pid);
  let errorOutput = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => {
    errorOutput = (errorOutput + text).slice(-errorOutputLengthMax);
    command.onErrorOutput?.(errorOutput);
  });
  createInterface({ input: child.stdout }).on("line", (line) => onLine?.(line));
  let killTimer: NodeJS.Timeout | undefined;
  const interrupt = () => {
    child.kill("SIGINT");
    killTimer = setTimeout(() => {
      child.kill("SIGKILL");
      // A child of the program, such as ssh, may keep the pipes open.
      child.stdout.destroy();
      child.stderr.destroy();
    }, interruptGraceMs);
  };
  signal.addEventListener("abort", interrupt, { once: true });
  const timer =
    timeoutMs &&
    setTimeout(() => limit.abort(`no result within ${timeoutMs / 1_000} seconds`), timeoutMs);
  return new Promise<ConfinedResult>((resolve, reject) => {
    child.once("error", (error) =>
      reject(failure("internal", `starting ${argv[0]}: ${error.message}`, error)),
    );
    child.once("close", (code) =>
      resolve(signal.aborted ? interrupted() : { exitCode: code ?? 1, errorOutput }),
    );
  }).finally(() => {
    clearTimeout(timer);
    clearTimeout(killTimer);
    signal.removeEventListener("abort", interrupt);
  });
}
