/**
 * Shows a service's progress like the Docker CLI: an overall count, one line per task, and then the
 * verification phase.
 */

import { failure } from "../../lib/errors.ts";
import type { NodeJson, ServiceJson, TaskJson } from "../../specs/engine-types.ts";
import type { Cli } from "../cli.ts";
import { filterQuery } from "../client.ts";
import { escapeLine } from "./escape.ts";
import { ellipsis } from "./units.ts";

/** The polling interval, which is the same as in the Docker CLI. */
const pollIntervalMs = 200;
/** Per-task progress lines are shown only for services with at most this many tasks. */
const barsMax = 20;
/**
 * How long a service must stay up to count as converged, unless it sets an update monitor period.
 */
const defaultMonitorNs = 5e9;
const activeStates = [
  "new",
  "pending",
  "assigned",
  "accepted",
  "ready",
  "preparing",
  "starting",
  "running",
];
/** Terminal states, which rank above all other states. */
const terminalStates = ["complete", "shutdown", "failed", "rejected", "remove", "orphaned"];

/**
 * Waits until the service has been converged for its monitor period, or until Ctrl-C is pressed.
 * Throws `failed-precondition` if its update is paused. `quiet` suppresses progress output.
 */
export async function waitForService(cli: Cli, serviceId: string, quiet: boolean): Promise<void> {
  const lines = new ProgressLines(cli, quiet);
  let convergedAt: number | null = null;
  let isRollingBack = false;
  for (;;) {
    const service = await cli.engine().json<ServiceJson>("GET", `/services/${serviceId}`, {
      query: { insertDefaults: "false" },
    });
    const monitorMs = (service.Spec.UpdateConfig?.Monitor || defaultMonitorNs) / 1e6;
    const message = escapeLine(service.UpdateStatus?.Message ?? "");
    switch (service.UpdateStatus?.State) {
      case "paused":
        throw failure("failed-precondition", `service update paused: ${message}`);
      case "rollback_paused":
        throw failure("failed-precondition", `service rollback paused: ${message}`);
      case "rollback_started":
        if (!isRollingBack && message !== "") lines.set("rollback", message);
        isRollingBack = true;
        break;
      case "rollback_completed":
        isRollingBack = true;
        break;
      case "updating":
        isRollingBack = false;
        break;
      default:
        break;
    }
    if (convergedAt !== null && cli.now() - convergedAt >= monitorMs) {
      lines.set("verify", `Service ${service.ID} converged`);
      if (isRollingBack && message !== "") lines.set("rollback", message);
      return;
    }
    const [tasks, nodes] = await Promise.all([
      cli.engine().json<TaskJson[]>("GET", "/tasks", {
        query: {
          filters: filterQuery({ service: { [service.ID]: true }, "_up-to-date": { true: true } }),
        },
      }),
      cli.engine().json<NodeJson[]>("GET", "/nodes"),
    ]);
    const activeNodes = new Set(
      nodes.filter((node) => node.Status.State !== "down").map((node) => node.ID),
    );
    // Completed tasks stay completed, so a job needs no verification phase.
    if (service.JobStatus !== undefined && showJob(lines, service, tasks)) return;
    const isConverged =
      service.JobStatus === undefined &&
      showTasks(lines, service, tasks, activeNodes, isRollingBack);
    if (isConverged) {
      convergedAt ??= cli.now();
      const secondsLeft = Math.floor((monitorMs - (cli.now() - convergedAt)) / 1000) + 1;
      if (secondsLeft > 0)
        lines.set("verify", `Waiting ${secondsLeft} seconds to verify that tasks are stable...`);
    } else {
      if (convergedAt !== null) lines.set("verify", "Detected task failure");
      convergedAt = null;
    }
    if (await pauseOrAbort(pollIntervalMs, cli.signal)) {
      if (!isConverged) {
        cli.out.write("Operation continuing in background.\n");
        cli.out.write(`Use \`docker service ps ${serviceId}\` to check progress.\n`);
      }
      return;
    }
  }
}

/** Shows task progress, and returns whether the desired number of tasks is running. */
function showTasks(
  lines: ProgressLines,
  service: ServiceJson,
  tasks: readonly TaskJson[],
  activeNodes: ReadonlySet<string>,
  isRollingBack: boolean,
): boolean {
  const mode = service.Spec.Mode;
  const isGlobal = mode.Global !== undefined || mode.GlobalJob !== undefined;
  const current = new Map<string, TaskJson>();
  for (const task of tasks) {
    const key = isGlobal ? (task.NodeID ?? "") : String(task.Slot ?? 0);
    const other = current.get(key);
    if (task.NodeID && !activeNodes.has(task.NodeID)) continue;
    if (isGlobal && !task.NodeID) continue;
    if (other === undefined || isMoreCurrent(task, other)) current.set(key, task);
  }
  const desiredCount = isGlobal
    ? [...current.values()].filter((task) => !terminalStates.includes(task.DesiredState)).length
    : (mode.Replicated?.Replicas ?? mode.ReplicatedJob?.TotalCompletions ?? 0);
  if (isGlobal && desiredCount === 0 && activeNodes.size > 0 && tasks.length === 0) {
    lines.set("overall progress", "waiting for new tasks");
    return false;
  }
  if (!isGlobal && service.UpdateStatus?.State !== "updating")
    fillVacantSlots(current, desiredCount);
  const running = [...current].filter(
    ([key, task]) =>
      (isGlobal || Number(key) <= desiredCount) &&
      (task.Status.State === "running" ||
        (service.Spec.Mode.ReplicatedJob !== undefined && task.Status.State === "complete")) &&
      !terminalStates.includes(task.DesiredState),
  ).length;
  const prefix = isRollingBack ? "rolling back update: " : "";
  lines.set("overall progress", `${prefix}${running} out of ${desiredCount} tasks`);
  if (desiredCount <= barsMax) {
    const keys = isGlobal
      ? [...current.keys()].sort()
      : Array.from({ length: desiredCount }, (_, index) => String(index + 1));
    for (const key of keys) {
      const task = current.get(key);
      const id = isGlobal ? ellipsis(key, 13).replace("…", "") : `${key}/${desiredCount}`;
      lines.setTaskProgress(id, task?.Status.State ?? "", task?.Status.Err ?? "");
    }
  }
  return running === desiredCount;
}

