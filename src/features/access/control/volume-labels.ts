/** Checks the labels that a user gives a volume. They replace the labels of a managed volume. */

import { stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { findLabel, labelText, shoalLabels } from "../../../model/labels.ts";
import type { Labels } from "../../../model/stored.ts";
import type { Mount } from "../../../model/task.ts";
import { setsVolumeLabels } from "../../../model/volume-declarations.ts";
import type { ManagedVolume } from "../../volumes/model/managed-volume.ts";
import { deny, isShared, ownsLabels } from "../model/user.ts";
import { checkLabels } from "./label-rules.ts";
import { requireShare } from "./missing-rights.ts";
import { isOwnVolumeName, parseVolumeName } from "./names.ts";
import { type RuleContext, requireAdmin } from "./rule.ts";
import { isVisible } from "./visibility.ts";

/**
 * A user can add, change or remove backup labels only for a destination that an admin has shared.
 * Others may be repeated unchanged, so that a backup does not keep the user from deploying the service.
 */
export function checkVolumeLabels(source: string, labels: Labels, context: RuleContext): void {
  const { user, view } = context;
  const relabeled = findRelabeledVolumes(source, labels, context);
  // A shared volume is visible, but belongs to another stack. Making it a managed volume would
  // move its data, and the tasks of every service that mounts it.
  const isForeign =
    relabeled.length === 0
      ? source !== "" && setsVolumeLabels(labels) && !isOwnVolumeName(source, context)
      : relabeled.some((volume) => !isVisible({ ...user, shares: [] }, view, "volumes", volume));
  if (isForeign) {
    throw deny(
      user,
      "stack",
      `change the labels of volume ${source}, which is not in the user's stacks`,
    );
  }
  for (const volume of relabeled) {
    const key = Object.keys({ ...volume.labels, ...labels }).find(
      (candidate) => isBackupLabel(candidate) && volume.labels[candidate] !== labels[candidate],
    );
    if (key === undefined) continue;
    const attempt = `change or remove the label ${key} of volume ${volume.name}`;
    for (const side of [volume.labels, labels]) requireSharedDestination(side, attempt, context);
  }
  // A template could also expand to a new volume, for which no admin has set the labels.
  const isKnown = relabeled.length > 0 && !parseVolumeName(source, context).isTemplate;
  if (!isKnown) requireSharedDestination(labels, `set up backups of volume ${source}`, context);
  const isChecked = (key: string) =>
    isBackupLabel(key) && (isKnown || findLabel(key) !== undefined);
  checkLabels(
    Object.fromEntries(Object.entries(labels).filter(([key]) => !isChecked(key))),
    context,
  );
}

/**
 * A stack that expires has no scheduled backups. Its mounts therefore lose the backup labels that the
 * user may not set, so that a preview can be merged over the file of production.
 */
export function omitUnsharedBackups(mount: Mount, context: RuleContext): Mount {
  const { user, view, stack } = context;
  const { source, volume } = mount;
  const destination = labelText(shoalLabels.backup, volume?.labels ?? {});
  if (!volume || destination === undefined || !stackExpires(view, stack)) return mount;
  const isSetUp = findRelabeledVolumes(source ?? "", volume.labels, context).some(({ labels }) =>
    Object.keys(labels).some(isBackupLabel),
  );
  if (isSetUp || isShared(user, "backup", destination)) return mount;
  const others = Object.entries(volume.labels).filter(([key]) => !isBackupLabel(key));
  // A backup label alone makes a volume a managed one.
  const labels = { [shoalLabels.volume.key]: "pinned", ...Object.fromEntries(others) };
  return { ...mount, volume: { ...volume, labels } };
}

/** Throws if the labels describe backups to a destination that is not shared with the user. */
function requireSharedDestination(labels: Labels, attempt: string, context: RuleContext): void {
  if (!Object.keys(labels).some(isBackupLabel)) return;
  const { user, view, name, stack } = context;
  const destination = labelText(shoalLabels.backup, labels);
  if (!destination) requireAdmin(context, `${attempt} without the label shoal.backup`);
  if (!isShared(user, "backup", destination)) {
    const mayBePreview = user.shares.some((one) => one.startsWith("copy:"));
    const alternative =
      mayBePreview && !stackExpires(view, stack)
        ? "deploy a preview with --expires, which drops its backups; for a permanent stack, "
        : "";
    requireShare(user, {
      kind: "backup",
      name: destination,
      attempt: `${attempt} in ${name}`,
      reason: `this requires the role admin, or access to the destination ${destination}`,
      alternative,
    });
    return;
  }
  // The nodes connect to whatever the secret names, so the user must not be able to write it.
  const [secret] = view.table("secrets").by("name", destination.toLowerCase());
  if (secret !== undefined && !ownsLabels(user, secret.spec.labels)) return;
  throw deny(
    user,
    "share backup",
    `${attempt} in ${name}: an admin must first create the secret ${destination}, outside the user's stacks`,
  );
}

/** Rejects a change to a secret that tells the nodes where to write a volume's backups. */
export function checkBackupSecret(context: RuleContext): void {
  for (const { labels } of context.view.table("volumes").all()) {
    if (labelText(shoalLabels.backup, labels)?.toLowerCase() !== context.name.toLowerCase())
      continue;
    requireAdmin(context, "change the destination of backups");
  }
}

/**
 * Returns the managed volumes whose labels this mount would replace (volumes/control/declare.ts).
 */
function findRelabeledVolumes(
  source: string,
  labels: Labels,
  context: RuleContext,
): ManagedVolume[] {
  const { view, name } = context;
  const { prefix, isTemplate } = parseVolumeName(source, context);
  if (prefix === "") return [];
  const [service] = view.table("services").by("name", name.toLowerCase());
  const candidates = isTemplate
    ? [...view.table("volumes").all()].filter((volume) => volume.name.startsWith(prefix))
    : [...view.table("volumes").by("name", prefix)];
  return candidates.filter(
    ({ labelSource }) =>
      setsVolumeLabels(labels) || (service !== undefined && labelSource?.serviceId === service.id),
  );
}

function isBackupLabel(key: string): boolean {
  return key.startsWith("shoal.backup");
}
