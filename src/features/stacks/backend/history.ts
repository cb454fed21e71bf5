/** Describes the revisions of stacks and services, with their deployments, for the API. */

import { formatTime } from "../../../api/convert/time.ts";
import { command, getText, named, toAdvice, toMeaning } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { type DiagnosisJson, toDiagnosisJson } from "../../../model/diagnosis.ts";
import type { Service } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { redactText } from "../../access/control/redact.ts";
import { markForbidden } from "../../access/model/action-roles.ts";
import { hasRole, type UserSpec } from "../../access/model/user.ts";
import { writeIdentity } from "../../login/model/identity.ts";
import {
  describeLateFailure,
  describeUndoing,
  isUndoneBy,
} from "../control/deployment/aftermath.ts";
import { describeMembers, hasNoSteps, readServiceOutcome } from "../control/deployment/history.ts";
import { hasRecovered } from "../control/deployment/lifecycle.ts";
import {
  findStoredDeployment,
  listSummaries,
  readDeployment,
  recordsDeployments,
} from "../control/deployment/records.ts";
import { adviseOnVolumes } from "../control/kept-state/first-start.ts";
import { adviseOnStack } from "../control/left-behind.ts";
import { judgeVersion, listServiceRevisions } from "../control/service-revisions.ts";
import { listStackRevisions, wasEdited } from "../control/stack-revisions.ts";
import { parseCommit } from "../model/commit.ts";
import {
  type Deployment,
  type Failure,
  getOutcome,
  isAtomic,
  type RevisionOutcome,
  toDeploymentId,
} from "../model/deployment.ts";
import {
  type ArchivedSpec,
  type Revision,
  revisionsMax,
  type StackRevision,
} from "../model/revision.ts";
import { describeAuthor, type RevisionSource } from "../model/revision-source.ts";
import { toRollout } from "../model/rollout.ts";
import type { DeploymentRecordJson, RevisionJson, RolloutJson } from "../model/stack-plan.ts";

export interface Reader {
  readonly view: View;
  readonly now: InstantMs;
  /** Null for an admin. */
  readonly user: UserSpec | null;
}

export function writeStackHistory(reader: Reader, stack: string): RevisionJson[] {
  const revisions = listStackRevisions(reader.view, stack);
  const summaries = listSummaries(reader.view, stack).map((deployment): RevisionJson => {
    const { number, summary, phases } = deployment;
    const Services = summary.services.map(({ name, image }) => ({ Name: name, Image: image }));
    const own = writeDeployment(reader, deployment, true);
    return {
      ...writeRevision(summary, number, phases[0].startedAt, getOutcome(deployment), []),
      ...own,
      ...writeCommit(reader.view, stack, summary),
      Services,
      Details: join(own.Details, "too old to restore"),
      IsSummary: true,
    };
  });
  const stored = revisions.map((one, index) =>
    writeStackRevision(reader, one, revisions[index + 1]),
  );
  return [...summaries, ...stored];
}

export function writeStackRevision(
  reader: Reader,
  revision: StackRevision,
  next?: StackRevision,
): RevisionJson {
  const { view, now, user } = reader;
  const { stack, number, meta, services } = revision;
  const deployment = readDeployment(view, revision, now);
  const outcome = getOutcome(deployment);
  const own = writeDeployment(reader, deployment, !!findStoredDeployment(view, revision));
  const isUndone = next !== undefined && isUndoneBy(revision, next);
  const isRecovered =
    outcome === "failed" &&
    (next ? next.previousOutcome === "deployed" : hasRecovered(view, revision, now));
  const Details = join(
    own.Details,
    isRecovered && "its services have recovered",
    isUndone && describeUndoing(view, outcome, next, now),
    outcome === "superseded" &&
      !isUndone &&
      next &&
      `replaced by revision ${next.number} by ${describeAuthor(next)}`,
    describeLateFailure(view, deployment),
    describeImageRemoval(revision),
  );
  const Advice = next === undefined && adviseOnStack(view, stack, now);
  const VolumeAdvice = adviseOnVolumes(view, revision, next === undefined);
  return {
    ...writeRevision(revision, number, meta.createdAt, outcome, services ?? []),
    ...own,
    ...writeCommit(view, stack, revision),
    ...(hasNoSteps(revision, deployment) && { HasNoSteps: true }),
    ...(revision.imageRemoval && { HasNoImages: true }),
    Details,
    Edited: next === undefined && wasEdited(view, revision),
    ...(isUndone && { UndoneBy: next.number }),
    ...(Advice && {
      Advice: getText(Advice),
      Diagnosis: toDiagnosisJson(
        user ? markForbidden(toAdvice(Advice), user) : toAdvice(Advice),
        outcome,
      ),
    }),
    ...(VolumeAdvice && { VolumeAdvice }),
  };
}

