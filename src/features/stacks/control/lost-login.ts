/** Warns about a deployment that takes the login off a site, as one that forgets a Compose file does. */
import { readRouting } from "../../../model/http-routes.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import type { Labels } from "../../../model/stored.ts";

export function findLostLogin(before: Labels, after: Labels): readonly string[] {
  const hasLogin = (labels: Labels) => readLabel(shoalLabels.httpLogin, labels) !== null;
  if (!hasLogin(before) || hasLogin(after) || readRouting(after).routes.length === 0) return [];
  return [
    "it loses the label shoal.http.login, so its routes no longer ask visitors to sign in; if that is not intended, deploy it with the file that sets the label",
  ];
}
