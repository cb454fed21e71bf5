/**
 * Watches the error rates that the proxies report. It stores which routes keep failing, and the
 * verdict on updates that replace tasks. A row is written only when one of these changes.
 */

import { after, type Clock, type InstantMs, monotonic, policyClock } from "../../../lib/clock.ts";
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { trafficHoldMs } from "../../../manager/common/limits.ts";
import { findOpenErrors, readPausedTraffic } from "../../../manager/common/update-errors.ts";
import { hasOutdatedTasks } from "../../../manager/control/rollback-target.ts";
import type { SessionContext, SessionPart } from "../../../manager/dispatcher/session-part.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import {
  type FailingRoute,
  readUpdateTraffic,
  type Service,
  type UpdateTraffic,
} from "../../../model/service.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action, Change, View } from "../../../store/types.ts";
import { findRoutePredecessor, readTakeover } from "../../stacks/control/atomic/takeovers.ts";
import { countErrors, countResponses, type RouteTraffic } from "../model/traffic.ts";
import {
  assumeBaseline,
  assumedBaseline,
  holdAfterElection,
  holdTakeover,
  isAtomicUpdate,
} from "./atomic-updates.ts";
import {
  confirmErrors,
  findSuspectedDeployment,
  hasRoute,
  isDeployedAfter,
  isSupplanted,
} from "./failing-routes.ts";
import {
  beginSpell,
  type ErrorSpell,
  extendSpell,
  findFailure,
  hasEnded,
  isCalm,
  wasStray,
} from "./route-errors.ts";
import { findDownService, hasServed } from "./serving-tasks.ts";
import { addTallies, noTally, type Tally } from "./tally.ts";
import { estimateNewShare, isRollingOut, servesFailedVersion } from "./update-tasks.ts";
import {
  advanceRecovery,
  advanceTrial,
  type History,
  noHistory,
  type Observation,
  remember,
  selectBaseline,
  type Trial,
} from "./update-traffic.ts";

/** Routes without requests are checked for their recovery at this interval. */
const sweepMs = 10_000;
/** One update is held this often at most. */
const holdsMax = 3;
/** This many responses without errors show that a revision works, although a spell has not ended. */
const provingRequestsMin = 10;

interface RouteWatch {
  workedAt: InstantMs | null;
  trouble: {
    spell: ErrorSpell;
    origin: Pick<FailingRoute, "since" | "deployment" | "downServiceId">;
    /** Null until the route is known to keep failing. */
    failure: Tally | null;
    /** When the route was seen to work, if it has had no errors since. */
    provenAt?: InstantMs | undefined;
  } | null;
}

interface UpdateWatch {
  readonly startedVersion: number;
  /** Null if the update cannot be judged. */
  trial: Trial | null;
  holdCount: number;
  /** What the service's row should have. */
  verdict: UpdateTraffic | undefined;
}

interface ServiceWatch {
  readonly routes: Map<string, RouteWatch>;
  history: History;
  update: UpdateWatch | null;
  takeover: UpdateWatch | null;
  /** The responses of a paused update, and what the service's row should have. */
  pause: { readonly calm: Tally; readonly verdict: UpdateTraffic } | null;
  /** The baseline of an update with errors that another version has replaced. */
  lastGood: Tally | null;
}

export class HttpErrorWatch implements SessionPart {
  readonly #context: SessionContext;
  /** The clock of the routes' spells of errors. */
  readonly #spellClock: Clock;
  readonly #startedAt: InstantMs;
  readonly #services = new Map<string, ServiceWatch>();
  /** The IDs of the services that have failing routes. */
  readonly #failingIds = new Set<string>();
  #cancelSweep: (() => void) | null = null;

  constructor(context: SessionContext) {
    this.#context = context;
    this.#spellClock = policyClock(context.clock);
    this.#startedAt = context.clock.now();
  }

