/** Records what only the rows tell: events, restarts, the sizes of volumes, and services without a task. */
import type { Steps } from "../../../lib/steps.ts";
import type { Change, View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { getVolumeStack } from "../../volumes/control/lookup.ts";
import { type HistoryEvent, limitEvents, type Measurements, type Subject } from "../model/batch.ts";
import { dayEventsMax } from "../model/limits.ts";
import { createPoint, type Period } from "../model/point.ts";
import { describeChange, listStoredEvents } from "./events.ts";

/** Every manager records the events, so that none is lost with the leader. Only the leader records numbers. */
export class SwarmMeter {
  readonly #startedAt: number;
  readonly #events = new Map<string, HistoryEvent>();
  /** By service ID. */
  readonly #restarts = new Map<string, number>();
  #hasReadRows = false;

  constructor(now: number) {
    this.#startedAt = now;
  }

  observe(changes: readonly Change[], view: View, isLeader: boolean): void {
    for (const change of changes) {
      const event = describeChange(change, view);
      if (event === null) continue;
      if (!this.#events.has(event.key) && this.#events.size < dayEventsMax)
        this.#events.set(event.key, event);
      // A manager that starts applies its log again.
      if (event.Kind === "restart" && isLeader && event.Time >= this.#startedAt) {
        this.#restarts.set(event.serviceId, (this.#restarts.get(event.serviceId) ?? 0) + 1);
      }
    }
  }

  *measure(
    into: Measurements,
    period: Period,
    view: View,
    isLeader: boolean,
  ): Steps<readonly HistoryEvent[]> {
    if (period.to === period.from) return [];
    const restarts = new Map(this.#restarts);
    this.#restarts.clear();
    const runningStacks = new Set<string>();
    const idle: [Subject, from: number][] = [];
    for (const { id, spec, meta } of isLeader || restarts.size > 0
      ? view.table("services").all()
      : []) {
      const subject = {
        kind: "service",
        id,
        name: spec.name,
        stack: getStack(spec.labels) ?? "",
        detail: "",
      } as const;
      const count = restarts.get(id);
      if (count)
        into.add(subject, createPoint({ from: period.to - 1, to: period.to }, { restarts: count }));
      if (yield* hasRunningTask(view, id)) runningStacks.add(subject.stack);
      else if (isLeader)
        idle.push([subject, Math.max(period.from, Math.floor(meta.createdAt / 1000))]);
      yield;
    }
    // These points tell a service that uses nothing from one that was not measured.
    for (const [subject, from] of idle) {
      const share = Number(runningStacks.has(subject.stack));
      into.spread(subject, { ...period, from }, (seconds) => ({
        othersRunSeconds: share * seconds,
      }));
      yield;
    }
    for (const volume of isLeader ? view.table("volumes").all() : []) {
      const { id, name, sizeBytes, nodeId } = volume;
      if (sizeBytes === null || view.table("nodes").get(nodeId ?? "")?.state !== "ready") continue;
      const subject = {
        kind: "volume",
        id,
        name,
        stack: getVolumeStack(view, volume) ?? "",
        detail: "",
      } as const;
      into.spread(subject, period, (seconds) => ({ disk: (sizeBytes / 1024) * seconds }));
      yield;
    }
    const stored = this.#hasReadRows ? [] : yield* listStoredEvents(view);
    const events = [...this.#events.values(), ...stored];
    this.#hasReadRows = true;
    this.#events.clear();
    return limitEvents(events, dayEventsMax);
  }
}

function* hasRunningTask(view: View, serviceId: string): Steps<boolean> {
  for (const { status } of view.table("tasks").by("service", serviceId)) {
    if (status.state === "running") return true;
    yield;
  }
  return false;
}
