/** Runs `shoal node reboot`. The leader performs the reboot, so it continues if the command ends. */

import { type Cli, printLine, terminalWidth, warn } from "../../../cli/cli.ts";
import { renderWrappedTable } from "../../../cli/output/table.ts";
import { limitRequest, pollUntil } from "../../../cli/polling.ts";
import { command, getText, type Message, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { adviseOnReboot } from "../model/advice.ts";
import { rebootMsMax, recoveryMsMax } from "../model/limits.ts";
import { type RebootJson, type RebootStatusJson, rebootsApiPath } from "../model/status.ts";

/** The leader's own deadlines end the wait earlier, unless the swarm cannot be reached. */
const waitMsMax = rebootMsMax + recoveryMsMax + 60_000;

const readStatus = (cli: Cli) =>
  cli
    .engine()
    .unversionedJson<RebootStatusJson>("GET", rebootsApiPath, { signal: limitRequest(cli) });

export async function rebootNode(
  cli: Cli,
  reference: string,
  { isForced, isDetached }: { readonly isForced: boolean; readonly isDetached: boolean },
): Promise<void> {
  const { ID, Hostname } = await cli
    .engine()
    .unversionedJson<RebootJson>("POST", `/shoal/v1/nodes/${reference}/reboot`, {
      query: { force: isForced ? "1" : null },
    });
  printLine(cli, `Rebooting ${Hostname}.`);
  if (isDetached) return;
  const reason = await pollUntil(cli, waitMsMax, async () => {
    const { Current, LastCompletedID } = await readStatus(cli);
    if (LastCompletedID === ID) return null;
    if (Current?.ID !== ID) throw failure("conflict", `The reboot of ${Hostname} was aborted.`);
    if (Current.State === "failed") throw failure("conflict", getText(describeFailure(Current)));
    return Current.State === "rebooting"
      ? `${Hostname} has not come back yet`
      : `${Hostname} is back, and the services are being checked`;
  }).finally(() => {
    if (cli.signal.aborted) warn(cli, 'The reboot continues. See "shoal node reboot --status".');
  });
  if (reason !== null) {
    throw failure(
      "unavailable",
      say`The result of the reboot of ${Hostname} is unknown: ${reason}. Run ${command("node reboot", null, { flags: ["--status"] })} on another manager.`,
    );
  }
  printLine(cli, `${Hostname} has rebooted, and the services are as healthy as before.`);
}

/** Returns exit code 1 if a reboot has failed. */
export async function showReboots(cli: Cli): Promise<number> {
  const { Window, WindowIsOpen, Current, Pending } = await readStatus(cli);
  const state = WindowIsOpen ? "open" : "closed";
  printLine(cli, `Reboot window: ${Window === "" ? "off" : `${Window} (${state})`}`);
  if (Current?.State === "failed") printLine(cli, getText(describeFailure(Current)));
  else if (Current !== null) printLine(cli, `${Current.Hostname} is ${Current.State}.`);
  else if (Pending.length === 0) printLine(cli, "No node requires a reboot.");
  if (Pending.length > 0) {
    const rows = Pending.map(({ Hostname, Reason }) => [Hostname, Reason]);
    cli.out.write(`\n${renderWrappedTable(["NODE", "WAITS BECAUSE"], rows, terminalWidth(cli))}`);
  }
  return Current?.State === "failed" ? 1 : 0;
}

export async function abortReboot(cli: Cli): Promise<void> {
  const { Hostname, State } = await cli
    .engine()
    .unversionedJson<RebootJson>("POST", `${rebootsApiPath}/abort`);
  const note = State === "rebooting" ? " A shutdown that has begun continues." : "";
  printLine(cli, `The reboot of ${Hostname} does not hold up other nodes any more.${note}`);
}

function describeFailure({ Hostname, Error: cause }: RebootJson): Message {
  return say`The reboot of ${Hostname} has failed: ${cause}. ${adviseOnReboot(Hostname)}`;
}
