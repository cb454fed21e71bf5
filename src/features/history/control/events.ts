/** Derives the events of the history from the rows. Their texts have nothing that a viewer may not read. */

import { isDeepEqual } from "../../../lib/deep-equal.ts";
import type { Steps } from "../../../lib/steps.ts";
import type { Node } from "../../../model/node.ts";
import { isJob, type Service, type ServiceSpec } from "../../../model/service.ts";
import type { Stored } from "../../../model/stored.ts";
import type { Task } from "../../../model/task.ts";
import { isTerminal } from "../../../model/task-state.ts";
import type { Change, View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import type { Alert } from "../../alerts/model/alert.ts";
import { alertRules, fillName, type RuleName } from "../../alerts/model/rules.ts";
import { toLine } from "../../alerts/model/text.ts";
import { findStoredDeployment } from "../../stacks/control/deployment/records.ts";
import { listServiceRevisions } from "../../stacks/control/service-revisions.ts";
import { getOutcome, type Subject, toDeploymentId } from "../../stacks/model/deployment.ts";
import {
  getWrittenMeta,
  type ServiceRevision,
  type StackRevision,
} from "../../stacks/model/revision.ts";
import type { RevisionSource } from "../../stacks/model/revision-source.ts";
import { isActivePhase } from "../../stacks/model/rollout.ts";
import { hostnameOf } from "../../volumes/control/lookup.ts";
import type { HistoryEvent } from "../model/batch.ts";
import type { EventJson } from "../model/json.ts";

const textLengthMax = 200;
/** A service that keeps failing gets one event in this time. The series has the number of failures. */
const restartEventMs = 600_000;

/** The parts of a service that an event names if they have changed. */
const specParts: Readonly<Record<string, (spec: ServiceSpec) => unknown>> = {
  image: ({ task }) => task.container.image,
  command: ({ task }) => [task.container.command, task.container.args],
  environment: ({ task }) => task.container.env,
  limits: ({ task }) => task.limits,
  reservations: ({ task }) => task.reservations,
  placement: ({ task }) => task.placement,
  labels: ({ labels }) => labels,
};

export function describeChange(change: Change, view: View): HistoryEvent | null {
  if (change.after === null) return null;
  switch (change.table) {
    case "stackRevisions":
      return change.before ? null : describeStackRevision(change.after);
    case "serviceRevisions":
      return change.before ? null : describeServiceRevision(change.after, view);
    case "alerts":
      return change.before?.rule === change.after.rule ? null : describeAlert(change.after);
    case "services":
      return change.before && describeService(change.before, change.after);
    case "nodes":
      return change.before && describeNode(change.before, change.after);
    case "tasks":
      return describeFailure(change.before, change.after, view);
    default:
      return null;
  }
}

/** Returns the deployments that the rows still have, which a manager may have missed while it was stopped. */
export function* listStoredEvents(view: View): Steps<HistoryEvent[]> {
  const events: (HistoryEvent | null)[] = [];
  for (const row of view.table("stackRevisions").all())
    yield void events.push(describeStackRevision(row));
  for (const row of view.table("serviceRevisions").all())
    yield void events.push(describeServiceRevision(row, view));
  return events.filter((event) => event !== null);
}

/** Returns how the deployment of an event stands now. */
export function findOutcome(view: View, event: HistoryEvent): Pick<EventJson, "Outcome"> {
  const { Kind, Stack, Service, serviceId, Revision, Time } = event;
  if (Kind !== "deployment" || Revision === undefined) return {};
  const subject: Subject =
    Service === "" ? { kind: "stack", id: Stack } : { kind: "service", id: serviceId };
  const deployment = view.table("deployments").get(toDeploymentId(subject, Revision));
  // A stack that was removed and deployed again repeats its numbers.
  const isLater = Service === "" && (deployment?.phases[0].startedAt ?? 0) / 1000 > Time + 1;
  return deployment === undefined || isLater ? {} : { Outcome: getOutcome(deployment) };
}

function describeStackRevision(row: StackRevision): HistoryEvent {
  const remark = row.isAbort && row.rollbackTo === null ? ", an abort" : "";
  return {
    ...describeRevision(row, `Revision ${row.number}`, remark),
    Stack: row.stack,
    Service: "",
    serviceId: "",
  };
}

function describeServiceRevision(row: ServiceRevision, view: View): HistoryEvent | null {
  const service = view.table("services").get(row.serviceId);
  if (service === undefined) return null;
  const owner = describeOwner(service);
  const at = row.meta.createdAt;
  const table = view.table("stackRevisions");
  const deployments = [...table.by("stack", owner.Stack)].sort((a, b) => a.number - b.number);
  const last = deployments.findLast(({ meta }) => meta.createdAt <= at);
  const isActive = last && !findStoredDeployment(view, last) && isActivePhase(last.rollout?.phase);
  const isRunning = last?.state === "incomplete" || isActive;
  const isStep =
    last === undefined
      ? deployments.length > 0
      : last.user === row.user && (isRunning || at <= getWrittenMeta(last).updatedAt);
  if (isStep) return null;
  const before = listServiceRevisions(view, row.serviceId).find(
    ({ number }) => number === row.number - 1,
  );
  const changed = Object.entries(specParts)
    .filter(([, read]) => before && !isDeepEqual(read(before.spec), read(row.spec)))
    .map(([name]) => name);
  const title = `${owner.Service} ${row.number === 1 ? "created" : "updated"}`;
  return {
    ...describeRevision(row, title, changed.length > 0 ? ` (${changed.join(", ")})` : ""),
    ...owner,
  };
}

function describeRevision(
  row: Stored & RevisionSource & { number: number },
  title: string,
  remark: string,
) {
  const { id, meta, number, rollbackTo, message } = row;
  const author = row.identity?.name ?? row.user;
  const details = [
    author && ` by ${author}`,
    remark,
    rollbackTo !== null && `, rollback to revision ${rollbackTo}`,
    message && `: ${message}`,
  ];
  const text = `${title}${details.filter(Boolean).join("")}`;
  return {
    ...createEvent("deployment", `${id} ${meta.createdAt}`, meta.createdAt, text),
    Revision: number,
  };
}

function describeAlert({ id, rule, subject, startedAt, summary: own }: Alert): HistoryEvent {
  const summary = Object.hasOwn(alertRules, rule) ? alertRules[rule as RuleName].summary : rule;
  const service = subject.kind === "service" ? subject : { id: "", name: "" };
  // The alert of a deployment has the rule of a service, whose text does not fit a stack.
  const text = subject.kind === "stack" ? own : fillName(summary, subject.name);
  const event = createEvent("alert", `${id} ${rule}`, startedAt, text);
  return { ...event, Stack: subject.stack, Service: service.name, serviceId: service.id };
}

function describeService(before: Service, after: Service): HistoryEvent | null {
  const create = (kind: HistoryEvent["Kind"], text: string) => ({
    ...createEvent(
      kind,
      `${after.id} ${after.meta.version}`,
      after.meta.updatedAt,
      `${after.spec.name} ${text}`,
    ),
    ...describeOwner(after),
  });
  const state = after.updateStatus?.state;
  if (state === "rollback_started" && before.updateStatus?.state !== state)
    return create("deployment", "began to roll back");
  const phase = after.canary?.phase;
  if (phase !== before.canary?.phase) {
    if (phase === "promoted" || phase === "switched")
      return create("deployment", "had its canaries promoted");
    if (phase === "aborting") return create("deployment", "had its canaries aborted");
  }
  const [wasAsleep, isAsleep] = [before, after].map(({ sleep }) => sleep?.phase === "asleep");
  if (wasAsleep !== isAsleep) return create("scaling", isAsleep ? "went to sleep" : "woke up");
  const [from, to] = [before, after].map(({ spec: { mode } }) =>
    mode.kind === "replicated" ? mode.replicas : null,
  );
  return from === to ? null : create("scaling", `scaled from ${from} to ${to}`);
}

function describeNode(before: Node, after: Node): HistoryEvent | null {
  const { id, meta, state, spec } = after;
  const changes = [
    (state === "down") !== (before.state === "down") && (state === "down" ? "is down" : "is back"),
    spec.role !== before.spec.role && `has become a ${spec.role}`,
    spec.availability !== before.spec.availability && `has the availability ${spec.availability}`,
  ].filter(Boolean);
  if (changes.length === 0) return null;
  const text = `Node ${hostnameOf(after)} ${changes.join(" and ")}`;
  return {
    ...createEvent("node", `${id} ${meta.version}`, meta.updatedAt, text),
    Stack: "",
    Service: "",
    serviceId: "",
  };
}

function describeFailure(before: Task | null, task: Task, view: View): HistoryEvent | null {
  const { state, exitCode, reason } = task.status;
  if (state !== "failed" && state !== "complete") return null;
  const service = view.table("services").get(task.serviceId);
  if (!service || task.oneOff || before?.desired !== "running" || isTerminal(before.status.state))
    return null;
  const mayEnd = isJob(service.spec) || (task.spec.restart?.condition ?? "any") !== "any";
  if (state === "complete" && mayEnd) return null;
  const cause = reason?.kind.endsWith("out-of-memory")
    ? "ran out of memory"
    : exitCode === null
      ? "failed"
      : `exited with code ${exitCode}`;
  const { updatedAt } = task.meta;
  const key = `${service.id} ${Math.floor(updatedAt / restartEventMs)}`;
  return {
    ...createEvent("restart", key, updatedAt, `A task of ${service.spec.name} ${cause}`),
    ...describeOwner(service),
  };
}

function describeOwner({ id, spec }: Service) {
  return { Stack: getStack(spec.labels) ?? "", Service: spec.name, serviceId: id };
}

function createEvent(Kind: HistoryEvent["Kind"], key: string, atMs: number, text: string) {
  return { key: `${Kind} ${key}`, Time: atMs / 1000, Kind, Text: toLine(text, textLengthMax) };
}
