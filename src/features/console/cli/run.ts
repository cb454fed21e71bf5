/** `shoal service run` runs a command in a new container with the settings of a service. */

import { printLine } from "../../../cli/cli.ts";
import { DaemonError } from "../../../cli/client.ts";
import { type CommandContext, CommandError, type CommandSpec } from "../../../cli/command.ts";
import { command, say } from "../../../lib/advice.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { classifyApiError } from "../../../model/api-text.ts";
import type { CreatedRunJson } from "../model/json.ts";
import { processFlags, readProcessOptions } from "./process.ts";
import { ownFailureExitCode, RunClient } from "./run-client.ts";

export const run: CommandSpec = {
  name: "run",
  usage: "[OPTIONS] SERVICE [COMMAND] [ARG...]",
  summary: "Run a command in a new container with the settings of a service",
  arguments: [1, null],
  flagsFirst: true,
  flags: [
    {
      name: "detach",
      short: "d",
      kind: "bool",
      help: "Run in the background, and print the name of the task",
    },
    { name: "entrypoint", kind: "string", help: "Overwrite the entrypoint of the service" },
    ...processFlags,
    {
      name: "stop",
      kind: "bool",
      help: "Stop and remove an earlier run, whose task is named instead of a service",
    },
  ],
  run: (context) =>
    (context.flags.isEnabled("stop") ? stop(context) : start(context)).catch((error: unknown) => {
      if (error instanceof CommandError) throw error;
      throw new CommandError(errorMessage(error), ownFailureExitCode, error);
    }),
};

async function start({
  cli,
  args: [service = "", ...words],
  flags,
}: CommandContext): Promise<number> {
  const [Detach, Entrypoint] = [flags.isEnabled("detach"), flags.text("entrypoint")];
  const options = readProcessOptions(cli, flags, !Detach);
  const Cmd = words[0] === "--" ? words.slice(1) : words;
  const body = { ...options, Cmd, Detach, ...(Entrypoint !== null && { Entrypoint }) };
  const path = `/shoal/v1/services/${encodeURIComponent(service)}/run`;
  const created = await cli
    .engine()
    .unversionedJson<CreatedRunJson>("POST", path, { body })
    .catch((error: unknown) => {
      throw explainMissingService(error);
    });
  const client = new RunClient(cli, created);
  if (!Detach) return await client.runAttached(service, options);
  await client.startDetached();
  printLine(cli, created.Name);
  return 0;
}

/** `docker compose run` takes a short name, and also starts a service that is behind a profile. */
function explainMissingService(error: unknown): unknown {
  const isMissing = error instanceof DaemonError && error.status === 404;
  if (!isMissing || classifyApiError(error) === "unknown-route") return error;
  return failure(
    "not-found",
    say`${error.message}; ${command("service ls")} lists the full names. A service behind a Compose profile is not deployed; to run it on demand, replace its profiles with "deploy: {replicas: 0}", and deploy the stack again`,
    error,
  );
}

async function stop({ cli, args: [task = "", ...rest], flags }: CommandContext): Promise<number> {
  if (rest.length > 0 || run.flags?.some(({ name }) => name !== "stop" && flags.has(name))) {
    throw failure("invalid", "--stop takes the name of one task, and no other options");
  }
  await cli.engine().unversionedJson("DELETE", `/shoal/v1/runs/${encodeURIComponent(task)}`);
  printLine(cli, task);
  return 0;
}
