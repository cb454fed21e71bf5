/**
 * Receives the load that the nodes report, and runs the autoscalers. It has no timer while no
 * service needs one.
 */

import { after, type Clock, monotonic } from "../../../lib/clock.ts";
import type {
  NodeSession,
  SessionContext,
  SessionPart,
} from "../../../manager/dispatcher/session-part.ts";
import type { Service } from "../../../model/service.ts";
import type { Change, View } from "../../../store/types.ts";
import type { FeatureToManager } from "../../../wire/session.ts";
import { getReplicas } from "../model/count.ts";
import { replicasPerSliceMax, reportIntervalMs } from "../model/limits.ts";
import type { Calculation } from "../model/status.ts";
import { Autoscaler, findActivePolicy, storeDecision } from "./autoscaler.ts";
import type { Round } from "./metrics.ts";
import { ScaleSamples } from "./samples.ts";

export class ScaleSessions implements SessionPart {
  readonly samples: ScaleSamples = new ScaleSamples();
  readonly #options: SessionContext;
  readonly #clock: Clock;
  /** The autoscalers of the services whose count has room to change, by service ID. */
  readonly #autoscalers = new Map<string, Autoscaler>();
  #cancelRound: (() => void) | null = null;

  constructor(options: SessionContext) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
  }

  start(view: View): void {
    for (const service of view.table("services").by("scaled", "yes")) this.#track(service);
  }

  stop(): void {
    this.#cancelRound?.();
  }

  /** Returns the last calculation of a service's count, or null if there is none. */
  getCalculation(serviceId: string): Calculation | null {
    return this.#autoscalers.get(serviceId)?.calculation ?? null;
  }

  receive({ nodeId }: NodeSession, message: FeatureToManager): void {
    if (message.kind !== "scale-report" && message.kind !== "queue-reading") return;
    const [view, now] = [this.#options.store.view(), this.#clock.now()];
    if (message.kind === "scale-report") {
      this.samples.receive(nodeId, message, view, now);
      return;
    }
    const task = typeof message.taskId === "string" && view.table("tasks").get(message.taskId);
    if (!task || task.nodeId !== nodeId) return;
    this.#autoscalers.get(task.serviceId)?.queue.receive(task.id, message.reading, now);
  }

  observe({ table, before, after }: Change): void {
    if (table === "services" && after !== null) this.#track(after);
    if (before === null || after !== null) return;
    if (table === "nodes") this.samples.forgetNode(before.id);
    if (table !== "services") return;
    this.samples.forgetService(before.id);
    this.#autoscalers.delete(before.id);
  }

  #track(service: Service): void {
    if (findActivePolicy(service) === null) {
      this.#autoscalers.delete(service.id);
    } else if (!this.#autoscalers.has(service.id)) {
      this.#autoscalers.set(service.id, new Autoscaler());
      if (this.#cancelRound === null) this.#scheduleRound();
    }
  }

  #scheduleRound(): void {
    this.#cancelRound = this.#clock.wakeAt(after(this.#clock.now(), reportIntervalMs), () =>
      this.#runRound(this.#autoscalers.entries(), new Map()),
    );
  }

  #runRound(pending: Iterator<[string, Autoscaler]>, silentNodes: Round["silentNodes"]): void {
    const [view, now] = [this.#options.store.view(), this.#clock.now()];
    const round = { view, now, samples: this.samples, silentNodes };
    for (let replicas = 0; replicas < replicasPerSliceMax;) {
      const { done, value } = pending.next();
      if (done === true) {
        this.#cancelRound = null;
        if (this.#autoscalers.size > 0) this.#scheduleRound();
        return;
      }
      const service = view.table("services").get(value[0]);
      if (service === undefined) continue;
      this.#decide(value[1], service, round);
      replicas += getReplicas(service.spec);
    }
    this.#cancelRound = this.#clock.wakeAt(after(now, 1), () =>
      this.#runRound(pending, silentNodes),
    );
  }

  #decide(autoscaler: Autoscaler, service: Service, round: Round): void {
    const { writer, sessions, clock, log } = this.#options;
    const policy = findActivePolicy(service);
    if (policy === null) return;
    const decision = autoscaler.decide(service, policy, round);
    const { queueRequest, replicas: to, reason } = decision;
    if (queueRequest !== null)
      sessions.get(queueRequest.nodeId)?.channel.send(queueRequest.message);
    const write = (view: View) => storeDecision(view, service, decision, clock.now());
    // A write that is still waiting must not outlive its reason.
    const key = `scale/${service.id}`;
    if (writer.isPending(key) || write(round.view) !== null) writer.write(key, write, () => {});
    const from = getReplicas(service.spec);
    if (to !== from)
      log.info({ service: service.spec.name, from, to, reason }, "scaling a service");
  }
}
