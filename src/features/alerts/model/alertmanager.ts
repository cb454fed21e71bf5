/** Renders a message for the API v2 of Prometheus Alertmanager. */
import type { AlertMessage, MessageEntry } from "./alert.ts";
import { formatDown } from "./down.ts";
import { formatText, type HttpContent } from "./formats.ts";

const alertsPath = "/api/v2/alerts";
const shownServicesMax = 20;

/** The URL may name the server, with its route prefix, or the endpoint itself. */
export function toAlertsPath(pathname: string): string {
  const prefix = pathname.replace(/\/$/, "");
  return prefix.endsWith(alertsPath) ? prefix : prefix + alertsPath;
}

export function formatAlertmanager(message: AlertMessage, title: string): HttpContent {
  const common = { swarm: title, swarm_id: message.swarmId };
  const test = {
    labels: { alertname: "ShoalTest", severity: "warning", ...common },
    annotations: {
      summary: "Test message",
      description: formatText({ ...message, kind: "test" }, 0),
    },
  };
  // An end must not overwrite a later alert that has the same labels.
  const entries = message.entries.toSorted((a, b) => b.EndedAt.length - a.EndedAt.length);
  const alerts = message.kind === "test" ? [test] : entries.map((entry) => toAlert(entry, common));
  return { headers: { "content-type": "application/json" }, body: JSON.stringify(alerts) };
}

/** An open alert has no `endsAt`, so Alertmanager ends it after its `resolve_timeout`. */
function toAlert(entry: MessageEntry, common: Readonly<Record<string, string>>) {
  const { Subject, Cause, Advice, StartedAt, EndedAt } = entry;
  const down = formatDown(entry.Down, shownServicesMax);
  return {
    labels: withoutEmpty({
      alertname: entry.Rule,
      severity: entry.Severity,
      ...common,
      kind: Subject.Kind,
      subject: Subject.Name,
      stack: Subject.Stack,
      // Each manager that reports a lost quorum has its own ID for the alert.
      alert_id: Subject.Kind === "swarm" ? "" : entry.ID,
    }),
    annotations: withoutEmpty({
      summary: entry.Summary,
      description: [
        down && `Down: ${down}`,
        Cause && `Cause: ${Cause}`,
        Advice && `Next: ${Advice}`,
      ]
        .filter((line) => line !== "")
        .join("\n"),
    }),
    // The start comes from another clock if the leader has changed, and must not follow the end.
    startsAt: EndedAt !== "" && EndedAt < StartedAt ? EndedAt : StartedAt,
    ...(EndedAt !== "" && { endsAt: EndedAt }),
  };
}

function withoutEmpty(fields: Readonly<Record<string, string>>): Record<string, string> {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== ""));
}
