/** Runs and describes the swarm's backups to its repository. */
import { setTimeout as delay } from "node:timers/promises";
import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import { DaemonError } from "../../../cli/client.ts";
import { escapeLine, escapeValues } from "../../../cli/output/escape.ts";
import { timeAgo } from "../../../cli/output/units.ts";
import { failure } from "../../../lib/errors.ts";
import { type SwarmBackupStatusJson, swarmBackupsApiPath } from "../model/status.ts";

const pollIntervalMs = 500;
const progressIntervalMs = 30_000;
/** How long the command waits for a leader. A new one continues the backup. */
const outageMsMax = 60_000;
const infoTimeoutMs = 3_000;

/** Queues a backup and waits for it. The leader limits its duration, and Ctrl-C only ends the wait. */
export async function backUpToRepository(cli: Cli): Promise<void> {
  const { ID } = await cli.engine().unversionedJson<{ ID: string }>("POST", swarmBackupsApiPath);
  const startedAt = performance.now();
  let [answeredAt, reportedAt] = [startedAt, startedAt];
  for (;;) {
    const status = await readStatus(cli, cli.signal).catch((error: unknown) => {
      const isTemporary = error instanceof DaemonError && error.code === "unavailable";
      if (!isTemporary || performance.now() - answeredAt > outageMsMax) throw error;
      return null;
    });
    if (status !== null) answeredAt = performance.now();
    if (status?.PendingIDs.includes(ID) === false) return reportResult(cli, ID, status);
    if (performance.now() - reportedAt > progressIntervalMs) {
      reportedAt = performance.now();
      warn(cli, `Still backing up the swarm (${Math.round((reportedAt - startedAt) / 1_000)} s)`);
    }
    await delay(pollIntervalMs, undefined, { signal: cli.signal });
  }
}

function reportResult(
  cli: Cli,
  id: string,
  { Last, Failure, Secret }: SwarmBackupStatusJson,
): void {
  if (Last?.ID !== id) {
    const reason =
      Failure?.Reason ??
      (Secret === "" ? "backups were switched off" : "another backup took its place");
    throw failure("unavailable", `the backup of the swarm failed: ${escapeLine(reason)}`);
  }
  const images = Last.Images === 1 ? "1 image" : `${Last.Images} images`;
  printLine(
    cli,
    `Created snapshot ${Last.Snapshot.slice(0, 8)} with the swarm's state and ${images}.`,
  );
  if (Last.Warning !== "") warn(cli, `WARNING: ${escapeLine(Last.Warning)}`);
}

/** Returns the lines for `shoal info`. There are none for a user, without a leader, or in an earlier release. */
export async function readBackupLines(cli: Cli): Promise<readonly string[]> {
  const status = await readStatus(cli, AbortSignal.timeout(infoTimeoutMs)).catch(() => null);
  return status?.Exposure === undefined ? [] : formatBackupLines(escapeValues(status), cli.now());
}

export function formatBackupLines(status: SwarmBackupStatusJson, nowMs: number): readonly string[] {
  const { Secret, Schedule, Last, Exposure, IsDrill } = status;
  if (IsDrill) return ["  Backup: none, because this swarm is a drill"];
  const ago = (time: string) => timeAgo(time, nowMs).toLowerCase();
  return [
    `  Backup: ${Secret === "" ? "off" : `${Secret}, on the schedule ${Schedule}`}`,
    ...(Last === null ? [] : [`   Last: ${ago(Last.At)}, snapshot ${Last.Snapshot.slice(0, 8)}`]),
    "   A loss of all nodes would lose:",
    ...Exposure.map(({ Subject, Since, Note }) => {
      const loss = Since === null ? "everything" : `the changes since ${ago(Since)}`;
      return `    ${Subject}: ${loss}${Note === "" ? "" : ` (${Note})`}`;
    }),
  ];
}

function readStatus(cli: Cli, signal: AbortSignal): Promise<SwarmBackupStatusJson> {
  return cli.engine().unversionedJson("GET", swarmBackupsApiPath, { signal });
}
