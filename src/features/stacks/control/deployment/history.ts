/** What the readers of deployments share: the history, `service explain` and the alerts. */

import type { InstantMs } from "../../../../lib/clock.ts";
import { readLabel, shoalLabels } from "../../../../model/labels.ts";
import { isJob, type Service } from "../../../../model/service.ts";
import type { ServiceHealth } from "../../../../model/service-health.ts";
import type { View } from "../../../../store/types.ts";
import { getStack } from "../../../access/model/user.ts";
import type { RevisionOutcome } from "../../model/deployment.ts";
import { type Deployment, getOutcome, isAtomic, toDeploymentId } from "../../model/deployment.ts";
import { getWrittenMeta, type ServiceRevision, type StackRevision } from "../../model/revision.ts";
import { findSettledOutcome, listServiceRevisions } from "../service-revisions.ts";
import { listStackRevisions } from "../stack-revisions.ts";
import { findNextRevision } from "./members.ts";
import { findStoredDeployment, readDeployment } from "./records.ts";

/** Returns the outcome that is stored for a revision of a service, or null if none is. */
export function readServiceOutcome(view: View, revision: ServiceRevision): RevisionOutcome | null {
  const next = findNextRevision(view, revision);
  const replacedAt = next && getWrittenMeta(next).version;
  const settled = findSettledOutcome(view, revision, replacedAt) ?? next?.previousOutcome;
  if (settled != null) return settled;
  const [open] = view.table("deployments").by("judges", revision.id);
  if (open === undefined) return null;
  return open.failure?.serviceName === revision.spec.name ? getOutcome(open) : "updating";
}

/** Names the members by their outcome. */
export function describeMembers({ members, result }: Deployment): string {
  if (result === null || result.outcome === "deployed") return "";
  // A rollback of the stack has undone the members that had not ended.
  const isUndone = members.some(({ outcome }) => outcome !== "rolled back");
  if (result.outcome === "rolled back" && isUndone) return "";
  const rest = ["superseded", "paused"].includes(result.outcome) ? result.outcome : "unfinished";
  const groups = new Map<string, string[]>();
  for (const { name, outcome } of members.toSorted((a, b) => (a.name < b.name ? -1 : 1))) {
    groups.set(outcome ?? rest, [...(groups.get(outcome ?? rest) ?? []), name]);
  }
  return [...groups].map(([outcome, names]) => `${outcome}: ${names.join(", ")}`).join("; ");
}

/** Returns true if an atomic deployment has nothing to run in its phase `steps`. */
export function hasNoSteps({ services }: StackRevision, deployment: Deployment): boolean {
  if (services === null || !isAtomic(deployment)) return false;
  const members = new Set(deployment.members.map(({ name }) => name));
  return !services.some(
    (spec) =>
      members.has(spec.name) &&
      (isJob(spec) || readLabel(shoalLabels.preStart, spec.labels) !== null),
  );
}

export interface LastAttempt {
  readonly revision: StackRevision;
  readonly deployment: Deployment;
  /** True if the leader has added the revision that undoes it. */
  readonly isUndone: boolean;
}

/** Returns the latest deployment of a stack, apart from the leader's own rollback. */
export function findLastAttempt(view: View, stack: string, now: InstantMs): LastAttempt | null {
  // Without a row, only an atomic deployment has a stored state.
  const read = (one: StackRevision | undefined) =>
    one && (one.rollout ? readDeployment(view, one, now) : findStoredDeployment(view, one));
  const [latest, previous] = listStackRevisions(view, stack).toReversed();
  const last = read(latest);
  const isUndone = last?.isRollback === true && last.atomic !== null;
  const [revision, deployment] = isUndone ? [previous, read(previous)] : [latest, last];
  return revision && deployment ? { revision, deployment, isUndone } : null;
}

/** Describes the last deployment that has changed the service, if one is recorded. */
export function describeLastDeployment(
  view: View,
  service: Service,
  now: InstantMs,
): ServiceHealth["deployment"] {
  const deployment = findLastDeployment(view, service, now);
  if (deployment === null) return undefined;
  const { subject, number: revision, failure } = deployment;
  const stack = subject.kind === "stack" ? subject.id : null;
  return {
    stack,
    revision,
    outcome: getOutcome(deployment),
    failedService: failure?.serviceName ?? null,
  };
}

function findLastDeployment(view: View, service: Service, now: InstantMs): Deployment | null {
  const { id, spec } = service;
  const stack = getStack(spec.labels) ?? "";
  const revision = listServiceRevisions(view, id).at(-1);
  const { deployment: attempt, isUndone } = findLastAttempt(view, stack, now) ?? {};
  const member = attempt?.members.find(({ name }) => name === spec.name);
  const own = view
    .table("deployments")
    .get(toDeploymentId({ kind: "service", id }, revision?.number ?? 0));
  const isCurrent =
    member && (own === undefined || (!isUndone && member.revisionId === revision?.id));
  if (attempt && isCurrent) return attempt;
  const judges = [...view.table("deployments").by("judges", revision?.id ?? "")];
  return own ?? judges.sort((a, b) => a.number - b.number).at(-1) ?? null;
}
