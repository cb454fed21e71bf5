/** Collects the traffic that the entry nodes report, and stores the verdict on canaries. */

import type { InstantMs } from "../../../lib/clock.ts";
import { monotonic } from "../../../lib/clock.ts";
import { isDirty } from "../../../manager/common/dirty.ts";
import { findProxyTask } from "../../../manager/common/proxy-network.ts";
import type {
  NodeSession,
  SessionContext,
  SessionPart,
} from "../../../manager/dispatcher/session-part.ts";
import { currentTraffic, readCanaryPolicy } from "../../../model/canary.ts";
import type { Service } from "../../../model/service.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import type { TrafficSample } from "../../../wire/http.ts";
import type { FeatureToManager } from "../../../wire/session.ts";
import {
  accumulate,
  countErrors,
  countResponses,
  noTraffic,
  type RecentTraffic,
  type RouteTraffic,
} from "../model/traffic.ts";
import { addResponses, type CanaryTally, emptyTally, judgeCanaries } from "./canary-traffic.ts";
import { HttpErrorWatch } from "./error-watch.ts";
import { RollbackCounter } from "./rollback-traffic.ts";

/** The recent traffic is that of the current period and of this many before it. */
const periodMs = 10_000;
const periodsKept = 6;
const samplesPerReportMax = 10_000;

export class HttpTraffic implements SessionPart {
  /** The clock in these options is monotonic. */
  readonly #options: SessionContext;
  readonly #startedAt: InstantMs;
  readonly #periods = new Map<number, Map<string, RouteTraffic>>();
  /** The tallies of the services that have canaries, by service ID. */
  readonly #tallies = new Map<string, { specVersion: number; tally: CanaryTally }>();
  readonly #rollbacks: RollbackCounter;

  constructor(context: SessionContext) {
    this.#rollbacks = new RollbackCounter(context.clock);
    this.#options = { ...context, clock: monotonic(context.clock) };
    this.#startedAt = this.#options.clock.now();
  }

  receive({ nodeId }: NodeSession, message: FeatureToManager): void {
    if (message.kind !== "http-traffic") return;
    const samples: unknown = message.samples;
    const view = this.#options.store.view();
    if (!Array.isArray(samples) || findProxyTask(view, nodeId) === undefined) return;
    const period = this.#expirePeriods();
    const totals = this.#periods.get(period) ?? new Map<string, RouteTraffic>();
    this.#periods.set(period, totals);
    for (const id of this.#tallies.keys()) {
      if (!isJudged(view.table("services").get(id))) this.#tallies.delete(id);
    }
    const accepted: TrafficSample[] = [];
    for (const sample of samples.slice(0, samplesPerReportMax).filter(isSample)) {
      const [host = ""] = sample.route.split("/", 1);
      if (view.table("httpHosts").by("name", host).next().done === true) continue;
      if (totals.size < 2 * samplesPerReportMax) accumulate(totals, sample);
      const service = view.table("services").get(sample.serviceId);
      if (service !== undefined && isJudged(service)) this.#tally(view, service, sample);
      accepted.push(sample);
    }
    this.#options.getPart(HttpErrorWatch).record(view, accepted);
    this.#rollbacks.record(view, accepted);
  }

  /** Returns the responses that the proxies have reported in about the last minute. */
  recent(): RecentTraffic {
    const firstPeriod = this.#expirePeriods() - periodsKept;
    const totals = new Map<string, RouteTraffic>();
    for (const period of this.#periods.values()) {
      for (const traffic of period.values()) accumulate(totals, traffic);
    }
    const windowMs = this.#options.clock.now() - Math.max(this.#startedAt, firstPeriod * periodMs);
    const view = this.#options.store.view();
    const routes = [...totals.values()].map((traffic) => {
      const sinceRollback = this.#rollbacks.read(view, traffic);
      return sinceRollback === null ? traffic : { ...traffic, sinceRollback };
    });
    return { windowMs, routes };
  }

  /** Returns the number of the current period. */
  #expirePeriods(): number {
    const current = Math.floor(this.#options.clock.now() / periodMs);
    for (const period of this.#periods.keys()) {
      if (period < current - periodsKept) this.#periods.delete(period);
    }
    return current;
  }

  #tally(view: View, service: Service, { isCanary, taskIds, counts }: TrafficSample): void {
    // The canaries of an earlier spec must not be held against the current one.
    const isCurrent = (id: string) => {
      const task = view.table("tasks").get(id);
      return task !== undefined && !isDirty(task, service, view);
    };
    if (isCanary && !taskIds.every(isCurrent)) return;
    const { id, specVersion } = service;
    const known = this.#tallies.get(id);
    const before =
      known?.specVersion === specVersion
        ? known.tally
        : { ...emptyTally, served: currentTraffic(service)?.served ?? 0 };
    const added = { requests: countResponses(counts), errors: countErrors(counts) };
    this.#tallies.set(id, { specVersion, tally: addResponses(before, isCanary, added) });
    this.#options.writer.write(
      `canary/${id}`,
      (latest) => this.#storeVerdict(latest.table("services").get(id)),
      () => {},
    );
  }

  /** The row is written only for what can change the orchestrator's decision. */
  #storeVerdict(service: Service | undefined): Action | null {
    const known = this.#tallies.get(service?.id ?? "");
    if (service?.canary == null || known?.specVersion !== service.specVersion) return null;
    // A new leader keeps the stored verdict until it has seen responses of the canaries itself.
    if (known.tally.canary.requests === 0) return null;
    const stored = currentTraffic(service);
    const traffic = { ...judgeCanaries(known.tally), specVersion: known.specVersion };
    const needed = readCanaryPolicy(service.spec)?.requestsMin ?? 0;
    const isNews =
      stored?.verdict !== traffic.verdict ||
      (stored.served < needed && stored.served < traffic.served);
    return isNews && stored?.verdict !== "bad"
      ? updateRow("services", service, { canary: { ...service.canary, traffic } })
      : null;
  }
}

function isJudged(service: Service | undefined): boolean {
  return service?.canary?.phase === "starting" || service?.canary?.phase === "holding";
}

/** A worker must not be able to crash the leader with a malformed report. */
function isSample(value: unknown): value is TrafficSample {
  const { route, serviceId, isCanary, taskIds, counts } = (value ?? {}) as Partial<TrafficSample>;
  const isCount = (count: unknown) => Number.isSafeInteger(count) && (count as number) >= 0;
  const isList = (list: unknown, { length }: readonly number[]) =>
    Array.isArray(list) && list.length === length && list.every(isCount);
  return (
    [route, serviceId].every((text) => typeof text === "string" && text.length <= 512) &&
    typeof isCanary === "boolean" &&
    Array.isArray(taskIds) &&
    isList(counts?.statuses, noTraffic.statuses) &&
    isList(counts?.latencies, noTraffic.latencies) &&
    isCount(counts?.totalMs) &&
    [counts?.unreached, counts?.abandoned, counts?.asleep].every((count) => isCount(count ?? 0))
  );
}