export function writeServiceHistory({ view, now }: Reader, service: Service): RevisionJson[] {
  return listServiceRevisions(view, service.id).map((revision) => {
    const { number, meta, spec } = revision;
    // The leader is about to begin the deployment of a revision that has none.
    const outcome =
      readServiceOutcome(view, revision) ??
      (recordsDeployments(view) ? "updating" : judgeVersion(view, service, spec, now));
    return {
      ...writeRevision(revision, number, meta.createdAt, outcome, [spec]),
      ...(revision.imageRemoval && { HasNoImages: true }),
      Details: describeImageRemoval(revision),
    };
  });
}

function describeImageRemoval({ imageRemoval }: Revision): string {
  return imageRemoval ? `images removed to free disk space on node ${imageRemoval.nodeName}` : "";
}

function writeDeployment(
  { view, user }: Reader,
  deployment: Deployment,
  isStored: boolean,
): Pick<RevisionJson, "Details" | "Rollout" | "Deployment"> {
  const { number: Revision, failure, phases, members, result, isRollback } = deployment;
  const { message = "", error, task, serviceName = "" } = failure ?? {};
  const seesErrors = user === null || hasRole(user, "operator");
  const redact = (text: string) => (user === null ? text : redactText(text, user, view));
  const addsDetail = seesErrors && error !== undefined && !message.includes(error);
  const Message = redact(addsDetail ? `${message}: ${error}` : message);
  const Task = task === undefined ? null : { ID: task.id, Service: task.serviceName };
  const rollout = toRollout(deployment);
  const Rollout: RolloutJson | undefined = rollout && {
    Phase: rollout.phase,
    IsRestoration: isRollback,
    Services: rollout.watched,
    Message,
    Task,
    RestoreError: seesErrors ? redact(rollout.restoreError ?? "") : "",
    Snapshots: rollout.backups.flatMap(({ volume: Volume, snapshotId: ID }) =>
      ID === null ? [] : { Volume, ID, Revision },
    ),
  };
  const record: DeploymentRecordJson = {
    Phases: phases.map(({ name, startedAt }) => ({ Name: name, StartedAt: formatTime(startedAt) })),
    Members: members.map(({ name, outcome }) => ({ Name: name, Outcome: outcome ?? "" })),
    Hold: deployment.hold,
    Failure: failure && { Message, Service: serviceName, Task, Diagnosis: diagnose(failure, user) },
    Result: result && { Outcome: result.outcome, EndedAt: formatTime(result.endedAt) },
  };
  return {
    Details: join(!isAtomic(deployment) && describeMembers(deployment), Message),
    ...(Rollout && { Rollout }),
    ...(isStored && { Deployment: record }),
  };
}

function writeCommit(
  view: View,
  stack: string,
  revision: RevisionSource,
): Pick<RevisionJson, "Commit"> {
  let source: RevisionSource | undefined = revision;
  // A rollback can restore another one.
  for (let step = 0; step < revisionsMax && source?.rollbackTo != null; step++) {
    const target: number = source.rollbackTo;
    source =
      listStackRevisions(view, stack).find(({ number }) => number === target) ??
      view.table("deployments").get(toDeploymentId({ kind: "stack", id: stack }, target))?.summary;
  }
  const Commit = source?.rollbackTo === null && parseCommit(source.message);
  return Commit ? { Commit } : {};
}

function diagnose({ code, serviceName, task }: Failure, user: Reader["user"]): DiagnosisJson {
  const meaning = toMeaning([
    serviceName && named("service", serviceName),
    task && command("service logs", { kind: "task", name: task.id }),
  ]);
  return toDiagnosisJson(
    user ? markForbidden(meaning, user) : meaning,
    code ?? "deployment-failed",
  );
}

function writeRevision(
  { user, identity, message, rollbackTo }: RevisionSource,
  number: number,
  createdAt: InstantMs,
  outcome: RevisionOutcome,
  specs: readonly ArchivedSpec[],
): RevisionJson {
  return {
    Revision: number,
    CreatedAt: formatTime(createdAt),
    User: user,
    ...(identity && { Identity: writeIdentity(identity) }),
    Message: message,
    Outcome: outcome,
    Details: "",
    Edited: false,
    RollbackTo: rollbackTo,
    Services: specs.map(({ name, task }) => ({ Name: name, Image: task.container.image })),
  };
}

function join(...parts: readonly (string | false | null | undefined)[]): string {
  return parts.filter(Boolean).join("; ");
}
