/** What `shoal service exec` and `run` share: their flags, and the link between the terminal and the process. */
import { once } from "node:events";
import type { Duplex, Writable } from "node:stream";
import type { Cli } from "../../../cli/cli.ts";
import type { FlagSpec, Flags } from "../../../cli/flag.ts";
import { readFrames } from "../../../cli/output/stdcopy.ts";
import { withCallerValue } from "../../../cli/service-spec.ts";
import { failure } from "../../../lib/errors.ts";

export const processFlags: readonly FlagSpec[] = [
  { name: "env", short: "e", kind: "list", help: "Set environment variables" },
  { name: "interactive", short: "i", kind: "bool", help: "Pass STDIN to the command" },
  { name: "tty", short: "t", kind: "bool", help: "Allocate a pseudo-TTY" },
  {
    name: "user",
    short: "u",
    kind: "string",
    help: 'Username or UID (format: "<name|uid>[:<group|gid>]")',
  },
  { name: "workdir", short: "w", kind: "string", help: "Working directory inside the container" },
];

/** The API always has detach keys. Its default would delay Ctrl-P, so these are keys that nobody types. */
export const unusedDetachKeys = "ctrl-^,ctrl-_,ctrl-^,ctrl-^,ctrl-_,ctrl-_";

/** The fields that the requests for an exec and for a run have in common. */
export interface ProcessOptions {
  readonly Env: readonly string[];
  readonly User: string;
  readonly WorkingDir: string;
  readonly AttachStdin: boolean;
  readonly Tty: boolean;
  readonly ConsoleSize?: readonly [rows: number, columns: number];
}

export function readProcessOptions(cli: Cli, flags: Flags, isAttached = true): ProcessOptions {
  const [AttachStdin, Tty] = [flags.isEnabled("interactive"), flags.isEnabled("tty")];
  if (isAttached && AttachStdin && Tty && cli.input().isTTY !== true) {
    throw failure(
      "invalid",
      "the input device is not a TTY; omit --tty to read from a pipe or a file",
    );
  }
  const { rows, columns } = cli.out;
  return {
    Env: flags.list("env").map((entry) => withCallerValue(entry, cli.env)),
    User: flags.text("user") ?? "",
    WorkingDir: flags.text("workdir") ?? "",
    AttachStdin,
    Tty,
    ...(Tty && rows && columns ? { ConsoleSize: [rows, columns] } : {}),
  };
}

/**
 * Copies the input and the output until the output ends or the connection is lost, and then restores
 * the terminal. Returns false if the connection was lost. `resizePath` is the API path that resizes the
 * process's terminal.
 */
export async function connectTerminal(
  cli: Cli,
  stream: Duplex,
  { AttachStdin, Tty }: Pick<ProcessOptions, "AttachStdin" | "Tty">,
  resizePath: string,
): Promise<boolean> {
  const { out, err } = cli.raw;
  const input = AttachStdin ? cli.input() : null;
  const resize = () => {
    const query = { h: String(out.rows), w: String(out.columns) };
    // The process may have exited meanwhile.
    cli
      .engine()
      .json("POST", resizePath, { query })
      .catch(() => {});
  };
  const disconnect = () => stream.destroy();
  cli.signal.addEventListener("abort", disconnect);
  if (Tty) {
    input?.setRawMode?.(true);
    out.on("resize", resize);
  }
  input?.pipe(stream);
  try {
    if (Tty) for await (const chunk of stream) await write(out, chunk);
    else
      for await (const frame of readFrames(stream))
        await write(frame.stream === "stdout" ? out : err, frame.payload);
    return true;
  } catch {
    return false;
  } finally {
    cli.signal.removeEventListener("abort", disconnect);
    out.off("resize", resize);
    if (Tty) input?.setRawMode?.(false);
    input?.unpipe(stream).pause();
    stream.destroy();
  }
}

async function write(output: Writable, chunk: Buffer): Promise<void> {
  if (!output.write(chunk)) await once(output, "drain");
}
