/** Checks the rows as each entry changes them: nothing goes back, nothing is given out twice. */

import type { Network } from "../../src/model/network.ts";
import { isSuspended, type Task } from "../../src/model/task.ts";
import { isBefore, isTerminal } from "../../src/model/task-state.ts";
import type { Change, Committed } from "../../src/store/types.ts";
import { epoch, type World } from "../world.ts";
import { BackendChecker } from "./backends.ts";
import { CopiesChecker } from "./copies.ts";
import { DataChecker } from "./data.ts";
import { FinishedSlotChecker } from "./finished-slots.ts";
import { HoldingChecker } from "./holdings.ts";
import { JobChecker } from "./jobs.ts";
import { PriorityChecker } from "./priorities.ts";
import { StopChecker } from "./stops.ts";

/** Follows the one history, each entry once. */
export class RowChecker {
  readonly #world: World;
  readonly tasks: Map<string, Task> = new Map();
  readonly #holdings: HoldingChecker;
  readonly #jobs: JobChecker;
  readonly #finishedSlots: FinishedSlotChecker;
  readonly #copies: CopiesChecker;
  readonly backends: BackendChecker;
  readonly priorities: PriorityChecker;
  readonly stops: StopChecker;
  readonly data: DataChecker;
  readonly #vnis = new Map<number, string>();
  /** The process of this task runs on this node. */
  runsOn: (taskId: string) => string | null = () => null;

  constructor(world: World) {
    this.#world = world;
    this.#holdings = new HoldingChecker(world);
    this.#jobs = new JobChecker(world);
    this.#finishedSlots = new FinishedSlotChecker(world);
    this.#copies = new CopiesChecker(world);
    this.backends = new BackendChecker(world);
    this.priorities = new PriorityChecker(world);
    this.stops = new StopChecker(world, (taskId) => this.runsOn(taskId) !== null);
    this.data = new DataChecker(world);
  }

  committed({ index, changes }: Committed): void {
    this.#trace(index, changes);
    this.#holdings.committed(index, changes);
    this.#jobs.committed(index, changes);
    this.#finishedSlots.committed(index, changes);
    this.#copies.committed(index, changes);
    this.backends.committed(changes);
    this.priorities.committed(index, changes);
    this.stops.committed(index, changes);
    this.data.committed(index, changes);
    for (const change of changes) {
      if (change.table === "networks" && change.before !== null) {
        this.#vnis.delete(change.before.vni);
      }
    }
    for (const change of changes) {
      if (change.table === "tasks") this.#task(index, change.before, change.after);
      if (change.table === "networks" && change.after !== null) this.#network(index, change.after);
    }
  }

  #trace(index: number, changes: readonly Change[]): void {
    const { trace } = this.#world;
    if (trace === null) return;
    for (const change of changes) {
      trace(this.#world.now() - epoch, `index ${index}: ${change.table} ${summaryOf(change)}`);
    }
  }

  #task(index: number, before: Task | null, now: Task | null): void {
    const id = (now ?? before)?.id ?? "";
    const bad = (what: string): void => this.#world.fail(`index ${index}: task ${id} ${what}`);
    if (now === null) {
      this.tasks.delete(id);
      const host = this.runsOn(id);
      if (host !== null) bad(`is deleted while it runs on ${host}`);
      return;
    }
    this.tasks.set(id, now);
    if (before !== null) {
      if (isBefore(now.desired, before.desired) && !isSuspended(before)) {
        bad(`is desired ${now.desired} after ${before.desired}`);
      }
      if (isBefore(now.status.state, before.status.state)) {
        bad(`is ${now.status.state} after ${before.status.state}`);
      }
      if (before.nodeId !== null && now.nodeId !== before.nodeId) {
        bad(`moves from node ${before.nodeId} to ${now.nodeId}`);
      }
      if (now.serviceId !== before.serviceId || now.slot !== before.slot) bad("changes its slot");
    }
    if (isTerminal(now.status.state)) {
      const ended = before === null || !isTerminal(before.status.state);
      const host = ended && now.status.state !== "orphaned" ? this.runsOn(id) : null;
      if (host !== null) bad(`is ${now.status.state}, but its process runs on ${host}`);
    }
  }

  #network(index: number, network: Network): void {
    const other = this.#vnis.get(network.vni);
    if (other !== undefined && other !== network.id) {
      this.#world.fail(
        `index ${index}: networks ${other} and ${network.id} share VNI ${network.vni}`,
      );
    }
    this.#vnis.set(network.vni, network.id);
  }
}

/** Returns the fields of a changed row that explain most violations. */
function summaryOf(change: Change): string {
  if (change.after === null) return `${change.before?.id} deleted`;
  if (change.table === "nodes") {
    const { id, state, spec, silence } = change.after;
    return `${id} ${state} ${spec.availability} ${JSON.stringify(silence ?? null)}`;
  }
  if (change.table === "services") {
    const { id, spec, specVersion, updateStatus } = change.after;
    return `${id} version ${specVersion} ${JSON.stringify(spec.mode)} ${updateStatus?.state ?? ""}`;
  }
  if (change.table !== "tasks") return change.after.id;
  const { id, serviceId, slot, nodeId, status, desired, stopReason, suspension, data } =
    change.after;
  const more = JSON.stringify({ stopReason, suspension, data: data?.nodeId });
  return `${id} ${serviceId}/${slot} on ${nodeId} ${status.state}, desired ${desired} ${more}`;
}
