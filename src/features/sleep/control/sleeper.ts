/**
 * The leader's part in sleep and wake. An idle service first gets the phase `closing`, in which the
 * nodes hold its new connections and count the others. It goes to sleep only if all nodes have found
 * none, and any other outcome cancels the attempt.
 */

import { abbreviate } from "../../../lib/abbreviate.ts";
import { after, type Clock, type InstantMs, laterInstant } from "../../../lib/clock.ts";
import { parseIpv4 } from "../../../lib/ipv4.ts";
import { parseIpv6 } from "../../../lib/ipv6.ts";
import type { Random } from "../../../lib/random.ts";
import { wakeService } from "../../../manager/orchestrator/sleep.ts";
import { readScalePolicy } from "../../../model/scale-policy.ts";
import type { Service } from "../../../model/service.ts";
import { canSleep, isAsleep, readSleep } from "../../../model/sleep.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action, Change, View } from "../../../store/types.ts";
import type { SleepToManager } from "../../../wire/sleep.ts";
import { withReplicas } from "../../scaling/model/count.ts";
import * as limits from "../model/limits.ts";
import type { Wakefulness } from "../model/status.ts";
import { checkSleep, describeNode, findUnfinishedWork, type SleepFacts } from "./obstacles.ts";

export interface SleeperOptions {
  readonly view: () => View;
  /** Queues a write, which replaces a queued one with the same key and is retried after a conflict. */
  readonly write: (key: string, write: (view: View) => Action | null) => void;
  readonly facts: SleepFacts;
  /** Returns when a node last reported a client of the service, or null if none has. */
  readonly getLastTrafficAt: (serviceId: string) => InstantMs | null;
  /** The monotonic clock. */
  readonly clock: Clock;
  readonly wallClock: Clock;
  readonly random: Random;
}

interface AwakeService {
  /** The last time at which the service was known to be in use, apart from the nodes' reports. */
  activeAt: InstantMs;
  retryAt: InstantMs;
  obstacle: string | null;
}

interface Attempt {
  readonly id: string;
  readonly deadline: InstantMs;
  /** The nodes that have not answered. */
  readonly nodeIds: Set<string>;
}

export class Sleeper {
  readonly #options: SleeperOptions;
  /** By service ID. A new leader starts every idle time again. */
  readonly #awake = new Map<string, AwakeService>();
  readonly #attempts = new Map<string, Attempt>();
  #cancelCheck: (() => void) | null = null;

  constructor(options: SleeperOptions) {
    this.#options = options;
  }

  start(): void {
    for (const service of this.#options.view().table("services").by("scaled", "yes")) {
      this.#track(service, true);
      // The answers to the previous leader are lost.
      if (readSleep(service)?.phase === "closing") this.#cancel(service.id, null);
    }
  }

  stop(): void {
    this.#cancelCheck?.();
  }

  /** Returns null unless the service can sleep and is awake. */
  describe(serviceId: string): Wakefulness | null {
    const state = this.#awake.get(serviceId);
    if (state === undefined) return null;
    const idleMs = this.#options.clock.now() - this.#getIdleSince(serviceId, state);
    return { idleMs, obstacle: state.obstacle };
  }

  observe({ table, before, after: row }: Change): void {
    if (table === "tasks" && row?.status.state === "running") {
      // The idle time of a service that is slow to start begins when it can serve.
      if (before?.status.state !== "running") this.#markActive(row.serviceId);
    }
    if (table !== "services") return;
    if (row === null) {
      if (before !== null) this.#forget(before.id);
      return;
    }
    this.#track(row, before?.specVersion !== row.specVersion);
    const sleep = before && readSleep(before);
    // A user can end an attempt too.
    if (readSleep(row) === null && this.#attempts.get(row.id)?.id === sleep?.id) {
      this.#attempts.delete(row.id);
    }
  }

  receive(nodeId: string, message: SleepToManager): void {
    const node = this.#options.view().table("nodes").get(nodeId);
    if (node === undefined || typeof message.serviceId !== "string") return;
    if (message.kind === "sleep-answer") {
      this.#receiveAnswer(nodeId, describeNode(node), message);
    } else if (isAddress(message.client)) {
      this.#wake(message.serviceId, `${message.client} through ${describeNode(node)}`);
    }
  }