/** Moves the tasks in higher slots to the vacant lower ones, which scaling or a blue-green update leaves. */
function fillVacantSlots(current: Map<string, TaskJson>, desiredCount: number): void {
  const isWanted = (task?: TaskJson) =>
    task !== undefined && !terminalStates.includes(task.DesiredState);
  const higher = [...current.values()]
    .filter((task) => (task.Slot ?? 0) > desiredCount && isWanted(task))
    .sort((a, b) => (b.Slot ?? 0) - (a.Slot ?? 0));
  for (let slot = 1; slot <= desiredCount; slot += 1) {
    const task = isWanted(current.get(String(slot))) ? undefined : higher.pop();
    if (task !== undefined) current.set(String(slot), task);
  }
}

/** Shows job progress, and returns whether the job is complete. */
function showJob(lines: ProgressLines, service: ServiceJson, tasks: readonly TaskJson[]): boolean {
  const { ReplicatedJob: replicated } = service.Spec.Mode;
  const current = new Map<string, TaskJson>();
  for (const task of tasks) {
    if (task.JobIteration?.Index !== service.JobStatus?.JobIteration.Index) continue;
    const key = replicated === undefined ? (task.NodeID ?? "") : String((task.Slot ?? 0) + 1);
    const other = current.get(key);
    if (other === undefined || stateRank(task.Status.State) < stateRank(other.Status.State)) {
      current.set(key, task);
    }
  }
  const total = replicated?.TotalCompletions ?? current.size;
  const isComplete = (task: TaskJson): boolean => task.Status.State === "complete";
  const completed = [...current.values()].filter(isComplete).length;
  lines.set("job progress", `${completed} out of ${total} complete`);
  if (total <= barsMax) {
    for (const [key, { Status: status }] of current) {
      const id = replicated === undefined ? ellipsis(key, 13).replace("…", "") : `${key}/${total}`;
      lines.setTaskProgress(id, status.State, status.Err ?? "");
    }
  }
  // A global job has no tasks until the orchestrator has processed it.
  return completed === total && (total > 0 || replicated !== undefined);
}

/**
 * Returns whether `task` is more current than another task in the same slot. The earlier desired
 * state wins, and then the later actual state.
 */
function isMoreCurrent(task: TaskJson, other: TaskJson): boolean {
  const desiredOrder = stateRank(task.DesiredState) - stateRank(other.DesiredState);
  if (desiredOrder !== 0) return desiredOrder < 0;
  return stateRank(task.Status.State) > stateRank(other.Status.State);
}
function stateRank(state: string): number {
  const index = activeStates.indexOf(state);
  return index >= 0 ? index : activeStates.length + terminalStates.indexOf(state);
}

/**
 * Named progress lines. On a terminal, they are redrawn in place. Otherwise, each change is printed
 * as a new line.
 */
class ProgressLines {
  readonly #cli: Cli;
  readonly #quiet: boolean;
  readonly #lines = new Map<string, string>();

  constructor(cli: Cli, quiet: boolean) {
    this.#cli = cli;
    this.#quiet = quiet;
  }
  set(id: string, text: string): void {
    const line = escapeLine(`${id}: ${text}`);
    if (this.#quiet || this.#lines.get(id) === line) return;
    const { out } = this.#cli.raw;
    if (out.isTTY !== true) {
      this.#lines.set(id, line);
      out.write(`${line} \n`);
      return;
    }
    const isNew = !this.#lines.has(id);
    this.#lines.set(id, line);
    const index = [...this.#lines.keys()].indexOf(id);
    const linesUp = this.#lines.size - index - (isNew ? 1 : 0);
    const truncatedLine = ellipsis(line, (out.columns ?? 80) - 1);
    if (isNew) out.write(`\x1b[2K\r${truncatedLine}\n`);
    else out.write(`\x1b[${linesUp}A\x1b[2K\r${truncatedLine}\x1b[${linesUp}B\r`);
  }
  setTaskProgress(id: string, state: string, error: string): void {
    const isTty = this.#cli.out.isTTY === true;
    if (error !== "") this.set(id, error.replace(/\n.*/s, ""));
    else if (isTty && state !== "") this.set(id, `${state.padEnd(9)} ${renderBar(state)}`);
    // Without a terminal, the Docker CLI prints the task's label but no bar.
    else this.set(id, " ");
  }
}

function renderBar(state: string): string {
  const width = 50;
  const fraction = Math.min(1, (stateRank(state) + 2) / 9);
  const filled = Math.round(fraction * width);
  return `[${"=".repeat(filled)}${filled < width ? `>${" ".repeat(width - filled - 1)}` : ""}]`;
}

/** Resolves after `ms` with false, or with true as soon as `signal` is aborted. */
export function pauseOrAbort(ms: number, signal: AbortSignal): Promise<boolean> {
  if (signal.aborted) return Promise.resolve(true);
  return new Promise((resolve) => {
    const abort = (): void => {
      clearTimeout(timer);
      resolve(true);
    };
    const timer = setTimeout(() => {
      signal.removeEventListener("abort", abort);
      resolve(false);
    }, ms);
    signal.addEventListener("abort", abort, { once: true });
  });
}
