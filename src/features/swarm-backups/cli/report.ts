/** Formats the plan and the result of a restore of the whole swarm. */
import { renderTable } from "../../../cli/output/table.ts";
import { humanDuration, humanSize } from "../../../cli/output/units.ts";
import type { RouteStatus } from "../../http/model/status.ts";
import type { PlannedSnapshot, RestorePlan } from "../model/plan.ts";
import { abbreviate } from "../model/snapshots.ts";
import type { RestoredServiceJson, RestoreStatusJson } from "../model/status.ts";

/** Lists each piece with its age. Everything that was written after that is lost. */
export function formatPlan(plan: RestorePlan, nowMs: number): string {
  const describe = ({
    id,
    time,
    sizeBytes,
  }: Omit<PlannedSnapshot, "sizeBytes"> & { sizeBytes: number | null }) => [
    abbreviate(id),
    new Date(time).toISOString().replace(/\.\d+/, ""),
    humanDuration(Math.max(0, nowMs - time)).toLowerCase(),
    humanSize(sizeBytes ?? 0),
  ];
  const table = renderTable(
    ["PIECE", "SNAPSHOT", "TAKEN", "AGE", "SIZE", "SERVER"],
    [
      ["swarm state", ...describe(plan.state), ""],
      ...plan.images.map((image) => [
        `image ${formatImageName(image.name)}`,
        ...describe(image),
        "",
      ]),
      ...plan.volumes.map(({ name, snapshot, hostname }) => [
        `volume ${name}`,
        ...describe(snapshot),
        hostname ?? "none",
      ]),
    ],
  );
  const lines = [
    ...plan.lostVolumes.map(
      ({ name, reason }) => `Volume ${name} is not restored, because ${reason}.`,
    ),
    ...(plan.lostVolumes.length === 0
      ? []
      : ["Tasks wait for the volumes that have lost their data."]),
    ...plan.nodeLabels.map(({ hostname, labels }) => {
      const texts = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
      return `${hostname} gets the labels of lost nodes: ${texts.join(", ")}`;
    }),
  ];
  return `${table}${lines.length === 0 ? "" : `\n${lines.join("\n")}\n`}`;
}

export function formatImageName(reference: string): string {
  return reference.replace(/(sha256:[0-9a-f]{12})[0-9a-f]+/, "$1");
}

export interface ResultRow {
  readonly subject: string;
  readonly outcome: "ok" | "pending" | "failed" | "not started" | "needs steps" | "left out";
  readonly message: string;
}

/** A route counts only if its service does, because it cannot serve without one. */
export function listResults(
  { Volumes, Services }: RestoreStatusJson,
  routes: readonly RouteStatus[],
): readonly ResultRow[] {
  const outcomes = {
    up: "ok",
    pending: "pending",
    blocked: "failed",
    excluded: "not started",
  } as const;
  const volumeOutcomes = { restored: "ok", restoring: "pending", failed: "failed" } as const;
  const reasons = { "missing-steps": "needs steps", preview: "left out" } as const;
  const judge = ({ Outcome, Reason }: RestoredServiceJson) =>
    (Reason && reasons[Reason]) ?? outcomes[Outcome];
  const services = new Map(Services.map((one) => [one.Name, judge(one)]));
  return [
    ...Volumes.map(({ Name, State, Message }) => ({
      subject: `volume ${Name}`,
      outcome: volumeOutcomes[State],
      message: Message,
    })),
    ...Services.map((one) => ({
      subject: `service ${one.Name}`,
      outcome: judge(one),
      message: one.Message,
    })),
    ...routes.map(({ URL, Service, State, Problems }): ResultRow => {
      const ofService = services.get(Service) ?? "ok";
      const isIdle = Services.some((one) => one.Name === Service && one.State === "stopped");
      const waiting = ofService === "ok" ? (isIdle ? "not started" : "pending") : ofService;
      const message = [State, ...Problems.map(({ Summary }) => Summary)].join(", ");
      const followsService =
        State === "waiting" || ofService === "needs steps" || ofService === "left out";
      return { subject: `route ${URL}`, outcome: followsService ? waiting : "ok", message };
    }),
  ];
}

export function formatResults(rows: readonly ResultRow[]): string {
  return renderTable(
    ["OBJECT", "RESULT", "DETAIL"],
    rows.map(({ subject, outcome, message }) => [
      subject,
      outcome === "pending" ? "not up" : outcome,
      message,
    ]),
  );
}

/** Returns a paragraph for each kind of object that keeps the restore from being complete. */
export function describeShortfalls(
  rows: readonly ResultRow[],
  isDrill: boolean,
): readonly string[] {
  const missing = rows.filter(({ outcome }) => outcome === "failed" || outcome === "pending");
  const absent = `${missing.length} of ${rows.length} objects have not come up. "shoal service explain SERVICE" names the next step. The same command continues the restore, and replaces no volume that has data.`;
  const remedy = isDrill
    ? 'A drill runs no steps. After a real restore, "shoal stack deploy" runs them. To close the gap now, run "shoal volume backup VOLUME" in the original swarm.'
    : 'Run "shoal stack deploy" for their stacks, which runs the steps even if nothing has changed.';
  const outdated = `Some services are newer than their data, which lacks their release steps. ${remedy}`;
  return [
    ...(missing.length > 0 ? [absent] : []),
    ...(rows.some(({ outcome }) => outcome === "needs steps") ? [outdated] : []),
  ];
}

/** Returns what the operator still has to do or know. */
export function describeRestoredSwarm(
  { isDrill, hasAutolock }: RestorePlan,
  isComplete: boolean,
): string {
  const subject = isDrill ? "The drill" : "The restore";
  return [
    "",
    isComplete ? `${subject} is complete.` : `${subject} is not complete, but the swarm runs.`,
    isDrill
      ? "The servers now hold your secrets and data, so destroy them when you are done."
      : "Point your DNS records, and your users' contexts, at the new servers.",
    ...(hasAutolock
      ? [
          'Autolock is on, with the key from the time of the backup. Store what "shoal swarm unlock-key" prints.',
        ]
      : []),
  ].join("\n");
}
