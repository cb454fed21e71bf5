/**
 * Implements `shoal machine scp`, which copies files and directories between this host and machines
 * by running a script on each side.
 */
import { type ChildProcess, type StdioOptions, spawn } from "node:child_process";
import { PassThrough } from "node:stream";
import { pipeline } from "node:stream/promises";
import { errorMessage, failure } from "../../lib/errors.ts";
import { exitCode } from "./process.ts";
import type { Machines } from "./provision.ts";
import type { MachineRecord } from "./record.ts";

/** The source or destination of a copy. `machine` is null for this host. */
export interface CopyLocation {
  readonly machine: string | null;
  readonly path: string;
}

/**
 * Parses `[NAME:]PATH`. As in docker-machine, a colon after a slash is part of the path, and
 * `localhost` means this host.
 */
export function parseCopyLocation(text: string): CopyLocation {
  const match = /^([a-zA-Z0-9][a-zA-Z0-9\-.]*):(.*)$/s.exec(text);
  const machine = match?.[1];
  if (match === null || machine === undefined) return { machine: null, path: text };
  return { machine: machine === "localhost" ? null : machine, path: match[2] || "." };
}

/**
 * Writes a header line with the type and mode, followed by the file's contents or a tar archive of
 * the directory. Arguments: path, and "file" or "tree".
 */
const sendScript = `set -e
if [ "$2" = tree ] && [ -d "$1" ]; then echo "tree"; exec tar -C "$1" -cf - .
elif [ -d "$1" ]; then echo "$1: is a directory (use -r to copy it)" >&2; exit 1
else mode=$(stat -c %a "$1"); echo "file $mode"; exec cat "$1"; fi`;

/**
 * Receives the output of sendScript. If the path is an existing directory, the copy is created
 * inside it with the given name. Arguments: path, name.
 */
const receiveScript = `set -e
target=$1; if [ -d "$target" ]; then target=$target/$2; fi
kind=; mode=; c=
while :; do c=$(dd bs=1 count=1 2>/dev/null; echo .); [ "$c" = "
." ] && break; [ "$c" = . ] && { echo "nothing was sent" >&2; exit 1; }; kind="$kind\${c%.}"; done
case $kind in
tree) mkdir -p "$target"; exec tar -C "$target" -xf - ;;
file*) cat > "$target"; chmod "\${kind#file }" "$target" ;;
*) echo "not understood: $kind" >&2; exit 1 ;;
esac`;

/**
 * Copies `from` to `to`. Directories require `recursive`. On failure, throws with the error output
 * of both sides.
 */
export async function scp(
  machines: Machines,
  from: CopyLocation,
  to: CopyLocation,
  recursive: boolean,
): Promise<void> {
  const name = from.path.replace(/\/+$/, "").split("/").at(-1) ?? "";
  const sender = await startCopyProcess(machines, from, [
    ...["sh", "-c", sendScript, "scp"],
    from.path,
    recursive ? "tree" : "file",
  ]);
  const receiver = await startCopyProcess(machines, to, [
    ...["sh", "-c", receiveScript, "scp"],
    to.path,
    name === "" || name === ".." ? "." : name,
  ]);
  let pipeError: string | null = null;
  if (receiver.child.stdin !== null) {
    try {
      await pipeline(sender.output, receiver.child.stdin);
    } catch (error) {
      // One side exited early. Its exit code and error output explain why.
      pipeError = errorMessage(error);
    }
  }
  const codes = await Promise.all([sender.exited, receiver.exited]);
  if (codes.every((code) => code === 0) && pipeError === null) return;
  const errorOutput = [sender.stderrText(), receiver.stderrText()]
    .filter((text) => text !== "")
    .join("; ");
  throw failure(
    "internal",
    `copying ${formatLocation(from)} to ${formatLocation(to)}: ${errorOutput || pipeError || `exit codes ${codes.join(" and ")}`}`,
  );
}

interface CopyProcess {
  readonly child: ChildProcess;
  /** Buffers stdout from the start, because Node discards unread output when a process exits. */
  readonly output: PassThrough;
  /**
   * Resolves to the exit code. The promise is created at spawn time, because a short-lived process
   * may exit before it is awaited.
   */
  readonly exited: Promise<number>;
  readonly stderrText: () => string;
}

async function startCopyProcess(
  machines: Machines,
  location: CopyLocation,
  argv: readonly string[],
): Promise<CopyProcess> {
  const child = await spawnAtLocation(machines, location, argv);
  const chunks: Buffer[] = [];
  child.stderr?.on("data", (chunk: Buffer) => chunks.push(chunk));
  // Ignore errors on stdin, which the sender never reads.
  child.stdin?.on("error", () => child.stdin?.destroy());
  const output = new PassThrough();
  child.stdout?.pipe(output);
  // If the process could not be started, stdout closes without an "end" event.
  child.stdout?.on("close", () => output.end());
  const exited = exitCode(child);
  return { child, output, exited, stderrText: () => Buffer.concat(chunks).toString("utf8").trim() };
}

async function spawnAtLocation(
  machines: Machines,
  location: CopyLocation,
  argv: readonly string[],
): Promise<ChildProcess> {
  if (location.machine === null) {
    const [program = "", ...rest] = argv;
    return spawn(program, rest, { stdio: ["pipe", "pipe", "pipe"] });
  }
  const record: MachineRecord = await machines.store.get(location.machine);
  const options = { stdio: ["pipe", "pipe", "pipe"] as StdioOptions, tty: false };
  return machines.driver(record.driver).spawn(record, argv, options);
}

function formatLocation(location: CopyLocation): string {
  return location.machine === null ? location.path : `${location.machine}:${location.path}`;
}
