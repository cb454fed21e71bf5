/**
 * Opens an alert for each trouble that lasts, and ends it once the trouble has stayed away. The
 * leader keeps short durations in memory, so that a trouble that comes and goes writes nothing.
 */
import { command, formatCommand, say, toMeaning } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import type { Random } from "../../../lib/random.ts";
import type { Steps } from "../../../lib/steps.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import { isAwaited } from "../control/messages.ts";
import { findSilenceEnd } from "../control/silences.ts";
import { hasSubject } from "../control/subjects.ts";
import type { Alert } from "../model/alert.ts";
import { listAdded, toDownKey } from "../model/down.ts";
import {
  correctedCalmMs,
  deliveryMsMax,
  openAlertsMax,
  resolvedAlertMsMax,
  resolvedAlertsMax,
} from "../model/limits.ts";
import { alertRules, rankOf } from "../model/rules.ts";
import { toLine } from "../model/text.ts";
import { describeEnd, findDismissal } from "./endings.ts";
import { readTiming, type Timing } from "./timing.ts";
import { describeTrouble, type Findings, type Trouble } from "./trouble.ts";

/** An alert is marked as recovering after this time without its trouble. */
const quietMs = 10_000;
/** The texts of an alert are brought up to date at most this often. */
const refreshMs = 60_000;

export interface Moment {
  readonly now: InstantMs;
  /** The reading of a monotonic clock. */
  readonly elapsedMs: number;
}

type Changes = Partial<Omit<Alert, "id" | "meta">>;

export class AlertTracker {
  readonly #random: Random;
  /** When each trouble was first seen, by key and rule. */
  #presentSince = new Map<string, number>();
  /** When the trouble of each open alert was first missed, by key. */
  #absentSince = new Map<string, number>();

  constructor(random: Random) {
    this.#random = random;
  }

