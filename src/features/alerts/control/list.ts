/** Lists the alerts that a user may see. */

import type { InstantMs } from "../../../lib/clock.ts";
import type { Steps } from "../../../lib/steps.ts";
import { managerBelowLevel } from "../../../manager/common/feature-levels.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { formatRoute, readRouting } from "../../../model/http-routes.ts";
import type { View } from "../../../store/types.ts";
import { hiddenVolumeError, redactText } from "../../access/control/redact.ts";
import { restrictMeaning, withRoleRemark } from "../../access/model/action-roles.ts";
import { hiddenErrorText } from "../../access/model/limited-views.ts";
import { getStack, hasRole, ownsStack, type UserSpec } from "../../access/model/user.ts";
import { hostnameOf } from "../../volumes/control/lookup.ts";
import { type Alert, toAlertJson } from "../model/alert.ts";
import { openAlertsMax } from "../model/limits.ts";
import type { AlertJson } from "../model/status.ts";
import { listDeliveryFailures } from "./receivers.ts";
import { findSilenceEnd } from "./silences.ts";
import { ownedStackAt } from "./subjects.ts";

type Row = Omit<Alert, "meta">;

/** `user` is null for an admin, who sees a node's alert instead of the alerts that it explains. */
export function* listAlerts(
  alerts: readonly Row[],
  view: View,
  user: UserSpec | null,
  now: InstantMs,
): Steps<readonly AlertJson[]> {
  const weigh = ({ endedAt, calmSince, severity }: Row) =>
    endedAt !== null ? 3 : calmSince !== null ? 2 : severity === "critical" ? 0 : 1;
  const sorted = alerts.toSorted((a, b) => weigh(a) - weigh(b) || b.startedAt - a.startedAt);
  const listed: AlertJson[] = [];
  for (const alert of sorted) {
    const visible =
      user === null
        ? alert.origin === null && alert
        : restrictAdvice(restrict(alert, view, user), user);
    const silencedUntil = alert.endedAt === null ? findSilenceEnd(view, alert, now) : null;
    if (visible)
      listed.push({ ...toAlertJson(visible, silencedUntil), ...listSites(visible, view) });
    yield;
  }
  return listed;
}

function listSites({ rule, subject }: Row, view: View): Pick<AlertJson, "Sites"> {
  const service = rule === "HttpRouteFailing" ? view.table("services").get(subject.id) : undefined;
  return service ? { Sites: readRouting(service.spec.labels).routes.map(formatRoute) } : {};
}

function restrictAdvice(row: Row | null, user: UserSpec): Row | null {
  if (row?.meaning === undefined) return row;
  const meaning = restrictMeaning(row.meaning, [row.summary, row.cause, row.advice], user);
  return { ...row, advice: row.advice && withRoleRemark(row.advice, meaning), meaning };
}

function restrict(row: Row, view: View, user: UserSpec): Row | null {
  const { kind, stack, id } = row.subject;
  const isOwn = (name: string) =>
    [...view.table("services").by("name", name.toLowerCase())].some(({ spec }) =>
      ownsStack(user, getStack(spec.labels)),
    );
  // The name may have passed from a service of another stack to one of the user's.
  const down = row.down?.filter(
    ({ Service, Stack }) => isOwn(Service) && (Stack === undefined || ownsStack(user, Stack)),
  );
  const alert = { ...row, services: row.services.filter(isOwn), down: down ?? [] };
  // The cause can name the objects of any stack, and only an admin can follow the advice.
  if (kind === "node" || kind === "swarm") return { ...alert, cause: "", advice: "" };
  // An admin may have moved the service to another stack.
  const labels = kind === "service" ? view.table("services").get(id)?.spec.labels : undefined;
  if (!ownsStack(user, stack) || (labels && !ownsStack(user, getStack(labels)))) return null;
  // As with logs, the record of a subject that is gone is only for those who had its stack then.
  const isCurrent = kind === "service" ? labels !== undefined : alert.endedAt === null;
  if (!isCurrent && !ownedStackAt(view, user, stack, alert.startedAt)) return null;
  if (kind === "volume") return { ...alert, cause: alert.cause && hiddenVolumeError };
  const cause = hasRole(user, "operator") ? redactText(alert.cause, user, view) : hiddenErrorText;
  return { ...alert, cause: alert.cause && cause };
}

/** Returns the reasons why alerts may be missing or may not arrive. */
export function listAlertWarnings(view: View, isAdmin: boolean): readonly string[] {
  const outdated = managerBelowLevel(view, featureLevels.operations);
  const isFull = [...view.table("alerts").by("state", "open")].length >= openAlertsMax;
  return [
    ...(outdated
      ? [`No alerts are raised until manager ${hostnameOf(outdated)} is upgraded.`]
      : []),
    ...(isFull ? [`The swarm has the maximum of ${openAlertsMax} open alerts.`] : []),
    ...(isAdmin ? listDeliveryFailures(view) : []),
  ];
}
