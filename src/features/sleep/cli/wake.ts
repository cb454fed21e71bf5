/** `shoal service wake` starts the task of a sleeping service. */

import { type Cli, printLine } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { forEach } from "../../../cli/each.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { pauseOrAbort } from "../../../cli/output/progress.ts";
import { command, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import type { TaskJson } from "../../../specs/engine-types.ts";
import { holdMsMax } from "../model/limits.ts";

const pollIntervalMs = 100;

export const wake: CommandSpec = {
  name: "wake",
  usage: "[OPTIONS] SERVICE [SERVICE...]",
  summary: "Start the task of a sleeping service",
  arguments: [1, null],
  flags: [
    {
      name: "detach",
      short: "d",
      kind: "bool",
      help: "Exit immediately instead of waiting for the task to run",
    },
  ],
  run: ({ cli, args, flags }) =>
    forEach(cli, args, async (reference) => {
      const path = `/shoal/v1/services/${encodeURIComponent(reference)}/wake`;
      await cli.engine().unversionedJson("POST", path);
      if (!flags.isEnabled("detach")) await waitForTask(cli, reference);
      printLine(cli, escapeLine(reference));
    }),
};

async function waitForTask(cli: Cli, reference: string): Promise<void> {
  const filters = JSON.stringify({ service: [reference], "desired-state": ["running"] });
  const path = `/tasks?${new URLSearchParams({ filters })}`;
  const name = escapeLine(reference);
  for (let waitedMs = 0; waitedMs < holdMsMax; waitedMs += pollIntervalMs) {
    const tasks = await cli.engine().json<readonly TaskJson[]>("GET", path);
    if (tasks.some(({ Status }) => Status.State === "running")) return;
    if (await pauseOrAbort(pollIntervalMs, cli.signal)) {
      throw failure("unavailable", `stopped waiting; service ${name} is still waking`);
    }
  }
  throw failure(
    "unavailable",
    say`service ${name} is awake, but no task has started in ${holdMsMax / 1_000} seconds; run ${command("service explain", name)} to see why`,
  );
}