  /** Returns actions that are independent of each other. */
  *reconcile(view: View, findings: Findings, moment: Moment): Steps<readonly Action[]> {
    const timing = readTiming(view);
    const lasting = yield* this.#selectLasting(view, findings.troubles, timing, moment.elapsedMs);
    const downNames = new Set(findings.outages.map(({ service }) => service.Service));
    const present = new Set(findings.troubles.map(({ key }) => key));
    const paused = new Set(
      findings.troubles.flatMap(({ key, rule }) => (rule === "SwarmUpdatePaused" ? key : [])),
    );
    const open = [...view.table("alerts").by("state", "open")];
    const absentSince = new Map<string, number>();
    const actions: Action[] = [];
    for (const alert of open) {
      const { key } = alert;
      // The wait for calm ends by the wall clock.
      const mayContinue = alert.calmSince !== null && !findings.isClockDoubted;
      const isUndecided = findings.undecided.has(key) && !mayContinue;
      if (!present.has(key) && !isUndecided) {
        absentSince.set(key, this.#absentSince.get(key) ?? moment.elapsedMs);
      }
      const absentMs = moment.elapsedMs - (absentSince.get(key) ?? Number.POSITIVE_INFINITY);
      const changes =
        (present.has(key)
          ? continueAlert(alert, lasting.get(key), moment.now)
          : calmAlert(alert, view, absentMs, timing, moment.now)) ??
        (isUndecided && !present.has(key) ? dropRecovered(alert, downNames) : null) ??
        (lasting.has(key) ? null : withdrawAdvice(alert, view)) ??
        (lasting.has(key) || paused.has(key) ? null : withdrawPause(alert, view));
      const isSilenced = !alert.wasSilenced && findSilenceEnd(view, alert, moment.now) !== null;
      if (changes !== null || isSilenced) {
        const silence = isSilenced && { wasSilenced: true };
        actions.push(updateRow("alerts", alert, { ...changes, ...silence }));
      }
      lasting.delete(key);
      yield;
    }
    this.#absentSince = absentSince;
    for (const trouble of [...lasting.values()].slice(
      0,
      Math.max(0, openAlertsMax - open.length),
    )) {
      actions.push(insertRow("alerts", createAlert(this.#random.id(), trouble, moment.now)));
      yield;
    }
    if (findings.isClockDoubted) return actions;
    return [...actions, ...(yield* removeOldRows(view, moment.now))];
  }

  /** Returns the highest trouble of each key that has lasted for its delay. */
  *#selectLasting(
    view: View,
    troubles: readonly Trouble[],
    { delayMsMax }: Timing,
    elapsedMs: number,
  ): Steps<Map<string, Trouble>> {
    const presentSince = new Map<string, number>();
    const lasting = new Map<string, Trouble>();
    for (const trouble of troubles) {
      const { key, rule, graceMs = 0, origin } = trouble;
      const since = this.#presentSince.get(`${key} ${rule}`) ?? elapsedMs;
      presentSince.set(`${key} ${rule}`, since);
      // An alert that a node explains must not come before the node's own.
      const originMs = origin === undefined ? 0 : alertRules.SwarmNodeDown.delayMs;
      const delayMs = Math.min(Math.max(alertRules[rule].delayMs, originMs), delayMsMax);
      const other = lasting.get(key);
      const isHighest = other === undefined || rankOf(rule) > rankOf(other.rule);
      const hasLasted = elapsedMs - since >= Math.max(delayMs, graceMs) || isKnown(trouble, view);
      if (isHighest && hasLasted) lasting.set(key, trouble);
      yield;
    }
    this.#presentSince = presentSince;
    return lasting;
  }
}

/** Returns true if a node's alert is open, so that a new leader keeps its advice up to date. */
function isKnown({ key, rule, subject }: Trouble, view: View): boolean {
  if (subject.kind !== "node") return false;
  const [alert] = view.table("alerts").by("key", key);
  return alert?.calmSince === null && rankOf(rule) <= rankOf(alert.rule);
}

/** An alert whose trouble cannot be checked must not name services that run again. */
function dropRecovered({ down = [] }: Alert, downNames: ReadonlySet<string>): Changes | null {
  const remaining = down.filter(({ Service }) => downNames.has(Service));
  return remaining.length < down.length ? { down: remaining } : null;
}

/** The advice for one version of a service, such as a rollback, could undo the next one. */
function withdrawAdvice({ subject, specVersion, advice }: Alert, view: View): Changes | null {
  const service = subject.kind === "service" ? view.table("services").get(subject.id) : undefined;
  if (service === undefined || specVersion === 0 || service.specVersion === specVersion)
    return null;
  const next = say`The service has been changed since. ${command("service explain", service.spec.name)} shows its state.`;
  return advice === next.text ? null : { advice: next.text, meaning: toMeaning([next]) };
}

/** The alert stays open while the update continues, because only its end shows whether it works. */
function withdrawPause({ rule, subject, summary }: Alert, view: View): Changes | null {
  if (rule !== "SwarmUpdatePaused" || subject.kind !== "service") return null;
  const state = view.table("services").get(subject.id)?.updateStatus?.state;
  if (state === "paused" || state === "rollback_paused") return null;
  const next = `The update of service ${subject.name} had a failure, and is no longer paused`;
  return summary === next ? null : { summary: next };
}

function readTrouble(trouble: Trouble) {
  const { rule, subject, origin = null, specVersion = 0, down = [], lineage } = trouble;
  const { severity } = alertRules[rule];
  return {
    rule,
    severity,
    subject,
    origin,
    specVersion,
    down,
    ...(lineage && { lineage }),
    ...describeTrouble(trouble),
  };
}

export function createAlert(id: string, trouble: Trouble, now: InstantMs): Omit<Alert, "meta"> {
  const state = { startedAt: now, calmSince: null, endedAt: null, wasSilenced: false, notices: {} };
  return { id, key: trouble.key, ...readTrouble(trouble), ...state };
}

/** Without `trouble`, the subject has one that has not lasted long enough to replace the texts. */
function continueAlert(alert: Alert, trouble: Trouble | undefined, now: InstantMs): Changes | null {
  const resumed = alert.calmSince === null ? null : { calmSince: null };
  if (trouble === undefined) return resumed;
  const known = alert.down?.map(toDownKey) ?? [];
  const isWorse =
    rankOf(trouble.rule) > rankOf(alert.rule) || listAdded(trouble.down, known).length > 0;
  // A service in a crash loop is down and up in turn.
  const { kind } = trouble.subject;
  const hasShrunk = kind !== "service" && (trouble.down?.length ?? 0) < known.length;
  const isDue = Math.abs(now - alert.meta.updatedAt) >= (hasShrunk ? quietMs : refreshMs);
  const isRetitled =
    alert.rule === "SwarmUpdatePaused" && describeTrouble(trouble).summary !== alert.summary;
  if (!isWorse && resumed === null && !isDue && !isRetitled && !isOutdated(alert, trouble))
    return null;
  const next = readTrouble(trouble);
  const isChanged = (Object.keys(next) as (keyof typeof next)[]).some(
    (field) => JSON.stringify(next[field]) !== JSON.stringify(alert[field]),
  );
  return isChanged ? { ...next, calmSince: null } : resumed;
}

/** The command that recovers a volume must not be offered again after it has run. */
function isOutdated({ subject, meaning, advice, specVersion }: Alert, trouble: Trouble): boolean {
  if (subject.kind === "service" && (trouble.specVersion ?? 0) !== specVersion) return true;
  if (subject.kind === "node") return describeTrouble(trouble).advice !== advice;
  // An earlier release has not recorded its commands.
  if (meaning === undefined) return true;
  const offered = meaning.actions.filter(({ loses }) => loses !== null).map(formatCommand);
  if (offered.length === 0) return false;
  const current = describeTrouble(trouble).meaning?.actions.map(formatCommand);
  return offered.some((line) => !current?.includes(line));
}

function calmAlert(
  alert: Alert,
  view: View,
  absentMs: number,
  timing: Timing,
  now: InstantMs,
): Changes | null {
  const dismissal = findDismissal(alert, view);
  if (dismissal !== null) return { endedAt: now, summary: toLine(dismissal), advice: "" };
  const { calmSince, subject } = alert;
  // The clock of an earlier leader may have been ahead.
  if (calmSince === null || calmSince > now) {
    if (absentMs < Math.min(quietMs, timing.calmMs)) return null;
    return { calmSince: (now - absentMs) as InstantMs };
  }
  const service = subject.kind === "service" ? view.table("services").get(subject.id) : undefined;
  const isCorrected =
    service === undefined
      ? subject.kind === "stack" && alert.rule !== "SwarmUpdateRolledBack"
      : service.specVersion !== alert.specVersion;
  // Stopped maintenance does not come and go, because it takes an operator to end it.
  const isSettled = alert.rule === "SwarmMaintenanceStopped";
  // The wall clock decides, so that elections do not restart the wait, unless it has just jumped.
  const isCalm =
    isSettled ||
    now - calmSince >= Math.min(timing.calmMs, isCorrected ? correctedCalmMs : Infinity);
  if (!isCalm || absentMs < Math.min(quietMs, timing.calmMs)) return null;
  return { endedAt: now, summary: toLine(describeEnd(alert, view)), advice: "" };
}

function* removeOldRows(view: View, now: InstantMs): Steps<readonly Action[]> {
  const resolved = [...view.table("alerts").by("state", "resolved")].sort(
    (a, b) => (b.endedAt ?? 0) - (a.endedAt ?? 0),
  );
  const actions: Action[] = [];
  for (const [index, alert] of resolved.entries()) {
    const ageMs = now - (alert.endedAt ?? now);
    if (index < resolvedAlertsMax && ageMs < resolvedAlertMsMax) continue;
    const isKept = index < openAlertsMax && ageMs < deliveryMsMax && isAwaited(alert, view, now);
    if (!isKept) actions.push(removeRow("alerts", alert));
    yield;
  }
  const expired = [...view.table("alertSilences").all()].filter(
    (silence) => silence.until <= now || !hasSubject(view, silence),
  );
  return [...actions, ...expired.map((silence) => removeRow("alertSilences", silence))];
}
