/**
 * Divides the slots of a service into settled ones, which are only counted, and the others, whose
 * rows are read. The division follows the store's change logs, so a change costs as much in a large
 * service as in a small one. It is only a cache, and is built from the rows whenever it is unusable.
 */

import { type InstantMs, laterInstant } from "../../lib/clock.ts";
import { eachInSteps, type Steps, sortInSteps } from "../../lib/steps.ts";
import type { Service } from "../../model/service.ts";
import { slotKey, type Task } from "../../model/task.ts";
import { type ChangeLog, LoggedStamp, listChanges } from "../../store/change-log.ts";
import { SortedIds } from "../../store/sorted-ids.ts";
import type { View } from "../../store/types.ts";
import { ingressNetwork } from "../common/ingress.ts";
import { buildSlot, groupBySlot, type Slot } from "../common/slots.ts";
import { isEligibleForGlobalTask } from "./global-nodes.ts";
import { findSettlement, type SettledKind, type Settlement } from "./settled-slots.ts";
import { activeUpdateConfig } from "./update.ts";

export interface Census {
  /** The rows of the slots that are not settled, in ID order. */
  readonly tasks: readonly Task[];
  /** The keys of those slots. A global service also has one for each eligible node without a task. */
  readonly keys: readonly string[];
  /** The number of settled slots. Each has one task that runs and is ready. */
  readonly settledCount: number;
  readonly counts: Readonly<Record<SettledKind, number>>;
  /** The keys of the first outdated slots, as many as an update replaces at a time. */
  readonly nextOutdated: readonly string[];
}

/**
 * Returns null if all rows must be read, as for a job or for a view without change logs. A caller
 * whose result does not depend on the time passes null for `now`.
 */
export function* takeCensus(
  service: Service,
  view: View,
  now: InstantMs | null,
): Steps<Census | null> {
  const tasks = view.table("tasks").stamp("service", service.id);
  const { kind } = service.spec.mode;
  if (!(tasks instanceof LoggedStamp) || (kind !== "replicated" && kind !== "global")) return null;
  const nodes = view.table("nodes").stamp("all", "yes");
  const basis = { service, tasks, nodes, ingressId: ingressNetwork(view)?.id };
  const known = registers.get(tasks.log);
  const at = now ?? known?.settledAt ?? (0 as InstantMs);
  const updated = known === undefined ? null : yield* update(known, basis, view, at);
  return updated ?? (yield* build(basis, view, at));
}

/** Everything but the time on which it depends whether a slot is settled. */
interface Basis {
  readonly service: Service;
  readonly tasks: LoggedStamp;
  readonly nodes: object;
  readonly ingressId: string | undefined;
}

/** Slot numbers are padded to this length, so that they sort as text. */
const slotDigits = 16;
const registers = new WeakMap<ChangeLog, Register>();

/** What is known about the slots of one service. It holds no rows. */
class Register {
  basis: Basis;
  /** The time from which all settled slots are settled. The clock may be set back before it. */
  settledAt = 0 as InstantMs;
  readonly unsettled = new Set<string>();
  /** An object stores keys that are slot numbers as an array does, which a map would not. */
  readonly #kinds: Record<string, SettledKind | undefined> = Object.create(null);
  readonly #counts = { current: 0, outdated: 0, updated: 0, revived: 0 };
  readonly #outdated = new SortedIds();

  constructor(basis: Basis) {
    this.basis = basis;
  }

  get settledCount(): number {
    const { current, outdated, updated, revived } = this.#counts;
    return current + outdated + updated + revived;
  }

  set(key: string, state: SlotState): void {
    const previous = this.#kinds[key];
    if (previous !== undefined) {
      this.#kinds[key] = undefined;
      this.#counts[previous] -= 1;
      if (previous === "outdated") this.#outdated.delete(this.#toSortKey(key));
    }
    if (state === "unsettled") return void this.unsettled.add(key);
    this.unsettled.delete(key);
    if (state === "absent") return;
    this.#kinds[key] = state.kind;
    this.#counts[state.kind] += 1;
    if (state.kind === "outdated") this.#outdated.add(this.#toSortKey(key));
    this.settledAt = laterInstant(this.settledAt, state.at);
  }

  summarize(): Omit<Census, "tasks"> {
    const { service } = this.basis;
    const next = this.#outdated
      .read()
      .slice(0, activeUpdateConfig(service).parallelism || undefined);
    return {
      keys: [...this.unsettled],
      settledCount: this.settledCount,
      counts: { ...this.#counts },
      nextOutdated: isGlobal(service) ? next : next.map((key) => String(Number(key))),
    };
  }

  #toSortKey(key: string): string {
    return isGlobal(this.basis.service) ? key : key.padStart(slotDigits, "0");
  }
}

type SlotState = Settlement | "unsettled" | "absent";

