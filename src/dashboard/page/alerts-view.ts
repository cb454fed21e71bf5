/** The page with the open and recent alerts, the silences and the receivers. */

import { type ComponentChild, h } from "preact";
import { formatDown } from "../../features/alerts/model/down.ts";
import type { AlertJson, AlertList, ReceiverJson } from "../../features/alerts/model/status.ts";
import { readAdvice } from "../../model/diagnosis.ts";
import { adviceText } from "./advice.ts";
import { silenceForm, silencesSection } from "./alert-silences.ts";
import {
  alertBadge,
  alertIntervalMs,
  alertLogsLink,
  alertsPath,
  getAlertColor,
  sortAlerts,
  subjectLink,
} from "./alerts.ts";
import type { Proposal, Propose } from "./dialog.ts";
import { emptyState } from "./empty-state.ts";
import { apiRequest } from "./engine.ts";
import { formatAge, formatTimeLeft } from "./format.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import type { Overview } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { SearchableTable, table } from "./table.ts";
import { sectionTabs } from "./tabs.ts";

const shownAlertsMax = 100;
const listedServicesMax = 20;

export function alertsView(section: string, overview: Overview, propose: Propose): ComponentChild {
  const labels = ["Alerts", "Silences", ...(hasRole("admin") ? ["Receivers"] : [])];
  const content =
    section === "silences"
      ? silencesSection(propose)
      : section === "receivers" && hasRole("admin")
        ? receiversSection(propose)
        : alertsSection(overview, propose);
  return [sectionTabs("#/alerts", labels, section), h("div", { key: section }, content)];
}

function alertsSection(overview: Overview, propose: Propose): ComponentChild {
  return loader("alerts", {
    load: () => apiRequest<AlertList>("GET", `${alertsPath}?all=1`),
    intervalMs: alertIntervalMs,
    render({ Alerts, Warnings }) {
      const open = sortAlerts(Alerts.filter(({ State }) => State !== "resolved"));
      const resolved = Alerts.filter(({ State }) => State === "resolved").sort(
        (a, b) => Date.parse(b.EndedAt) - Date.parse(a.EndedAt),
      );
      return [
        warningList(Warnings),
        open.length === 0 && emptyState("There are no open alerts."),
        open.slice(0, shownAlertsMax).map((alert) => alertCard(alert, overview, propose)),
        open.length > shownAlertsMax &&
          h("p", { class: "why" }, `${shownAlertsMax} of ${open.length} open alerts are shown.`),
        h("h2", null, "Recently resolved"),
        h(SearchableTable, {
          headers: ["Subject", "Alert", "Ended", "Duration", ""],
          rows: resolved.map((alert) => toResolvedRow(alert, overview)),
          rowsMax: shownAlertsMax,
          emptyText: "No alert has ended recently.",
        }),
      ];
    },
  });
}

function alertCard(alert: AlertJson, overview: Overview, propose: Propose): ComponentChild {
  const { ID, Rule, State, Subject, Summary, Cause, Advice, Services, StartedAt, SilencedUntil } =
    alert;
  const line = (label: string, content: ComponentChild) =>
    h("p", null, [h("b", null, `${label}: `), content]);
  const down = formatDown(alert.Down, listedServicesMax);
  const omitted = Services.length - listedServicesMax;
  // A user's silences are limited to the user's stacks.
  const maySilence = hasRole("admin") || (hasRole("operator") && Subject.Stack !== "");
  return h("section", { key: ID, class: `verdict alert ${getAlertColor(alert)}` }, [
    h("h2", null, [subjectLink(alert, overview), " ", alertBadge(alert)]),
    h("p", null, `${Summary}.`),
    down !== "" && line("Down", down),
    Cause !== "" && line("Cause", h("code", null, Cause)),
    Services.length > 0 &&
      line(
        "Services",
        Services.slice(0, listedServicesMax).join(", ") +
          (omitted > 0 ? ` and ${omitted} more` : ""),
      ),
    Advice !== "" &&
      State === "firing" &&
      line(
        "Next step",
        adviceText(readAdvice(Advice, alert.Diagnosis), overview.services[Subject.ID], propose),
      ),
    h("div", { class: "facts" }, [
      h("span", { title: StartedAt }, `${Rule}, started ${formatAge(StartedAt)} ago`),
      alertLogsLink(alert),
      SilencedUntil === ""
        ? maySilence && silenceForm(alert, propose)
        : h("span", null, `Its silence ends ${formatTimeLeft(SilencedUntil)}`),
    ]),
  ]);
}

function toResolvedRow(alert: AlertJson, overview: Overview) {
  const { ID, Rule, Subject, Summary, Cause, StartedAt, EndedAt } = alert;
  return {
    key: ID,
    keywords: [Subject.Name, Rule, Summary, Cause],
    cells: [
      subjectLink(alert, overview),
      [Summary, Cause !== "" && h("div", { class: "why" }, Cause)],
      h("span", { class: "when", title: EndedAt }, `${formatAge(EndedAt)} ago`),
      h("span", { class: "when" }, formatAge(StartedAt, Date.parse(EndedAt))),
      alertLogsLink(alert),
    ],
  };
}

function receiversSection(propose: Propose): ComponentChild {
  const toRow = (receiver: ReceiverJson) => ({
    key: receiver.Name,
    cells: [
      receiver.Name,
      h("span", { class: "when" }, receiver.Format),
      h("span", { class: "when" }, receiver.Host),
      receiver.Format !== "heartbeat" &&
        `${receiver.MinSeverity === "critical" ? "critical" : "all"} alerts of ${receiver.Stacks.join(", ") || "the swarm"}`,
      deliveryState(receiver),
      h("button", { onClick: () => propose(proposeTest(receiver)) }, "Test"),
    ],
  });
  return loader("receivers", {
    load: () => apiRequest<ReceiverJson[]>("GET", `${alertsPath}/receivers`),
    intervalMs: alertIntervalMs,
    render: (receivers) =>
      receivers.length === 0
        ? h("p", { class: "empty placeholder" }, [
            "There are no receivers, so alerts are not sent anywhere. ",
            h("code", null, "shoal alert receiver create"),
            " adds one.",
          ])
        : table(["Name", "Format", "Host", "Receives", "Last delivery", ""], receivers.map(toRow)),
  });
}

function deliveryState({ DeliveredAt, Error: reason, FailingSince }: ReceiverJson): ComponentChild {
  if (reason === "") return DeliveredAt === "" ? "none" : `${formatAge(DeliveredAt)} ago`;
  const duration = FailingSince === "" ? "" : ` for ${formatAge(FailingSince)}`;
  return [h("span", { class: "state problem" }, `failing${duration}`), ` ${reason}`];
}

function proposeTest({ Name, Host }: ReceiverJson): Proposal {
  return {
    title: `Test receiver ${Name}`,
    prepare: async () => ({
      preview: `A test message is sent to ${Host}.`,
      action: "Send",
      success: `${Host} has accepted the test message.`,
      async run() {
        await apiRequest("POST", `${alertsPath}/receivers/${encodeURIComponent(Name)}/test`);
      },
    }),
  };
}
