/** Decides which alerts each receiver is told of, and groups them into messages. */
import { command, say } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import type { Steps } from "../../../lib/steps.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import { updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import {
  type Alert,
  type AlertMessage,
  formatTime,
  type MessageEntry,
  type Receiver,
  toAlertJson,
  toNextStep,
} from "../model/alert.ts";
import { listAdded, toDownKey } from "../model/down.ts";
import { alertsPerMessageMax, reminderMs } from "../model/limits.ts";
import { alertRules, type RuleName, rankOf } from "../model/rules.ts";
import type { AlertSeverity, DownService } from "../model/status.ts";
import { findSilenceEnd } from "./silences.ts";

type Row = Omit<Alert, "meta">;

export interface News {
  readonly alert: Alert;
  readonly isReminder: boolean;
}

function isSevereEnough({ spec }: Receiver, severity: AlertSeverity): boolean {
  return spec.minSeverity === "warning" || severity === "critical";
}

export function acceptsAlert(receiver: Receiver, { subject, severity, origin }: Row): boolean {
  const { format, stacks } = receiver.spec;
  if (format === "heartbeat" || subject.id === receiver.id) return false;
  if (!isSevereEnough(receiver, severity)) return false;
  if (stacks.length > 0) return stacks.some((pattern) => matchesStack(pattern, subject.stack));
  return origin === null || !isSevereEnough(receiver, origin.severity);
}

function matchesStack(pattern: string, stack: string): boolean {
  if (stack === "") return false;
  return pattern.endsWith("*") ? stack.startsWith(pattern.slice(0, -1)) : stack === pattern;
}

function findNews(receiver: Receiver, alert: Alert, view: View, now: InstantMs): News | null {
  const notice = alert.notices[receiver.id];
  const news = { alert, isReminder: false };
  const isOwed = notice?.isDropped === true && (receiver.deliveredAt ?? 0) > notice.at;
  if (alert.endedAt !== null && notice !== undefined) {
    return notice.isResolved && !isOwed ? null : news;
  }
  if (!acceptsAlert(receiver, alert)) return null;
  // A receiver that was unreachable still learns of trouble that came and went.
  if (alert.endedAt !== null) {
    return alert.wasSilenced || alert.meta.version < (receiver.meta.createdVersion ?? 0)
      ? null
      : news;
  }
  const isCalm = alert.calmSince !== null;
  if ((isCalm && alert.wasSilenced) || findSilenceEnd(view, alert, now) !== null) return null;
  if (notice === undefined || isOwed || rankOf(alert.rule) > rankOf(notice.rule)) return news;
  if (isCalm) return null;
  if (hasMoreDown(receiver, alert, view, now)) return news;
  // A clock that was ahead must not withhold the reminders.
  return Math.abs(now - notice.at) >= reminderMs ? { alert, isReminder: true } : null;
}

/** Returns the alert without the services of stacks that the receiver does not get. */
function restrictDown<T extends Row>({ spec: { stacks } }: Receiver, alert: T): T {
  if (stacks.length === 0) return alert;
  const isOwn = ({ Stack = "" }: DownService) => stacks.some((one) => matchesStack(one, Stack));
  return { ...alert, down: alert.down?.filter(isOwn) ?? [] };
}

/** Returns true if a service that is not silenced has gone down since the last message. */
export function hasMoreDown(receiver: Receiver, alert: Row, view: View, now: InstantMs): boolean {
  // The rule of a service's own alert tells whether it has become worse.
  if (alert.subject.kind === "service") return false;
  const added = listAdded(restrictDown(receiver, alert).down, alert.notices[receiver.id]?.down);
  return added.some(({ Service: name, Stack: stack = "" }) => {
    const [service] = view.table("services").by("name", name.toLowerCase());
    const subject = { kind: "service", id: service?.id ?? "", name, stack } as const;
    return findSilenceEnd(view, { subject, origin: null }, now) === null;
  });
}

/** Returns true if a receiver has yet to be told of the alert. */
export function isAwaited(alert: Alert, view: View, now: InstantMs): boolean {
  const receivers = [...view.table("alertReceivers").all()];
  return receivers.some((receiver) => findNews(receiver, alert, view, now) !== null);
}

/** Returns what the receiver's next message contains, the most urgent first. */
export function* listNews(receiver: Receiver, view: View, now: InstantMs): Steps<readonly News[]> {
  const found: News[] = [];
  for (const alert of [...view.table("alerts").all()]) {
    const news = findNews(receiver, alert, view, now);
    if (news !== null) found.push(news);
    yield;
  }
  const weigh = ({ alert, isReminder }: News) =>
    alert.endedAt !== null ? 4 : (isReminder ? 2 : 0) + (alert.severity === "critical" ? 0 : 1);
  return found
    .sort((a, b) => weigh(a) - weigh(b) || a.alert.startedAt - b.alert.startedAt)
    .slice(0, alertsPerMessageMax);
}