function* build(basis: Basis, view: View, now: InstantMs): Steps<Census> {
  const { service } = basis;
  const register = new Register(basis);
  const slots = yield* groupBySlot(view.table("tasks").by("service", service.id));
  const tasks: Task[] = [];
  yield* eachInSteps(slots.values(), (slot) => {
    const state = examine(slot, service, view, now);
    register.set(slot.key, state);
    if (state === "unsettled") for (const task of slot.tasks) tasks.push(task);
  });
  yield* eachInSteps(isGlobal(service) ? view.table("nodes").all() : [], (node) => {
    if (!slots.has(node.id) && isEligibleForGlobalTask(node, service))
      register.set(node.id, "unsettled");
  });
  registers.set(basis.tasks.log, register);
  const summary = register.summarize();
  return { ...summary, tasks: yield* sortById(tasks) };
}

/** Returns null if the register cannot be used, or if building another costs no more. */
function* update(
  register: Register,
  basis: Basis,
  view: View,
  now: InstantMs,
): Steps<Census | null> {
  const { service } = basis;
  const earlier = register.basis;
  if (earlier.service !== service || earlier.ingressId !== basis.ingressId) return null;
  const keys = yield* listKeysToRead(register, basis, view);
  if (keys === null) return null;
  const states: [string, SlotState][] = [];
  const tasks: Task[] = [];
  yield* eachInSteps(keys, (key) => {
    const slot = readSlot(service, key, view);
    const state = examine(slot, service, view, now);
    states.push([key, state]);
    if (state === "unsettled") for (const task of slot.tasks) tasks.push(task);
  });
  // Between the steps, a reader of another view may have updated the register.
  if (register.basis !== earlier || now < register.settledAt) return null;
  register.basis = basis;
  for (const [key, state] of states) register.set(key, state);
  const summary = register.summarize();
  return { ...summary, tasks: yield* sortById(tasks) };
}

/** A register is not updated with more slots than this, because that happens in one step. */
const updatedSlotsMax = 16_384;

function* listKeysToRead(register: Register, basis: Basis, view: View): Steps<Set<string> | null> {
  const { service } = basis;
  const slotKeys = listChanges(register.basis.tasks, basis.tasks);
  const nodeIds = listChanges(register.basis.nodes, basis.nodes);
  if (slotKeys === null || nodeIds === null) return null;
  if (register.unsettled.size + slotKeys.length + nodeIds.length > updatedSlotsMax) return null;
  const keys = new Set([...register.unsettled, ...slotKeys, ...(isGlobal(service) ? nodeIds : [])]);
  if (isGlobal(service) || nodeIds.length === 0) return keys;
  const nodes = slotsByNode.get(view) ?? new Map<string, Map<string, string[]>>();
  slotsByNode.set(view, nodes);
  let readsLeft = register.settledCount;
  for (const nodeId of new Set(nodeIds)) {
    const isKnown = nodes.has(nodeId);
    readsLeft -= isKnown ? 1 : view.table("tasks").count("node", nodeId);
    if (readsLeft < 0) return null;
    if (!isKnown) {
      nodes.set(nodeId, listSlotsOnNode(nodeId, view));
      yield;
    }
    for (const key of nodes.get(nodeId)?.get(service.id) ?? []) keys.add(key);
  }
  return keys;
}

/** Periodic work examines all services in one view, and reads the tasks of a changed node once. */
const slotsByNode = new WeakMap<View, Map<string, Map<string, string[]>>>();

/** Returns the keys of the slots that have a task on the node, by service ID. */
function listSlotsOnNode(nodeId: string, view: View): Map<string, string[]> {
  const slots = new Map<string, string[]>();
  for (const task of view.table("tasks").by("node", nodeId)) {
    if (task.oneOff !== undefined) continue;
    const keys = slots.get(task.serviceId) ?? [];
    slots.set(task.serviceId, keys);
    keys.push(slotKey(task));
  }
  return slots;
}

export function readSlot({ id }: Service, key: string, view: View): Slot {
  return buildSlot(key, [...view.table("tasks").by("slot", `${id}/${key}`)]);
}

function examine(slot: Slot, service: Service, view: View, now: InstantMs): SlotState {
  if (slot.tasks.length === 0) {
    const node = isGlobal(service) ? view.table("nodes").get(slot.key) : undefined;
    return node !== undefined && isEligibleForGlobalTask(node, service) ? "unsettled" : "absent";
  }
  const settlement = findSettlement(slot, service, view, now);
  return settlement !== null && settlement.at <= now ? settlement : "unsettled";
}

function sortById(tasks: readonly Task[]): Steps<Task[]> {
  return sortInSteps(tasks, (a, b) => (a.id < b.id ? -1 : 1));
}

function isGlobal({ spec }: Service): boolean {
  return spec.mode.kind === "global";
}
