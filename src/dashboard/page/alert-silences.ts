/** Lists, creates and ends the silences, which keep alerts from being sent. */
import { type ComponentChild, h } from "preact";
import type { AlertJson, SilenceJson, SilenceRequest } from "../../features/alerts/model/status.ts";
import { alertIntervalMs, alertsPath } from "./alerts.ts";
import type { Proposal, Propose } from "./dialog.ts";
import { emptyState } from "./empty-state.ts";
import { apiRequest } from "./engine.ts";
import { formatTimeLeft } from "./format.ts";
import { field, onSubmit, selectInput } from "./forms.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import { table } from "./table.ts";

const silencesPath = `${alertsPath}/silences`;
const durations = ["1h", "4h", "1d", "7d"].map((duration) => [duration, duration] as const);

export function silencesSection(propose: Propose): ComponentChild {
  const toRow = (silence: SilenceJson) => ({
    key: silence.ID,
    cells: [
      describeSubject(silence),
      h("span", { class: "when", title: silence.Until }, formatTimeLeft(silence.Until)),
      silence.Comment,
      mayChange(silence.Kind) &&
        h("button", { onClick: () => propose(proposeEnd(silence)) }, "End"),
    ],
  });
  const kinds = (["service", "stack", "volume", "host", "node"] as const).filter(mayChange);
  const submit = onSubmit(({ kind, target = "", duration = "", comment = "" }, form) => {
    const request = {
      Kind: kind as SilenceJson["Kind"],
      Target: target,
      Duration: duration,
      Comment: comment,
    };
    propose(proposeSilence(`${kind} ${target}`, request, () => form.reset()));
  });
  return [
    loader("silences", {
      load: () => apiRequest<SilenceJson[]>("GET", silencesPath),
      intervalMs: alertIntervalMs,
      render: (silences) =>
        silences.length === 0
          ? emptyState("There are no silences. Add one with `shoal alert silence NAME DURATION`.")
          : table(["Subject", "Ends", "Comment", ""], silences.map(toRow)),
    }),
    hasRole("operator") && h("h2", null, "Add a silence"),
    hasRole("operator") &&
      h("form", { class: "fields", onSubmit: submit }, [
        field(
          "Kind",
          selectInput(
            "kind",
            kinds.map((kind) => [kind, kind]),
          ),
        ),
        field("Name", h("input", { name: "target", required: true })),
        field("Duration", h("input", { name: "duration", required: true, defaultValue: "2h" })),
        field("Comment (optional)", h("input", { name: "comment" })),
        h("button", null, "Silence"),
      ]),
  ];
}

/** Other users than admins also see the silences of nodes and of the swarm. */
function mayChange(kind: SilenceJson["Kind"]): boolean {
  return hasRole(kind === "node" || kind === "swarm" ? "admin" : "operator");
}

function describeSubject({ Kind, Name }: Pick<SilenceJson, "Kind" | "Name">): string {
  return Kind === "swarm" ? "the whole swarm" : `${Kind} ${Name}`;
}

export function silenceForm({ ID, Subject }: AlertJson, propose: Propose): ComponentChild {
  const submit = onSubmit(({ duration = "" }) =>
    propose(proposeSilence(describeSubject(Subject), { Target: ID, Duration: duration })),
  );
  return h("form", { class: "actions", onSubmit: submit }, [
    h("button", null, "Silence"),
    h("label", null, ["for ", selectInput("duration", durations)]),
  ]);
}

function proposeSilence(subject: string, request: SilenceRequest, onCreated = () => {}): Proposal {
  return {
    title: `Silence ${subject}`,
    prepare: async () => ({
      preview: `For ${request.Duration}, no receiver gets the alerts of ${subject}, including new ones. They are still listed here.`,
      action: "Silence",
      async run() {
        await apiRequest("POST", silencesPath, request);
        onCreated();
      },
    }),
  };
}

function proposeEnd(silence: SilenceJson): Proposal {
  return {
    title: `End the silence of ${describeSubject(silence)}`,
    prepare: async () => ({
      preview: "Its alerts are sent to the receivers again.",
      action: "End",
      async run() {
        await apiRequest("DELETE", `${silencesPath}/${encodeURIComponent(silence.ID)}`);
      },
    }),
  };
}
