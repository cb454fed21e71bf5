/** Removes the names of other stacks' objects from the messages that a user receives. */
import type { ManagedVolume } from "../../model/managed-volume.ts";
import type { Task } from "../../model/task.ts";
import type { UserSpec } from "../../model/user.ts";
import type { View } from "../../store/types.ts";
import { isVisible } from "./visibility.ts";

const hiddenName = "(another stack's)";
/** Matches "by service 'web' (ID)", "by task ID" and "of network backend". */
const singleReference = /\b(by|of) (service|network|task) '?([\w.-]+)'?(?: \(\w+\))?/g;
/** Matches the lists of services that use a secret or that wait for each other. */
const serviceList = /(the following services?|wait for each other): ([\w.,> -]+)/g;
const preemptor = /made room for ([\w-]+)[\w.]*/g;

export function redactText(text: string, user: UserSpec, view: View): string {
  const isHidden = (table: "services" | "networks" | "tasks", reference: string): boolean => {
    const rows = view.table(table);
    const [named] = table === "tasks" ? [] : view.table(table).by("name", reference.toLowerCase());
    const row = rows.get(reference) ?? named;
    if (row !== undefined) return !isVisible(user, view, table, row);
    // A removed network is not in the index of names, but still holds its subnet.
    return table === "networks" && /subnet/.test(text);
  };
  return text
    .replace(singleReference, (match, word: string, noun: "service", reference: string) =>
      isHidden(`${noun}s`, reference) ? `${word} a ${noun} of another stack` : match,
    )
    .replace(
      serviceList,
      (_match, start: string, names: string) =>
        `${start}: ${names.replace(/\w[\w.-]*/g, (name) => (isHidden("services", name) ? hiddenName : name))}`,
    )
    .replace(preemptor, "made room for another task");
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

interface VolumeStatus {
  readonly volume: ManagedVolume;
  readonly notice: string | null;
}

/** Also hides the errors of backups, which can quote the repository's location from its secret. */
export function redactVolume(
  { volume, notice }: VolumeStatus,
  user: UserSpec,
  view: View,
): VolumeStatus {
  const hiddenError = "the details of this error require the role admin";
  const { backup } = volume;
  const backupErrors = [backup?.failure?.reason, backup?.maintenance.error, backup?.last?.warning];
  const redact = (text: string): string =>
    redactText(
      backupErrors.reduce<string>(
        (rest, error) => (error ? rest.replaceAll(error, hiddenError) : rest),
        text,
      ),
      user,
      view,
    );
  return {
    notice: notice && redact(notice),
    volume: {
      ...volume,
      failures: volume.failures.map((entry) => ({ ...entry, reason: redact(entry.reason) })),
      ...(backup && {
        backup: {
          ...backup,
          last: backup.last && { ...backup.last, warning: backup.last.warning && hiddenError },
          failure: backup.failure && { ...backup.failure, reason: hiddenError },
          maintenance: { ...backup.maintenance, error: backup.maintenance.error && hiddenError },
        },
      }),
    },
  };
}
