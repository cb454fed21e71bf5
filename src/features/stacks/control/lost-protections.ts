/** Warns about a deployment that ends a login or backups, as one with the wrong Compose files does. */

import { readRouting } from "../../../model/http-routes.ts";
import { labelText, readLabel, shoalLabels } from "../../../model/labels.ts";
import type { Labels } from "../../../model/stored.ts";
import type { Mount } from "../../../model/task.ts";

export function findLostLogin(before: Labels, after: Labels): readonly string[] {
  const hasLogin = (labels: Labels) => readLabel(shoalLabels.httpLogin, labels) !== null;
  if (!hasLogin(before) || hasLogin(after) || readRouting(after).routes.length === 0) return [];
  return [
    "it loses the label shoal.http.login, so its routes no longer ask visitors to sign in; if that is not intended, deploy it with the file that sets the label",
  ];
}

export function findLostBackups(
  before: readonly Mount[],
  after: readonly Mount[],
): readonly string[] {
  const listBackedUp = (mounts: readonly Mount[]) =>
    new Set(
      mounts.flatMap(({ source, volume }) =>
        labelText(shoalLabels.backup, volume?.labels ?? {}) ? source : [],
      ),
    );
  const [mounted, kept] = [new Set(after.map(({ source }) => source)), listBackedUp(after)];
  return [...listBackedUp(before)]
    .filter((name) => mounted.has(name) && !kept.has(name))
    .map(
      (name) =>
        `its volume ${name} loses the label shoal.backup, which ends its backups; if that is not intended, deploy it with the file that sets the label`,
    );
}
