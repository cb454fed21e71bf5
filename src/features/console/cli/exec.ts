/** `shoal service exec` runs a command in a running task of a service. */
import type { Cli } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { limitRequest } from "../../../cli/polling.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { connectTerminal, processFlags, readProcessOptions, unusedDetachKeys } from "./process.ts";
import { Wait, waitForReadyTask } from "./ready-task.ts";

/** The exit code can follow the end of the output by a moment. */
const exitCodeMsMax = 2_000;

export const exec: CommandSpec = {
  name: "exec",
  usage: "[OPTIONS] SERVICE[.SLOT] COMMAND [ARG...]",
  summary: "Run a command in a running task of a service",
  arguments: [2, null],
  flagsFirst: true,
  flags: processFlags,
  run: async ({ cli, args: [reference = "", ...words], flags }) => {
    const [first = ""] = words;
    if (/^-./.test(first) && first !== "--") {
      throw failure(
        "invalid",
        `${JSON.stringify(first)} is not a command; put the options before the name of the service`,
      );
    }
    const Cmd = first === "--" ? words.slice(1) : words;
    const options = readProcessOptions(cli, flags);
    const task = await waitForReadyTask(cli, reference);
    const body = {
      ...options,
      Cmd,
      AttachStdout: true,
      AttachStderr: true,
      DetachKeys: unusedDetachKeys,
    };
    const { Id } = await cli
      .engine()
      .json<{ Id: string }>("POST", `/containers/${task.ContainerID}/exec`, { body });
    const { Tty, ConsoleSize } = options;
    // A shell that has lost its terminal would keep the service awake for ever.
    const query = { hangUp: Tty ? "1" : null };
    const stream = await cli
      .engine()
      .upgrade(`/exec/${Id}/start`, { query, body: { Tty, ConsoleSize } });
    const isComplete = await connectTerminal(cli, stream, options, `/exec/${Id}/resize`);
    if (options.AttachStdin) cli.input().destroy();
    cli.signal.throwIfAborted();
    const exitCode = await readExitCode(cli, Id).catch((error: unknown) => errorMessage(error));
    if (typeof exitCode === "number" && isComplete) return exitCode;
    const detail =
      typeof exitCode === "number"
        ? `it exited with code ${exitCode}, but its output may be incomplete`
        : exitCode;
    throw failure("internal", `lost the connection to the command in task ${task.Name}: ${detail}`);
  },
};

async function readExitCode(cli: Cli, id: string): Promise<number> {
  for (const wait = new Wait(cli); wait.elapsedMs < exitCodeMsMax; await wait.pause()) {
    const request = { signal: limitRequest(cli) };
    const { ExitCode } = await cli
      .engine()
      .json<{ ExitCode: number | null }>("GET", `/exec/${id}/json`, request);
    if (ExitCode !== null) return ExitCode;
  }
  throw failure("unavailable", "it may still be running");
}