  /** A route that failed under the previous leader fails until this one has seen it recover. */
  start(view: View): void {
    for (const service of view.table("services").all()) {
      const { id, failingRoutes = [], updateStatus } = service;
      const startedVersion = updateStatus?.startedVersion;
      if (isRollingOut(service) && startedVersion !== undefined && assumeBaseline(service)) {
        const write = (rows: View) =>
          holdAfterElection(
            rows.table("services").get(id),
            startedVersion,
            this.#context.clock.now(),
          );
        this.#context.writer.write(`http-election/${id}`, write, () => {});
      }
      if (findRoutePredecessor(view, service) !== undefined) {
        const write = (rows: View) => holdTakeover(rows, id, this.#context.clock.now());
        this.#context.writer.write(`http-election/${id}`, write, () => {});
      }
      for (const { route, requests, errors, ...origin } of failingRoutes) {
        const spell = beginSpell(this.#spellClock.now());
        const trouble = { spell, origin, failure: { requests, errors } };
        this.#getWatch(id).routes.set(route, { workedAt: null, trouble });
        this.#sweepLater(id);
      }
    }
  }

  stop(): void {
    this.#cancelSweep?.();
  }

  observe(change: Change): void {
    if (change.table !== "services" || change.before === null) return;
    const { before, after: service } = change;
    if (service === null) this.#services.delete(before.id);
    if (service === null) return;
    const known = this.#services.get(service.id);
    if (known && hasEndedUpdate(service)) known.lastGood = null;
    if (service.specVersion === before.specVersion) return;
    const replaced = service.updateStatus === null ? findOpenErrors(before) : undefined;
    if (replaced !== undefined) this.#getWatch(service.id).lastGood = replaced.baseline;
    const routes = this.#services.get(service.id)?.routes;
    for (const route of routes?.keys() ?? []) if (!hasRoute(service, route)) routes?.delete(route);
  }

  /** Takes the validated samples of one report. The proxy's own refusals have no service. */
  record(view: View, samples: readonly RouteTraffic[]): void {
    if (!managersHaveLevel(view, featureLevels.frontDoor)) return;
    const byService = new Map<Service, RouteTraffic[]>();
    for (const sample of samples) {
      const service = view.table("services").get(sample.serviceId);
      if (service === undefined || countResponses(sample.counts) === 0) continue;
      if (!byService.has(service)) byService.set(service, []);
      byService.get(service)?.push(sample);
    }
    for (const [service, own] of byService) {
      const now = this.#context.clock.now();
      const hasErrors = own.some(({ counts }) => countErrors(counts) > 0);
      const isServing = !hasErrors || hasServed(view, service, now);
      const downServiceId = (hasErrors && findDownService(view, service, now)?.id) || null;
      let [all, answered] = [noTally, noTally];
      for (const { route, counts, isCanary } of own) {
        const added = { requests: countResponses(counts), errors: countErrors(counts) };
        const unreached = Math.min(counts.unreached ?? 0, added.errors);
        // The responses of canaries are no baseline for their own update.
        if (!isCanary) all = addTallies(all, added);
        answered = addTallies(answered, {
          requests: added.requests - unreached,
          errors: added.errors - unreached,
        });
        // A service without a ready task has its own status and alert.
        if (isServing) this.#watchRoute(view, service, route, added, downServiceId);
      }
      const watch = this.#getWatch(service.id);
      const state = service.updateStatus?.state;
      if (watch.lastGood && state === undefined && !hasOutdatedTasks(view, service)) {
        watch.lastGood = null;
      }
      const isExcused = !isServing || downServiceId !== null;
      if (isRollingOut(service)) {
        this.#watchUpdate(view, service, answered, isExcused);
      } else {
        const isUsual = state !== "rollback_started" && findOpenErrors(service) === undefined;
        watch.history = remember(watch.history, all, isUsual);
        this.#watchPause(view, service, answered);
        this.#watchTakeover(view, service, answered, isExcused);
      }
      this.#store(service);
    }
  }

  #getWatch(id: string): ServiceWatch {
    const watch = this.#services.get(id) ?? {
      routes: new Map(),
      history: noHistory,
      update: null,
      takeover: null,
      pause: null,
      lastGood: null,
    };
    this.#services.set(id, watch);
    return watch;
  }