  #receiveAnswer(
    nodeId: string,
    nodeName: string,
    { serviceId, attemptId, answer }: Extract<SleepToManager, { readonly kind: "sleep-answer" }>,
  ): void {
    const { clock, view } = this.#options;
    const attempt = this.#attempts.get(serviceId);
    const service = view().table("services").get(serviceId);
    if (attempt?.id !== attemptId || attempt === undefined || service === undefined) return;
    if (answer?.kind !== "idle") {
      const reason = abbreviate(String(answer?.reason), limits.problemLengthMax);
      this.#cancel(serviceId, `${nodeName} ${reason}`);
    } else if (answer.idleMs !== null && !(answer.idleMs >= getIdleMs(service))) {
      // The node also knows of the clients in reports that were lost.
      this.#markActive(serviceId, after(clock.now(), -(Math.max(0, answer.idleMs) || 0)));
      this.#cancel(serviceId, null);
    } else if (attempt.nodeIds.delete(nodeId) && attempt.nodeIds.size === 0) {
      this.#write(serviceId, (row, current) => this.#finishAttempt(row, current, attempt));
    }
  }

  #finishAttempt(service: Service, view: View, attempt: Attempt): Action | null {
    const { clock, wallClock } = this.#options;
    const sleep = readSleep(service);
    if (sleep?.id !== attempt.id || sleep.phase !== "closing") return null;
    // The nodes hold the connections only for a limited time.
    if (clock.now() > attempt.deadline || findUnfinishedWork(service, view) !== null) {
      return updateRow("services", service, { sleep: null });
    }
    return updateRow("services", service, {
      spec: withReplicas(service.spec, 1),
      sleep: { ...sleep, phase: "asleep", since: wallClock.now() },
    });
  }

  #track(service: Service, isActive: boolean): void {
    if (!canSleep(service.spec.labels) || isAsleep(service)) {
      this.#forget(service.id);
      return;
    }
    const now = this.#options.clock.now();
    if (isActive || !this.#awake.has(service.id)) {
      this.#awake.set(service.id, { activeAt: now, retryAt: now, obstacle: null });
    }
    this.#scheduleCheck();
  }

  #forget(serviceId: string): void {
    this.#awake.delete(serviceId);
    this.#attempts.delete(serviceId);
  }

  #markActive(serviceId: string, at: InstantMs = this.#options.clock.now()): void {
    const state = this.#awake.get(serviceId);
    if (state !== undefined) state.activeAt = laterInstant(state.activeAt, at);
  }

  #getIdleSince(serviceId: string, { activeAt }: AwakeService): InstantMs {
    return laterInstant(activeAt, this.#options.getLastTrafficAt(serviceId) ?? activeAt);
  }

  #scheduleCheck(): void {
    const { clock } = this.#options;
    this.#cancelCheck ??= clock.wakeAt(after(clock.now(), limits.idleCheckMs), () => {
      this.#cancelCheck = null;
      this.#check();
      if (this.#awake.size > 0) this.#scheduleCheck();
    });
  }

  #check(): void {
    const view = this.#options.view();
    const now = this.#options.clock.now();
    for (const [serviceId, { deadline, nodeIds }] of this.#attempts) {
      if (deadline >= now) continue;
      const node = view.table("nodes").get(nodeIds.values().next().value ?? "");
      this.#cancel(serviceId, node ? `${describeNode(node)} did not confirm the sleep` : null);
    }
    let checksLeft = limits.closingServicesMax - this.#attempts.size;
    // A service that was examined moves to the end, so that the limit starves none.
    for (const [id, state] of [...this.#awake]) {
      const service = view.table("services").get(id);
      if (service === undefined || this.#attempts.has(id) || state.retryAt > now) continue;
      if (now - this.#getIdleSince(id, state) < getIdleMs(service)) state.obstacle = null;
      else if (checksLeft-- > 0) this.#beginAttempt(service, state, view);
    }
  }

  #beginAttempt(service: Service, state: AwakeService, view: View): void {
    const { clock, facts, random, wallClock } = this.#options;
    const check = checkSleep(service, view, facts);
    state.retryAt = after(clock.now(), limits.attemptIntervalMs);
    this.#awake.delete(service.id);
    this.#awake.set(service.id, state);
    if (check.kind === "blocked") {
      state.obstacle = check.reason;
      return;
    }
    const { specVersion } = service;
    const sleep = {
      id: random.id(),
      phase: "closing",
      since: wallClock.now(),
      specVersion,
    } as const;
    const deadline = after(clock.now(), limits.confirmationMsMax);
    this.#attempts.set(service.id, { id: sleep.id, deadline, nodeIds: new Set(check.nodeIds) });
    this.#write(service.id, (row) =>
      row.specVersion === specVersion && !isAsleep(row)
        ? updateRow("services", row, { sleep })
        : null,
    );
  }

  /** Ends an attempt, unless its service has already gone to sleep. */
  #cancel(serviceId: string, obstacle: string | null): void {
    this.#attempts.delete(serviceId);
    const state = this.#awake.get(serviceId);
    if (state !== undefined) state.obstacle = obstacle;
    this.#write(serviceId, (row) =>
      readSleep(row)?.phase === "closing" ? updateRow("services", row, { sleep: null }) : null,
    );
  }

  #wake(serviceId: string, cause: string): void {
    const service = this.#options.view().table("services").get(serviceId);
    if (service === undefined || !canSleep(service.spec.labels)) return;
    this.#attempts.delete(serviceId);
    this.#markActive(serviceId);
    this.#write(serviceId, (row) => wakeService(row, cause, this.#options.wallClock.now()));
  }

  #write(serviceId: string, write: (service: Service, view: View) => Action | null): void {
    this.#options.write(`sleep/${serviceId}`, (view) => {
      const service = view.table("services").get(serviceId);
      return service === undefined ? null : write(service, view);
    });
  }
}

function getIdleMs({ spec }: Service): number {
  return readScalePolicy(spec)?.idleMs ?? Number.POSITIVE_INFINITY;
}

function isAddress(value: unknown): value is string {
  return typeof value === "string" && (parseIpv4(value) ?? parseIpv6(value)) !== null;
}
