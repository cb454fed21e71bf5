/** Begins an atomic deployment: its services are written, but wait for the leader. */

import type { InstantMs } from "../../../../lib/clock.ts";
import { failure } from "../../../../lib/errors.ts";
import { hasDependencies, listDependencies } from "../../../../manager/common/dependencies.ts";
import { isDirty } from "../../../../manager/common/dirty.ts";
import { requireLevel } from "../../../../manager/common/feature-levels.ts";
import { hasReleaseSteps } from "../../../../manager/common/passed-steps.ts";
import { isLive } from "../../../../manager/common/slots.ts";
import { findVolume, serviceVolumes } from "../../../../manager/common/task-volumes.ts";
import { newRelease } from "../../../../manager/control/next-release.ts";
import { hasNeverStarted } from "../../../../manager/control/rollback-target.ts";
import { readBackupPolicy } from "../../../../model/backup-policy.ts";
import { featureLevels } from "../../../../model/feature-level.ts";
import { isJob, type Service } from "../../../../model/service.ts";
import type { Action, ActionGroup, View } from "../../../../store/types.ts";
import { findSecret } from "../../../volumes/control/backups/jobs.ts";
import { requestBackup } from "../../../volumes/control/backups/requests.ts";
import { findBackupObstacle } from "../../../volumes/control/backups/status.ts";
import { requireVolume } from "../../../volumes/control/lookup.ts";
import { type AtomicPlan, getPhase } from "../../model/deployment.ts";
import { stackRevisionBytesMax } from "../../model/revision.ts";
import { checkDeployment, readDeployment } from "../deployment/records.ts";
import type { StepContext } from "../deployment-steps.ts";
import { checkWrite, type RehearsedStep } from "../rehearsal.ts";
import { measureJson } from "../service-revisions.ts";
import { listEarlyJobs } from "./gates.ts";
import { planHandovers } from "./handovers.ts";

export interface AtomicRequest {
  readonly stack: string;
  readonly rehearsed: readonly RehearsedStep[];
  readonly wantsBackup: boolean;
}

/** Throws if the deployment could not keep its promises. `written` has the rows after its steps. */
export function planAtomicDeployment(
  view: View,
  written: View,
  { stack, rehearsed, wantsBackup }: AtomicRequest,
  context: StepContext,
): { readonly atomic: AtomicPlan; readonly warnings: readonly string[] } {
  requireLevel(view, featureLevels.releases, "atomic deployments");
  const services = rehearsed.flatMap((one) =>
    one.step.kind === "service" ? { ...one, spec: one.step.spec } : [],
  );
  const current = [...view.table("services").by("stack", stack)].map(({ spec }) => spec);
  const handovers = planHandovers(
    view,
    stack,
    rehearsed.map(({ step }) => step),
    context.now,
  );
  if (
    [current, [...services.map(({ spec }) => spec), ...handovers]].some(
      (specs) => measureJson(specs) > stackRevisionBytesMax,
    )
  ) {
    throw failure(
      "invalid",
      `cannot deploy stack ${stack} atomically: its services are too large for a revision, which has up to ${stackRevisionBytesMax} bytes; split the stack, or deploy it with --atomic=false`,
    );
  }
  const backup = wantsBackup ? selectVolumes(view, written, stack, context) : null;
  const atomic: AtomicPlan = {
    userName: context.user?.name ?? null,
    defined: services.map(({ step }) => step.name),
    removals: rehearsed.flatMap(({ id, action }) => (action === "remove" ? id : [])),
    ...(handovers.length > 0 && { handovers }),
    backups: (backup?.names ?? []).map((volume) => ({ volume, jobId: null, snapshotId: null })),
  };
  const warnings = [
    ...warnAboutLateServices(view, written, stack),
    ...warnAboutLateUpdates(view, written, stack),
    ...(backup?.warnings ?? []),
  ];
  return { atomic, warnings };
}

/** The number of services that a warning names. */
const namedMax = 3;

/** A new service with an image of its own, such as a database, may be what a step needs. */
function warnAboutLateServices(view: View, written: View, stack: string): readonly string[] {
  const services = [...written.table("services").by("stack", stack)];
  const early = new Set([
    ...services.filter(({ release }) => release?.nextStep != null),
    ...listEarlyJobs(written, stack),
  ]);
  if (early.size === 0) return [];
  const isNew = ({ id }: Service) => {
    const before = view.table("services").get(id);
    return before === undefined || hasNeverStarted(before);
  };
  const migrations = [...early]
    .map(({ spec }) => spec.name)
    .sort()
    .slice(0, namedMax)
    .join(" and ");
  const images = new Set([...early].map(({ spec }) => spec.task.container.image));
  for (const one of early) for (const other of listDependencies(one, written)) early.add(other);
  return services
    .filter((service) => isNew(service) && !early.has(service) && !hasDependencies(service))
    .filter(
      ({ spec }) =>
        !isJob(spec) && !hasReleaseSteps(spec) && !images.has(spec.task.container.image),
    )
    .map(
      ({ spec }) =>
        `the new service ${spec.name} starts only after the migration of ${migrations}; if the migration needs it, add it to the depends_on of ${migrations}`,
    );
}

