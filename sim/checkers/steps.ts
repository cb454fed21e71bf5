/**
 * Checks that release steps run in order, at most once for each change of their service, and before
 * any task of their version. A running step is stopped only at its deadline, or with its node or service.
 */
import { shoalLabels } from "../../src/model/labels.ts";
import type { Task } from "../../src/model/task.ts";
import { isTerminal } from "../../src/model/task-state.ts";
import type { Change } from "../../src/store/types.ts";
import type { World } from "../world.ts";

export class StepChecker {
  readonly #world: World;
  /** The steps that were told to start, as `SERVICE/SPEC VERSION/NUMBER`. */
  readonly #started = new Set<string>();
  /** The steps that have succeeded, as `SERVICE/VERSION/NUMBER`. The last one also as `SERVICE/VERSION`. */
  readonly #succeeded = new Set<string>();
  /** The services with release steps, by ID. */
  readonly #services = new Set<string>();
  readonly #downNodes = new Set<string>();
  /** The number of steps that have succeeded. */
  successCount = 0;

  constructor(world: World) {
    this.#world = world;
  }

  committed(index: number, changes: readonly Change[]): void {
    for (const { table, before, after } of changes) {
      if (table === "nodes" && after?.state !== "ready")
        this.#downNodes.add((after ?? before)?.id ?? "");
      if (table !== "services") continue;
      if (after?.spec.labels[shoalLabels.preStart.key] !== undefined) this.#services.add(after.id);
      else this.#services.delete(before?.id ?? "");
    }
    for (const { table, before, after } of changes) {
      if (table !== "tasks" || after === null) continue;
      const problem =
        after.oneOff === undefined ? this.#checkReplica(after) : this.#checkStep(before, after);
      if (problem !== null) this.#world.fail(`index ${index}: task ${after.id} ${problem}`);
    }
  }

  #checkReplica(task: Task): string | null {
    const version = nameVersion(task);
    const isDue = task.desired === "running" && this.#services.has(task.serviceId);
    if (!isDue || !hasVersion(task) || this.#succeeded.has(version)) return null;
    return `may start before the release steps of ${version} have succeeded`;
  }

  #checkStep(before: Task | null, task: Task): string | null {
    if (task.oneOff?.kind !== "step") return null;
    const { number, count } = task.oneOff;
    const version = nameVersion(task);
    if (task.desired === "running" && before?.desired !== "running") {
      const key = `${task.serviceId}/${task.specVersion}/${number}`;
      if (this.#started.has(key)) return `repeats the release step ${key}`;
      this.#started.add(key);
      const isInOrder = number === 1 || this.#succeeded.has(`${version}/${number - 1}`);
      return isInOrder ? null : `is release step ${number}, but the one before has not succeeded`;
    }
    if (task.status.state === "complete" && before?.status.state !== "complete") {
      this.successCount += 1;
      this.#succeeded.add(`${version}/${number}`);
      if (number === count) this.#succeeded.add(version);
    }
    const isStopped =
      task.status.state === "running" &&
      isTerminal(task.desired) &&
      before !== null &&
      !isTerminal(before.desired);
    const mayStop =
      task.stopReason === "job-timeout" ||
      task.stopReason === "aborted" ||
      !this.#services.has(task.serviceId) ||
      this.#downNodes.has(task.nodeId ?? "");
    return isStopped && !mayStop ? "is a running release step, and is stopped" : null;
  }
}

/** The workload sets this variable. The soak has its own judge, which also knows its commands. */
const readVersion = ({ spec }: Task) =>
  spec.container.env.find((entry) => entry.startsWith("VERSION="));
const hasVersion = (task: Task) => readVersion(task) !== undefined;
const nameVersion = (task: Task) => `${task.serviceId}/${readVersion(task) ?? ""}`;
