/**
 * Checks the row changes in each log entry: task states never move backward, and no resource is
 * allocated twice.
 */

import { isExclusive } from "../../src/model/exclusive.ts";
import type { Network } from "../../src/model/network.ts";
import { isSuspended, type Task } from "../../src/model/task.ts";
import { isBefore, isTerminal } from "../../src/model/task-state.ts";
import type { Change, Committed } from "../../src/store/types.ts";
import { epoch, type World } from "../world.ts";
import { AllocationChecker } from "./allocations.ts";
import { BackendChecker } from "./backends.ts";
import { CopiesChecker } from "./copies.ts";
import { DataChecker } from "./data.ts";
import { FinishedSlotChecker } from "./finished-slots.ts";
import { JobChecker } from "./jobs.ts";
import { PriorityChecker } from "./priorities.ts";
import { StepChecker } from "./steps.ts";
import { StopChecker } from "./stops.ts";

/** Runs all row checkers once for each committed entry, in log order. */
export class RowChecker {
  readonly #world: World;
  readonly tasks: Map<string, Task> = new Map();
  readonly #allocations: AllocationChecker;
  readonly #jobs: JobChecker;
  readonly #finishedSlots: FinishedSlotChecker;
  readonly #copies: CopiesChecker;
  readonly backends: BackendChecker;
  readonly priorities: PriorityChecker;
  readonly stops: StopChecker;
  readonly data: DataChecker;
  readonly steps: StepChecker;
  readonly #vnis = new Map<number, string>();
  /** Returns the host on which the task's process is running, or null if it is not running. */
  findRunningHost: (taskId: string) => string | null = () => null;
  onChange: (change: Change) => void = () => {};

  constructor(world: World) {
    this.#world = world;
    this.#allocations = new AllocationChecker(world);
    this.#jobs = new JobChecker(world);
    this.#finishedSlots = new FinishedSlotChecker(world);
    this.#copies = new CopiesChecker(world);
    this.backends = new BackendChecker(world);
    this.priorities = new PriorityChecker(world);
    this.stops = new StopChecker(world, (taskId) => this.findRunningHost(taskId) !== null);
    this.data = new DataChecker(world);
    this.steps = new StepChecker(world);
  }

  committed({ index, changes }: Committed): void {
    this.#trace(index, changes);
    this.#allocations.committed(index, changes);
    // A one-off task belongs to no slot and to no run of a job.
    const slotChanges = changes.filter((change) => !isOneOff(change));
    this.#jobs.committed(index, slotChanges);
    this.#finishedSlots.committed(index, slotChanges);
    this.#copies.committed(index, slotChanges);
    this.backends.committed(changes);
    this.priorities.committed(index, changes);
    this.stops.committed(index, slotChanges);
    this.data.committed(index, slotChanges);
    this.steps.committed(index, changes);
    for (const change of changes) {
      if (change.table === "networks" && change.before !== null) {
        this.#vnis.delete(change.before.vni);
      }
    }
    for (const change of changes) {
      this.onChange(change);
      if (change.table === "tasks") this.#checkTask(index, change.before, change.after);
      if (change.table === "networks" && change.after !== null)
        this.#checkNetwork(index, change.after);
    }
  }

  #trace(index: number, changes: readonly Change[]): void {
    const { trace } = this.#world;
    if (trace === null) return;
    for (const change of changes) {
      trace(
        this.#world.now() - epoch,
        `index ${index}: ${change.table} ${summarizeChange(change)}`,
      );
    }
  }

  #checkTask(index: number, before: Task | null, after: Task | null): void {
    const id = (after ?? before)?.id ?? "";
    const fail = (reason: string): void => this.#world.fail(`index ${index}: task ${id} ${reason}`);
    if (after === null) {
      this.tasks.delete(id);
      const isRejected = before?.status.state === "rejected" && mayOutliveItsRow(before);
      const host = isRejected ? null : this.findRunningHost(id);
      if (host !== null) fail(`is deleted while it runs on ${host}`);
      return;
    }
    this.tasks.set(id, after);
    if (before !== null) {
      if (isBefore(after.desired, before.desired) && !isSuspended(before)) {
        fail(`is desired ${after.desired} after ${before.desired}`);
      }
      if (isBefore(after.status.state, before.status.state)) {
        fail(`is ${after.status.state} after ${before.status.state}`);
      }
      if (before.nodeId !== null && after.nodeId !== before.nodeId) {
        fail(`moves from node ${before.nodeId} to ${after.nodeId}`);
      }
      if (after.serviceId !== before.serviceId || after.slot !== before.slot)
        fail("changes its slot");
    }
    if (isTerminal(after.status.state)) {
      const ended = before === null || !isTerminal(before.status.state);
      const host = ended && !mayOutliveItsRow(after) ? this.findRunningHost(id) : null;
      if (host !== null) fail(`is ${after.status.state}, but its process runs on ${host}`);
    }
  }

  #checkNetwork(index: number, network: Network): void {
    const other = this.#vnis.get(network.vni);
    if (other !== undefined && other !== network.id) {
      this.#world.fail(
        `index ${index}: networks ${other} and ${network.id} share VNI ${network.vni}`,
      );
    }
    this.#vnis.set(network.vni, network.id);
  }
}

function isOneOff({ table, before, after }: Change): boolean {
  return table === "tasks" && (after ?? before)?.oneOff !== undefined;
}

/**
 * The managers end these tasks without their node. As in Docker, that includes a task whose node no
 * longer meets its constraints, but only if nothing depends on its having stopped.
 */
function mayOutliveItsRow(task: Task): boolean {
  if (task.status.state === "orphaned") return true;
  const isEnforced = task.status.message === "task rejected by constraint enforcer";
  const hasData = task.spec.container.mounts.some(({ kind }) => kind === "volume");
  return isEnforced && !hasData && !isExclusive(task.serviceLabels);
}

/** Formats the fields of a changed row that are most useful for diagnosing a violation. */
function summarizeChange(change: Change): string {
  if (change.after === null) return `${change.before?.id} deleted`;
  if (change.table === "nodes") {
    const { id, state, spec, silence } = change.after;
    return `${id} ${state} ${spec.availability} ${JSON.stringify(silence ?? null)}`;
  }
  if (change.table === "services") {
    const { id, spec, specVersion, updateStatus } = change.after;
    return `${id} version ${specVersion} ${JSON.stringify(spec.mode)} ${updateStatus?.state ?? ""}`;
  }
  if (change.table === "volumes") {
    const { id, name, state, nodeId, copyId, transfer, copies } = change.after;
    const details = JSON.stringify({ transfer: transfer ?? undefined, copies });
    return `${id} ${name} ${state} on ${nodeId} as ${copyId} ${details}`;
  }
  if (change.table !== "tasks") return change.after.id;
  const { id, serviceId, slot, nodeId, status, desired, stopReason, suspension, data, oneOff } =
    change.after;
  const details = JSON.stringify({ stopReason, suspension, data: data?.nodeId, oneOff });
  return `${id} ${serviceId}/${slot} on ${nodeId} ${status.state}, desired ${desired} ${details}`;
}
