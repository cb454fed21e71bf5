/** `shoal service pause`, `resume`, `promote` and `abort` control an update in progress. */

import { command, say } from "../../lib/advice.ts";
import { nsPerMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { defaultStopGraceNs } from "../../model/defaults.ts";
import type { ServiceJson, TaskJson } from "../../specs/engine-types.ts";
import { type Cli, printLine } from "../cli.ts";
import { filterQuery } from "../client.ts";
import type { CommandSpec } from "../command.ts";
import { forEach } from "../each.ts";
import { escapeLine } from "../output/escape.ts";
import { pauseOrAbort } from "../output/progress.ts";

const pollIntervalMs = 200;
/** How long an aborted task may take to stop after its grace period. */
const stopMarginMs = 30_000;

function createRolloutCommand(name: string, summary: string, waits: boolean): CommandSpec {
  const help = "Exit immediately instead of waiting for the update to end";
  return {
    name,
    usage: `${waits ? "[OPTIONS] " : ""}SERVICE [SERVICE...]`,
    summary,
    arguments: [1, null],
    flags: waits ? [{ name: "detach", short: "d", kind: "bool", help }] : [],
    run: ({ cli, args, flags }) =>
      forEach(cli, args, async (reference) => {
        const path = `/shoal/v1/services/${encodeURIComponent(reference)}/${name}`;
        await cli.engine().unversionedJson("POST", path);
        printLine(cli, escapeLine(reference));
        if (!waits || flags.isEnabled("detach")) return;
        await waitForEnd(cli, reference, name === "abort" ? "rollback_completed" : "completed");
      }),
  };
}

export const rolloutCommands: readonly CommandSpec[] = [
  createRolloutCommand(
    "abort",
    "Stop an awaited job, or the release steps or canaries of an update and restore its previous spec",
    true,
  ),
  createRolloutCommand("pause", "Stop an update from replacing more tasks", false),
  createRolloutCommand(
    "promote",
    "Accept the canaries of an update and replace the other tasks",
    true,
  ),
  createRolloutCommand("resume", "Continue a paused update", false),
];

/** Prints the update's messages. Throws unless it ends in the state `expected`. */
async function waitForEnd(cli: Cli, reference: string, expected: string): Promise<void> {
  for (let lastMessage = ""; ;) {
    const path = `/services/${encodeURIComponent(reference)}`;
    const service = await cli.engine().json<ServiceJson>("GET", path);
    if (service.JobStatus !== undefined) return await waitForJobToStop(cli, service);
    const status = service.UpdateStatus;
    const message = escapeLine(status?.Message ?? "");
    const isActive = status?.State === "updating" || status?.State === "rollback_started";
    if (!isActive && status?.State !== expected) {
      throw failure("failed-precondition", message || "another update has replaced this one");
    }
    if (message !== lastMessage) printLine(cli, message);
    lastMessage = message;
    if (!isActive) return;
    if (await pauseOrAbort(pollIntervalMs, cli.signal)) {
      throw failure("unavailable", "stopped waiting; the update continues");
    }
  }
}

/** A job has no update status, so only its tasks show the result of an abort. */
async function waitForJobToStop(cli: Cli, { ID, Spec, JobStatus }: ServiceJson): Promise<void> {
  const query = { filters: filterQuery({ service: { [ID]: true } }) };
  const graceNs = Spec.TaskTemplate.ContainerSpec?.StopGracePeriod ?? defaultStopGraceNs;
  const deadline = cli.now() + graceNs / nsPerMs + stopMarginMs;
  const isRunning = ({ Status, OneOff, JobIteration }: TaskJson) =>
    OneOff === undefined &&
    (JobIteration?.Index ?? 0) <= (JobStatus?.JobIteration.Index ?? 0) &&
    ["starting", "running"].includes(Status.State);
  for (;;) {
    const task = (await cli.engine().json<TaskJson[]>("GET", "/tasks", { query })).find(isRunning);
    if (task === undefined) return printLine(cli, "the run is aborted, and none of its tasks runs");
    if (cli.now() >= deadline || (await pauseOrAbort(pollIntervalMs, cli.signal))) {
      throw failure(
        "unavailable",
        say`the run is aborted, but task ${task.ID} has not stopped yet; see ${command("service ps", Spec.Name)}`,
      );
    }
  }
}