function selectVolumes(view: View, written: View, stack: string, context: StepContext) {
  const list = (rows: View) =>
    [...rows.table("services").by("stack", stack)].flatMap((one) => serviceVolumes(one, view));
  const mounted = new Set(list(view).map(({ name }) => name));
  const declared = list(written);
  const all = [...new Set([...mounted, ...declared.map(({ name }) => name)])].sort();
  const names = all.filter((name) => {
    const volume = findVolume(view, name);
    return volume?.nodeId != null && readBackupPolicy(volume.labels) !== null;
  });
  for (const name of names) {
    const volume = requireVolume(view, name);
    const obstacle = findBackupObstacle(volume, view);
    if (obstacle !== null) {
      throw failure(
        "failed-precondition",
        `cannot back up volume ${name} before the deployment: ${obstacle}; nothing has changed, so deploy again later, or without --backup`,
      );
    }
    // The file may be about to correct the label, but the backup comes first.
    const secretName = readBackupPolicy(volume.labels)?.secretName ?? "";
    if (findSecret(view, secretName) === undefined) {
      throw failure(
        "failed-precondition",
        `cannot back up volume ${name} before the deployment: its current label names the secret ${secretName}, which does not exist; nothing has changed, so create it, or deploy a corrected label once without --backup`,
      );
    }
    const { group } = requestBackup(view, name, context.now, context.random);
    checkWrite(view, group, context.user, context.now);
  }
  const isNew = (name: string) =>
    findVolume(view, name)?.nodeId == null &&
    !mounted.has(name) &&
    declared.some((one) => one.name === name && readBackupPolicy(one.labels) !== null);
  if (names.length === 0 && !all.some(isNew)) {
    throw failure(
      "failed-precondition",
      `cannot back up stack ${stack} before its deployment: none of its volumes has backups; add the label shoal.backup=SECRET to a volume, and deploy that without --backup first`,
    );
  }
  const warnings = all
    .filter((name) => !names.includes(name) && findVolume(view, name)?.isEmpty !== true)
    .map(
      (name) =>
        `volume ${name} is not backed up before the deployment, because it ${isNew(name) ? "is new" : "has no backups yet (label shoal.backup)"}`,
    );
  return { names, warnings };
}

/** Makes the services that `group` writes wait for revision `number`. Throws if that has ended. */
export function holdForDeployment(
  view: View,
  group: ActionGroup,
  { stack, number }: { readonly stack: string; readonly number: number },
  now: InstantMs,
): ActionGroup {
  const revision = view.table("stackRevisions").get(`${stack}/${number}`);
  const deployment = revision && readDeployment(view, revision, now);
  if (!revision || deployment?.result !== null || getPhase(deployment).name !== "writing") {
    throw failure("conflict", `revision ${number} has been undone or replaced meanwhile`);
  }
  return [...group.map((action) => hold(view, action, now)), checkDeployment(view, revision)];
}

function hold(view: View, action: Action, now: InstantMs): Action {
  if (action.table !== "services" || action.kind !== "put") return action;
  const { row } = action;
  const before = view.table("services").get(row.id) ?? null;
  const current = row.release ?? null;
  // A status that the write has kept records HTTP errors or a rollback, which the hold would erase.
  if (current === null && row.updateStatus !== null) return action;
  const hasBegun = current !== null && current === before?.release;
  const release = hasBegun
    ? { ...current, isAtomic: true }
    : { ...newRelease(view, before, now), nextStep: current?.nextStep ?? null };
  return { ...action, row: { ...row, release } };
}

/** A migration that needs a new password or extension of its database would fail in every attempt. */
function warnAboutLateUpdates(view: View, written: View, stack: string): readonly string[] {
  const services = [...written.table("services").by("stack", stack)];
  const early = new Set([
    ...services.filter(({ release }) => release?.nextStep != null),
    ...listEarlyJobs(written, stack),
  ]);
  const needed = new Set([...early].flatMap((service) => listDependencies(service, written)));
  const isReplaced = (service: Service) =>
    [...view.table("tasks").by("service", service.id)].some(
      (task) => isLive(task) && isDirty(task, service, written),
    );
  return [...needed]
    .filter((service) => !isJob(service.spec) && isReplaced(service))
    .map(
      ({ spec }) =>
        `service ${spec.name} is updated only after the jobs and release steps that depend on it have run; if they need its new version, deploy with --atomic=false`,
    );
}
