/** `shoal node drain` takes a node out of service and waits until its tasks and volumes have left. */

import type { ManagedVolumeJson } from "../../features/volumes/model/volume-types.ts";
import { command, say } from "../../lib/advice.ts";
import { failure } from "../../lib/errors.ts";
import type { NodeJson, TaskJson } from "../../specs/engine-types.ts";
import { type Cli, printLine, warn } from "../cli.ts";
import { DaemonError, filterQuery } from "../client.ts";
import { escapeLine } from "../output/escape.ts";
import { pauseOrAbort } from "../output/progress.ts";
import { ellipsis } from "../output/units.ts";

/** The interval at which the node's tasks are polled. */
const pollIntervalMs = 500;
const terminalStates = new Set([
  "complete",
  "shutdown",
  "failed",
  "rejected",
  "remove",
  "orphaned",
]);

/**
 * Waits until no task is left on the node, and the tasks of its volumes run elsewhere. Throws after
 * `timeoutMs`. Ctrl-C stops the wait but does not cancel the drain.
 */
export async function waitUntilDrained(cli: Cli, node: NodeJson, timeoutMs: number): Promise<void> {
  const name = escapeLine(node.Description?.Hostname ?? node.ID);
  const deadline = cli.now() + timeoutMs;
  let lastReport: readonly string[] = [];
  const seenVolumeIds = new Set<string>();
  for (;;) {
    const remaining = (await listTasks(cli, { node: { [node.ID]: true } })).filter(
      ({ Status: status }) => !terminalStates.has(status.State),
    );
    // A pinned volume holds the drain up only through its tasks.
    const allVolumes = await listVolumes(cli);
    const volumes = allVolumes.filter(({ NodeID }) => NodeID === node.ID);
    for (const { ID } of volumes) seenVolumeIds.add(ID);
    const leaving = volumes.filter(({ Mode, State }) => Mode === "follow" && State !== "missing");
    const stuck = describeStuckVolumes(node, leaving);
    if (stuck !== null)
      throw failure("failed-precondition", `node drain: ${stuck}; the node remains in drain mode`);
    const notices = volumes.flatMap(({ Notice }) => (Notice ? `  ${escapeLine(Notice)}` : []));
    const isEmpty = remaining.length === 0 && leaving.length === 0;
    const moved = allVolumes.filter(
      ({ ID, NodeID }) => seenVolumeIds.has(ID) && NodeID !== node.ID,
    );
    const starting = isEmpty ? await describeStarts(cli, moved) : [];
    if (isEmpty && starting.length === 0) {
      printLine(cli, `${name} is drained`);
      for (const { Name } of volumes)
        printLine(cli, `volume ${escapeLine(Name)} remains on ${name}`);
      for (const { Notice } of moved) if (Notice) warn(cli, `Warning: ${escapeLine(Notice)}`);
      return;
    }
    const pending = remaining.length > 0 ? await pendingReasons(cli, remaining) : [];
    const isCovered = (line: string) => notices.some((notice) => line.endsWith(notice.trim()));
    const reasons = [...notices, ...starting, ...pending.filter((line) => !isCovered(line))];
    const report = [`${formatTaskCount(remaining.length)} left on ${name}`, ...reasons];
    if (report.join() !== lastReport.join()) {
      // While volumes are moving, only the lines that have changed are printed.
      const lines =
        volumes.length > 0 ? report.filter((line) => !lastReport.includes(line)) : report;
      for (const line of lines) printLine(cli, line);
    }
    lastReport = report;
    if (cli.now() >= deadline && isEmpty) {
      throw failure(
        "unavailable",
        `node drain: the volumes have left ${name}, but their tasks do not run after ${timeoutMs / 1000} s; the node remains in drain mode`,
      );
    }
    if (cli.now() >= deadline && volumes.length > 0) {
      const names = volumes.map(({ Name }) => escapeLine(Name)).join(", ");
      throw failure(
        "unavailable",
        say`node drain: ${name} still has the volumes ${names} after ${timeoutMs / 1000} s; the node remains in drain mode, and ${command("volume ls")} shows what they wait for`,
      );
    }
    if (cli.now() >= deadline) {
      throw failure(
        "unavailable",
        `node drain: ${formatTaskCount(remaining.length)} still on ${name} after ${timeoutMs / 1000} s; the node remains in drain mode, and its tasks will stop once their replacements are running`,
      );
    }
    if (await pauseOrAbort(pollIntervalMs, cli.signal)) return;
  }
}

