/** Decides when the leader backs the swarm up, and records the results. */
import { command, say } from "../../../lib/advice.ts";
import { after, type InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { managersHaveLevel, requireLevel } from "../../../manager/common/feature-levels.ts";
import { isDrill } from "../../../manager/common/lookup.ts";
import { swarmLabels } from "../../../manager/silence-policy.ts";
import { nextBackupTime, validateBackupLabels } from "../../../model/backup-policy.ts";
import type { ClusterSpec } from "../../../model/cluster.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { shoalLabels } from "../../../model/labels.ts";
import type { Secret } from "../../../model/secret.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import { computeOverdueTime, findSecret } from "../../volumes/control/backups/jobs.ts";
import { findSecretProblem } from "../../volumes/control/backups/status.ts";
import { reasonLengthMax, retryDelayMs } from "../model/limits.ts";
import type { CompletedSwarmBackup, SwarmBackupFields, SwarmBackupJob } from "../model/state.ts";
import {
  getBackupPolicy,
  getBackupState,
  listVolumesWithLostBackup,
  writeBackupState,
} from "./lookup.ts";

export type ScheduleStep =
  | { readonly kind: "write"; readonly group: ActionGroup }
  | { readonly kind: "run"; readonly job: SwarmBackupJob }
  | { readonly kind: "wait"; readonly until: InstantMs | null };

const drillText = "this swarm is a drill, which never writes to a repository";

export function decideNextStep(view: View, now: InstantMs, random: Random): ScheduleStep {
  const [policy, state] = [getBackupPolicy(view), getBackupState(view)];
  const write = (changes: Partial<SwarmBackupFields>) =>
    ({ kind: "write", group: [writeBackupState(view, changes)] }) as const;
  const idle = { kind: "wait", until: null } as const;
  if (isDrill(view) || !managersHaveLevel(view, featureLevels.recovery)) return idle;
  if (policy === null) {
    // Nothing watches the repository from now on, and a later setting may start a new one.
    const off = { setting: null, dueAt: null, overdueAt: null, failure: null, last: null };
    return state.setting === null ? idle : write({ ...off, requestId: null, job: null });
  }
  if (state.restore?.isJoining === true) return idle;
  const { schedule, secretName } = policy;
  const secretId = findSecret(view, secretName)?.id ?? "";
  const next = nextBackupTime(schedule, now);
  // A due time beyond the next scheduled one was computed by a clock that was ahead.
  const isTooFar = next !== null && state.dueAt !== null && state.dueAt > after(next, retryDelayMs);
  if (state.setting?.secretId !== secretId || state.setting.schedule !== schedule || isTooFar) {
    // A new repository gets its first backup at once, which also shows whether it works.
    const isNew = state.setting?.secretId !== secretId && next !== null;
    return write({
      setting: { secretId, schedule },
      job: state.job && { ...state.job, secretId },
      dueAt: isNew ? now : next,
      overdueAt: computeOverdueTime(schedule, now),
      maintainedAt: state.maintainedAt ?? now,
    });
  }
  if (state.job !== null) return { kind: "run", job: state.job };
  if (state.requestId === null && (state.dueAt === null || state.dueAt > now)) {
    return { kind: "wait", until: state.dueAt };
  }
  return write({ job: { id: state.requestId ?? random.id(), secretId }, requestId: null });
}

export type JobOutcome =
  | { readonly last: CompletedSwarmBackup; readonly isMaintained: boolean }
  | { readonly reason: string };

export function finishJob(
  view: View,
  jobId: string,
  outcome: JobOutcome,
  now: InstantMs,
): ActionGroup {
  const { job, setting } = getBackupState(view);
  if (job?.id !== jobId || setting === null) return [];
  const next = nextBackupTime(setting.schedule, now);
  if ("reason" in outcome) {
    const retryAt = next === null ? null : (Math.min(next, after(now, retryDelayMs)) as InstantMs);
    const failure = { jobId, reason: outcome.reason.slice(0, reasonLengthMax) };
    return [writeBackupState(view, { job: null, failure, dueAt: retryAt })];
  }
  return [
    writeBackupState(view, {
      job: null,
      failure: null,
      last: outcome.last,
      dueAt: next,
      overdueAt: computeOverdueTime(setting.schedule, now),
      ...(outcome.isMaintained && { maintainedAt: now }),
    }),
  ];
}

/** Queues a backup. It never joins one that is already running, which may lack the latest changes. */
export function requestBackup(
  view: View,
  random: Random,
): { readonly group: ActionGroup; readonly id: string } {
  const { requestId, restore } = getBackupState(view);
  const policy = getBackupPolicy(view);
  const obstacle =
    policy === null
      ? 'it has no repository; run "shoal swarm update --backup SECRET", or name a FILE'
      : isDrill(view)
        ? drillText
        : restore?.isJoining === true
          ? "its restore is not complete"
          : findSecretProblem(view, policy.secretName);
  if (obstacle !== null)
    throw failure("failed-precondition", say`cannot back up the swarm: ${obstacle}`);
  const id = requestId ?? random.id();
  return { group: [writeBackupState(view, { requestId: id })], id };
}

/** Refuses a changed setting with which no backup could succeed. */
export function checkBackupSetting(view: View, { labels }: ClusterSpec): void {
  const { backup, backupSchedule, backupTimeZone, backupKeep } = shoalLabels;
  const current = swarmLabels(view);
  const keys = [backup, backupSchedule, backupTimeZone, backupKeep].map(({ key }) => key);
  if (keys.every((key) => labels[key] === current[key])) return;
  validateBackupLabels(labels);
  const name = labels[backup.key];
  if (name === undefined) return;
  requireLevel(view, featureLevels.recovery, "scheduled backups of the swarm");
  const problem = isDrill(view) ? drillText : findSecretProblem(view, name);
  if (problem !== null)
    throw failure("failed-precondition", say`cannot back up the swarm: ${problem}`);
}

export function checkBackupSecretRemoval(view: View, { id, spec }: Secret): void {
  const policy = getBackupPolicy(view);
  if (policy === null || findSecret(view, policy.secretName)?.id !== id) return;
  throw failure(
    "failed-precondition",
    say`secret ${spec.name} is in use by the swarm's backups; name another secret with ${command("swarm update", null, { flags: ["--backup", { placeholder: "SECRET" }] })} first`,
  );
}

/** Returns what is wrong with the backups, as a clause. Both are null if they are off or work. */
export function findBackupProblems(
  view: View,
  now: InstantMs,
): { readonly failed: string | null; readonly overdue: string | null } {
  const { failure, last, overdueAt, setting, restore } = getBackupState(view);
  if (setting === null || isDrill(view) || restore?.isJoining === true) {
    return { failed: null, overdue: null };
  }
  const flaw = describeLostBackups(view) ?? last?.warning ?? null;
  const warning = flaw === null ? null : `the swarm was backed up, but ${flaw}`;
  const failed =
    failure === null ? warning : `the last backup of the swarm failed: ${failure.reason}`;
  const age =
    last === null
      ? "no backup of the swarm has succeeded yet"
      : `the last backup of the swarm is from ${new Date(last.at).toISOString().replace(/\.\d+/, "")}`;
  return { failed, overdue: overdueAt !== null && overdueAt <= now ? age : null };
}

function describeLostBackups(view: View): string | null {
  const [name, ...others] = listVolumesWithLostBackup(view);
  if (name === undefined) return null;
  const more = others.length === 0 ? "" : ` and of ${others.length} more, which "shoal info" lists`;
  return `the repository lacks the last backup of volume ${name}${more}; run "shoal volume backup ${name}"`;
}
