/** Removes the names of other stacks' objects from the messages that a user receives. */

import { type Advice, getText } from "../../../lib/advice.ts";
import { readBackupPolicy } from "../../../model/backup-policy.ts";
import type { EngineEvent } from "../../../model/event.ts";
import { hideMentions, hideObjects, type MentionedKind } from "../../../model/mentions.ts";
import type { ServiceHealth } from "../../../model/service-health.ts";
import type { Task } from "../../../model/task.ts";
import type { View } from "../../../store/types.ts";
import { findSecretProblem } from "../../volumes/control/backups/status.ts";
import { volumeNoticeText } from "../../volumes/control/status.ts";
import type { ManagedVolume } from "../../volumes/model/managed-volume.ts";
import { restrictMeaning, withRoleRemark } from "../model/action-roles.ts";
import { hiddenErrorText } from "../model/limited-views.ts";
import { hasRole, type UserSpec } from "../model/user.ts";
import { isVisible } from "./visibility.ts";

export const hiddenVolumeError = "the details of this error require the role admin";

export function redactText(text: string, user: UserSpec, view: View): string {
  return hideMentions(text, (kind, reference) => isHidden(kind, reference, user, view));
}

export function redactAdvice(advice: Advice, user: UserSpec, view: View): Advice {
  return hideObjects(advice, (kind, reference) => isHidden(kind, reference, user, view));
}

export function redactHealth(health: ServiceHealth, user: UserSpec, view: View): ServiceHealth {
  const isViewer = !hasRole(user, "operator");
  const error = health.error && (isViewer ? hiddenErrorText : redactText(health.error, user, view));
  const meaning = restrictMeaning(health.meaning, [health.summary, error, health.advice], user);
  return {
    ...health,
    error,
    advice: health.advice && withRoleRemark(health.advice, meaning),
    meaning,
    ...(isViewer && { isUnplaceable: false }),
  };
}

function isHidden(kind: MentionedKind, reference: string, user: UserSpec, view: View): boolean {
  const table = `${kind}s` as const;
  const [named] = table === "tasks" ? [] : view.table(table).by("name", reference.toLowerCase());
  const row = view.table(table).get(reference) ?? named;
  if (row !== undefined && !isVisible(user, view, table, row)) return true;
  // A removed network is not in the index of names, but still holds its subnet and its VNI.
  return (
    table === "networks" &&
    [...view.table(table).all()].some(
      (network) =>
        network.removed &&
        network.spec.name === reference &&
        !isVisible(user, view, table, network),
    )
  );
}

/** Returns the task without the names of other services in its status. */
export function redactTask(task: Task, user: UserSpec, view: View): Task {
  const { madeRoomFor, status } = task;
  const error = status.error === null ? null : redactText(status.error, user, view);
  if (madeRoomFor === undefined && error === status.error) return task;
  return {
    ...task,
    status: { ...status, error },
    ...(madeRoomFor !== undefined && { madeRoomFor: { ...madeRoomFor, name: "another task" } }),
  };
}

/**
 * Hides the errors of the volumes' backups, restores and other transfers in a text. They can quote
 * the backup secret, such as the location of the repository.
 */
export function hideVolumeErrors(
  text: string,
  volumes: readonly ManagedVolume[],
  view: View,
): string {
  const errors = volumes.flatMap(({ backup, failures, labels, imageFailure }) => {
    const policy = readBackupPolicy(labels);
    return [
      policy && getText(findSecretProblem(view, policy.secretName) ?? ""),
      backup?.failure?.reason,
      backup?.maintenance.error,
      backup?.last?.warning,
      backup?.verification?.error,
      imageFailure?.error,
      ...failures.map(({ reason }) => reason),
    ];
  });
  // `shoal service explain` may show only some clauses of an error.
  return errors
    .flatMap((error) => (error ? [error, ...error.split("; ")] : []))
    .filter((error) => error !== "")
    .sort((a, b) => b.length - a.length)
    .reduce((rest, error) => rest.replaceAll(error, hiddenVolumeError), text);
}

/** The error of a transfer or a backup can name paths and repositories. */
export function redactVolumeEvent(event: EngineEvent): EngineEvent {
  if (event.type !== "volume" || event.attributes["error"] === undefined) return event;
  return { ...event, attributes: { ...event.attributes, error: hiddenVolumeError } };
}

/** Returns the volume and its notice for a user. `view` must contain all rows. */
export function redactVolume(
  volume: ManagedVolume,
  user: UserSpec,
  view: View,
): { readonly volume: ManagedVolume; readonly notice: string | null } {
  const { backup, failures } = volume;
  const { verification, abortedVerification: aborted } = backup ?? {};
  // In the user's own view, the backup secret would appear to be missing.
  const notice = volumeNoticeText(volume, view);
  return {
    notice: notice && redactText(hideVolumeErrors(notice, [volume], view), user, view),
    volume: {
      ...volume,
      failures: failures.map((entry) => ({ ...entry, reason: hiddenVolumeError })),
      ...(backup && {
        backup: {
          ...backup,
          last: backup.last && {
            ...backup.last,
            warning: backup.last.warning && hiddenVolumeError,
          },
          failure: backup.failure && { ...backup.failure, reason: hiddenVolumeError },
          ...(verification && {
            verification: { ...verification, error: verification.error && hiddenVolumeError },
          }),
          ...(aborted && { abortedVerification: { ...aborted, reason: hiddenVolumeError } }),
          maintenance: {
            ...backup.maintenance,
            error: backup.maintenance.error && hiddenVolumeError,
          },
        },
      }),
    },
  };
}