/** Returns why volumes that would follow their tasks cannot leave the node, or null. */
export function describeStuckVolumes(
  node: NodeJson,
  volumes: readonly ManagedVolumeJson[],
): string | null {
  const names = volumes
    .filter(({ NodeID, Mode }) => NodeID === node.ID && Mode === "follow")
    .map(({ Name }) => Name);
  if (names.length === 0 || !node.Status.Conditions?.some(({ Kind }) => Kind === "read-only-disk"))
    return null;
  return escapeLine(
    `the volumes ${names.join(", ")} cannot leave ${node.Description?.Hostname ?? node.ID}, because its disk is read-only; repair the disk, or power the node off and recover them`,
  );
}

/** Formats a task count with its verb, such as "1 task is" or "2 tasks are". */
export function formatTaskCount(count: number): string {
  return count === 1 ? "1 task is" : `${count} tasks are`;
}

/** Returns a line for each moved volume that is not ready, and for each of its services that is still starting. */
async function describeStarts(
  cli: Cli,
  volumes: readonly ManagedVolumeJson[],
): Promise<readonly string[]> {
  const lines = new Set<string>();
  for (const { State, Notice, NodeID, Node, Services } of volumes) {
    if (State === "activating") lines.add(Notice);
    for (const service of Services) {
      const tasks = await listTasks(cli, { service: { [service]: true } }).catch(
        (error: unknown) => {
          // The service has been removed meanwhile.
          if (error instanceof DaemonError && error.status === 404) return [];
          throw error;
        },
      );
      const isStarting = tasks.some(
        (task) =>
          (task.NodeID || NodeID) === NodeID &&
          !terminalStates.has(task.DesiredState) &&
          !terminalStates.has(task.Status.State) &&
          task.Status.State !== "running",
      );
      if (isStarting) lines.add(`waiting for service ${service} to start on ${Node}`);
    }
  }
  return [...lines].map((line) => `  ${escapeLine(line)}`);
}

/** Returns the reasons why the replacements for these tasks are still pending. */
async function pendingReasons(
  cli: Cli,
  remaining: readonly TaskJson[],
): Promise<readonly string[]> {
  const services = Object.fromEntries(
    remaining.map(({ ServiceID: id }) => [id ?? "", true as const]),
  );
  const reasons = (await listTasks(cli, { service: services }))
    .filter(({ Status: status }) => status.State === "pending" && status.Err)
    .map((task) => `  ${ellipsis(task.ID, 12)} is pending: ${task.Status.Err}`);
  return [...new Set(reasons)].sort();
}

/** A manager of an earlier release has no managed volumes, and no route for them. */
export async function listVolumes(cli: Cli): Promise<readonly ManagedVolumeJson[]> {
  try {
    return await cli.engine().unversionedJson<ManagedVolumeJson[]>("GET", "/shoal/v1/volumes");
  } catch (error) {
    if (error instanceof DaemonError && error.status === 404) return [];
    throw error;
  }
}

async function listTasks(
  cli: Cli,
  filters: Readonly<Record<string, Readonly<Record<string, true>>>>,
): Promise<readonly TaskJson[]> {
  return await cli
    .engine()
    .json<TaskJson[]>("GET", "/tasks", { query: { filters: filterQuery(filters) } });
}
