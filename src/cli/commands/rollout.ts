/** `shoal service pause`, `resume`, `promote` and `abort` control an update in progress. */
import { failure } from "../../lib/errors.ts";
import type { ServiceJson } from "../../specs/engine-types.ts";
import { type Cli, printLine } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import { forEach } from "../each.ts";
import { escapeLine } from "../output/escape.ts";
import { pauseOrAbort } from "../output/progress.ts";

const pollIntervalMs = 200;

function command(name: string, summary: string, waits: boolean): CommandSpec {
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
  command(
    "abort",
    "Stop the release steps or canaries of an update and restore the previous spec",
    true,
  ),
  command("pause", "Stop an update from replacing more tasks", false),
  command("promote", "Accept the canaries of an update and replace the other tasks", true),
  command("resume", "Continue a paused update", false),
];

/** Prints the update's messages. Throws unless it ends in the state `expected`. */
async function waitForEnd(cli: Cli, reference: string, expected: string): Promise<void> {
  for (let lastMessage = ""; ; ) {
    const path = `/services/${encodeURIComponent(reference)}`;
    const { UpdateStatus: status } = await cli.engine().json<ServiceJson>("GET", path);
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