  #watchRoute(
    view: View,
    service: Service,
    route: string,
    added: Tally,
    downServiceId: string | null,
  ): void {
    const { routes } = this.#getWatch(service.id);
    if (!routes.has(route) && !hasRoute(service, route)) return;
    const watch = routes.get(route) ?? { workedAt: null, trouble: null };
    routes.set(route, watch);
    const [now, at] = [this.#context.clock.now(), this.#spellClock.now()];
    // Errors that return with a later revision are not those that an earlier one had stopped.
    const provenAt = watch.trouble?.provenAt;
    const blamed = watch.trouble?.origin.deployment;
    const isCleared = !isCalm(added) && blamed != null && isSupplanted(view, service, blamed);
    const isNew = () =>
      watch.trouble === null ||
      isCleared ||
      (provenAt !== undefined && isDeployedAfter(view, service, provenAt));
    if (!isCalm(added) && isNew()) {
      const workedAt = isCleared ? null : watch.workedAt;
      const onset = { now, workedAt, watchedSince: this.#startedAt };
      const deployment = findSuspectedDeployment(view, service, onset);
      const origin = { since: now, deployment, downServiceId };
      watch.trouble = { spell: beginSpell(at), origin, failure: null };
    }
    if (isCalm(added)) watch.workedAt = now;
    const { trouble } = watch;
    if (trouble === null) return;
    trouble.spell = extendSpell(trouble.spell, added, at);
    const isProven = trouble.spell.calmRequests >= provingRequestsMin;
    trouble.provenAt = isProven ? (trouble.provenAt ?? now) : undefined;
    if (!isCalm(added)) {
      const { since, deployment: suspect } = trouble.origin;
      const deployment = suspect && confirmErrors(view, service, suspect, now);
      trouble.origin = { since, deployment, downServiceId };
      trouble.failure ??= findFailure(trouble.spell, at);
    }
    const isOver = hasEnded(trouble.spell, at) || (!trouble.failure && wasStray(trouble.spell));
    if (isOver) watch.trouble = null;
    else if (trouble.failure !== null) this.#sweepLater(service.id);
  }

  #watchUpdate(view: View, service: Service, added: Tally, isExcused: boolean): void {
    const watch = this.#getWatch(service.id);
    const startedVersion = service.updateStatus?.startedVersion;
    if (startedVersion === undefined || added.requests === 0) return;
    // The errors of the version that this update replaces say nothing about the new one.
    if (watch.lastGood !== null && servesFailedVersion(view, service)) return;
    const newShare = estimateNewShare(view, service);
    if (newShare > 0 && watch.update?.startedVersion !== startedVersion) {
      const verdict = readUpdateTraffic(service);
      const known = verdict?.baseline ?? watch.lastGood ?? selectBaseline(watch.history);
      const baseline =
        known ?? (watch.history.latest.requests === 0 ? assumeBaseline(service) : null);
      const trial = baseline && { baseline, suspicion: null, failure: verdict?.failure ?? null };
      watch.update = { startedVersion, trial, holdCount: 0, verdict };
    }
    const seen = { ...added, newShare, isExcused, isStrict: isAtomicUpdate(service) };
    const trial = newShare > 0 ? this.#advance(watch.update, service, seen) : null;
    if (!isExcused) watch.history = remember(watch.history, added, trial?.suspicion == null);
  }

  /** The baseline is that of the predecessor, whose own errors must not fail its correction. */
  #watchTakeover(view: View, service: Service, added: Tally, isExcused: boolean): void {
    const predecessor = findRoutePredecessor(view, service);
    if (predecessor === undefined || added.requests === 0) return;
    const [watch, startedVersion] = [this.#getWatch(service.id), service.specVersion];
    if (watch.takeover?.startedVersion !== startedVersion) {
      const verdict = readTakeover(service);
      const history = this.#services.get(predecessor.id ?? "")?.history ?? noHistory;
      const isUnknown = history.latest.requests === 0 && !predecessor.failingRoutes?.length;
      const baseline = verdict?.baseline ?? (isUnknown ? assumedBaseline : selectBaseline(history));
      const trial = baseline && { baseline, suspicion: null, failure: verdict?.failure ?? null };
      watch.takeover = { startedVersion, trial, holdCount: 0, verdict };
    }
    this.#advance(watch.takeover, service, { ...added, newShare: 1, isExcused, isStrict: true });
  }

  /** Adds responses to a trial, and returns it. */
  #advance(update: UpdateWatch | null, { spec }: Service, seen: Omit<Observation, "at">) {
    if (update?.trial == null) return null;
    const { startedVersion, trial: before } = update;
    const at = monotonic(this.#context.clock).now();
    const trial = advanceTrial(before, { ...seen, at }, spec.update?.maxFailureRatio ?? 0);
    update.trial = trial;
    const { baseline, suspicion, failure } = trial;
    const isNew = suspicion !== null && before.suspicion === null;
    if (isNew && update.holdCount++ < holdsMax) {
      const heldUntil = after(this.#context.clock.now(), trafficHoldMs);
      update.verdict = { startedVersion, baseline, heldUntil, failure };
    } else if (
      failure !== null ||
      (suspicion === null && before.suspicion && update.verdict?.heldUntil)
    ) {
      update.verdict = { startedVersion, baseline, heldUntil: null, failure };
    }
    return trial;
  }

  #watchPause(view: View, service: Service, added: Tally): void {
    const stored = readPausedTraffic(service);
    const newShare = stored === undefined ? 0 : estimateNewShare(view, service);
    if (stored === undefined || newShare === 0) return;
    const watch = this.#getWatch(service.id);
    const known = watch.pause?.verdict.startedVersion === stored.startedVersion && watch.pause;
    const { calm, verdict } = known || { calm: noTally, verdict: stored };
    const next = advanceRecovery(
      { calm, failure: verdict.failure },
      { ...added, newShare },
      stored.baseline,
      service.spec.update?.maxFailureRatio ?? 0,
    );
    watch.pause = { calm: next.calm, verdict: { ...stored, failure: next.failure } };
  }

  #sweepLater(id: string): void {
    this.#failingIds.add(id);
    this.#cancelSweep ??= this.#spellClock.wakeAt(after(this.#spellClock.now(), sweepMs), () => {
      this.#cancelSweep = null;
      this.#sweep();
    });
  }

  #sweep(): void {
    const ids = [...this.#failingIds];
    this.#failingIds.clear();
    for (const id of ids) {
      const service = this.#context.store.view().table("services").get(id);
      if (service === undefined) continue;
      for (const watch of this.#getWatch(id).routes.values()) {
        if (watch.trouble && hasEnded(watch.trouble.spell, this.#spellClock.now()))
          watch.trouble = null;
        if (watch.trouble?.failure) this.#sweepLater(id);
      }
      this.#store(service);
    }
  }

  #store(service: Service): void {
    if (this.#decideWrite(service) === null) return;
    const write = (view: View) => this.#decideWrite(view.table("services").get(service.id));
    this.#context.writer.write(`http-errors/${service.id}`, write, () => {});
  }

  #decideWrite(service: Service | undefined): Action | null {
    if (service === undefined) return null;
    const { routes, update, pause, takeover } = this.#getWatch(service.id);
    const failingRoutes = [...routes].flatMap(([route, { trouble }]) =>
      trouble?.failure ? { route, ...trouble.origin, ...trouble.failure } : [],
    );
    const status = service.updateStatus;
    const isPaused = status?.state === "paused";
    const traffic = (isPaused ? pause : update)?.verdict;
    const isCurrent =
      (isPaused || status?.state === "updating") &&
      status.startedVersion === traffic?.startedVersion;
    const isTakeoverNew =
      takeover?.startedVersion === service.specVersion &&
      !isDeepEqual(takeover.verdict, service.takeover);
    const changes = {
      ...(isTakeoverNew && takeover.verdict && { takeover: takeover.verdict }),
      ...(!isDeepEqual(failingRoutes, service.failingRoutes ?? []) && { failingRoutes }),
      ...(isCurrent &&
        traffic &&
        !isDeepEqual(traffic, status.traffic) && { updateStatus: { ...status, traffic } }),
    };
    return Object.keys(changes).length === 0 ? null : updateRow("services", service, changes);
  }
}

function hasEndedUpdate({ updateStatus: status }: Service): boolean {
  return status?.state === "completed" || status?.state === "rollback_completed";
}