export function toEntry(alert: Row, isReminder: boolean): MessageEntry {
  const json = toAlertJson(alert, null);
  if (json.State !== "recovering") return { ...json, IsReminder: isReminder };
  // To a receiver, an alert is open until its recovery is reported.
  const advice = say`The trouble has stopped for now. Run ${command("alert ls")} to see whether it has returned.`;
  return { ...json, State: "firing", ...toNextStep(json, advice), IsReminder: isReminder };
}

function withRule(entry: MessageEntry, Rule: string): MessageEntry {
  return { ...entry, Rule, Severity: alertRules[Rule as RuleName]?.severity ?? entry.Severity };
}

/** Returns the alerts that the receiver takes to be open, with the rules that it knows them by. */
export function* listRepetitions(receiver: Receiver, view: View): Steps<readonly MessageEntry[]> {
  const entries: MessageEntry[] = [];
  for (const alert of [...view.table("alerts").by("state", "open")]) {
    const rule = alert.notices[receiver.id]?.rule;
    if (rule) entries.push(withRule(toEntry(restrictDown(receiver, alert), true), rule));
    yield;
  }
  return entries;
}

export function createMessage(view: View, fields: Omit<AlertMessage, "swarmId">): AlertMessage {
  return { ...fields, swarmId: requireCluster(view).id };
}

/** Queues a message and marks its alerts in one step, so that a new leader does neither again. */
export function queueMessage(
  receiver: Receiver,
  news: readonly News[],
  view: View,
  id: string,
  now: InstantMs,
): ActionGroup {
  const entries = news.flatMap(({ alert, isReminder }) => {
    const entry = toEntry(restrictDown(receiver, alert), isReminder);
    const told = alert.notices[receiver.id]?.rule ?? alert.rule;
    if (receiver.spec.format !== "alertmanager" || told === alert.rule) return [entry];
    // To Alertmanager, another rule is another alert, so the earlier one has to end.
    if (rankOf(told) > rankOf(alert.rule)) return [withRule(entry, told)];
    const EndedAt = entry.EndedAt || formatTime(now);
    return [{ ...withRule(entry, told), State: "resolved", EndedAt } as const, entry];
  });
  const pending = createMessage(view, { id, kind: "alerts", createdAt: now, entries });
  const receivers = view.table("alertReceivers");
  const marks = news.map(({ alert }) => {
    const earlier = alert.notices[receiver.id]?.rule ?? alert.rule;
    const rule = rankOf(earlier) > rankOf(alert.rule) ? earlier : alert.rule;
    const others = Object.entries(alert.notices).filter(([other]) => receivers.get(other));
    const down = toAlertJson(alert, null).Down?.map(toDownKey) ?? [];
    const notice = { at: now, rule, isResolved: alert.endedAt !== null, down };
    const notices = { ...Object.fromEntries(others), [receiver.id]: notice };
    return updateRow("alerts", alert, { notices });
  });
  return [updateRow("alertReceivers", receiver, { pending }), ...marks];
}

/** Returns the write that records the result of an attempt, which is empty if it adds nothing. */
export function recordDelivery(
  receiver: Receiver | undefined,
  message: AlertMessage,
  error: string | null,
  now: InstantMs,
): ActionGroup {
  if (receiver === undefined || (error !== null && receiver.failure?.error === error)) return [];
  if (error !== null) {
    const failure = { since: receiver.failure?.since ?? now, error };
    return [updateRow("alertReceivers", receiver, { failure })];
  }
  const pending = receiver.pending?.id === message.id ? null : receiver.pending;
  return [updateRow("alertReceivers", receiver, { pending, deliveredAt: now, failure: null })];
}

/** Returns the write that gives the pending message up, so that newer alerts need not wait. */
export function dropMessage(
  receiver: Receiver | undefined,
  message: AlertMessage,
  error: string,
  view: View,
  now: InstantMs,
): ActionGroup {
  if (receiver?.pending?.id !== message.id) return [];
  const marks = [...new Set(message.entries.map(({ ID }) => ID))].flatMap((id) => {
    const alert = view.table("alerts").get(id);
    const notice = alert?.notices[receiver.id];
    if (alert === undefined || notice === undefined) return [];
    const notices = { ...alert.notices, [receiver.id]: { ...notice, at: now, isDropped: true } };
    return updateRow("alerts", alert, { notices });
  });
  const failure = { since: receiver.failure?.since ?? now, error };
  return [updateRow("alertReceivers", receiver, { pending: null, failure }), ...marks];
}
