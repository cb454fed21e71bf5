/** Refuses or reports backup settings that Shoal reads differently than their author may expect. */

import { readBackupPolicy } from "../../../../model/backup-policy.ts";
import { labelText, shoalLabels } from "../../../../model/labels.ts";
import type { SecretSpec } from "../../../../model/secret.ts";
import type { ServiceSpec } from "../../../../model/service.ts";
import type { View } from "../../../../store/types.ts";
import { findAmbiguity, requireUnambiguous } from "../../model/backup-repository.ts";
import { backupRetention } from "../../model/backup-retention.ts";
import { findSecret } from "./jobs.ts";

const longPeriods = [
  ["weekly", "week", 7],
  ["monthly", "month", 30],
  ["yearly", "year", 365],
] as const;

/** A secret that backups cannot use anyway is meant for another program, and is not checked. */
export function checkRepositoryFile({ name, data, templating }: SecretSpec): void {
  if (templating !== null) return;
  requireUnambiguous(`secret ${name} is not a valid backup secret`, findAmbiguity(data));
}

/** Returns a warning if the secret was stored before its content was checked. */
export function describeAmbiguousSecret(view: View, name: string): string[] {
  const ambiguity = findAmbiguity(findSecret(view, name)?.spec.data ?? "");
  if (ambiguity === null) return [];
  return [
    `in backup secret ${name}, ${ambiguity}. Backups use all the text after the equals sign, including any comment, so keep that text in your copy of the file and in a new secret`,
  ];
}

/** Returns the lines for `docker info`. */
export function listAmbiguousSecrets(view: View): string[] {
  const names = [...view.table("volumes").all()].flatMap(
    ({ labels }) => readBackupPolicy(labels)?.secretName ?? [],
  );
  return [...new Set(names)]
    .flatMap((name) => describeAmbiguousSecret(view, name))
    .map((text) => `WARNING: ${text}`);
}

/** Warns about a retention such as `1y`, which looks like a duration and keeps one snapshot. */
export function retentionWarnings(spec: ServiceSpec): string[] {
  return spec.task.container.mounts.flatMap(({ source, volume }) => {
    const text = labelText(shoalLabels.backupKeep, volume?.labels ?? {}) ?? "";
    const retention = backupRetention.parse(text) ?? {};
    if (Object.keys(retention).length !== 1) return [];
    return longPeriods.flatMap(([period, noun, days]) => {
      const count = retention[period];
      if (count === undefined) return [];
      return `${shoalLabels.backupKeep.key}=${text} of volume ${source} keeps only one snapshot of each ${noun}, ${count} in total; write ${count * days}d to keep one of each day, or 1,${text} if that is intended`;
    });
  });
}
