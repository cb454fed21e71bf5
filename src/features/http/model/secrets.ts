/** The secrets that the HTTP labels of a service name. */
import { listCandidateNames } from "../../../model/depends-on.ts";
import { isRouted } from "../../../model/http-routes.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import type { Labels } from "../../../model/stored.ts";

/** Returns the candidate names of each secret, in lower case. A secret of the same stack comes first. */
export function listHttpSecrets(labels: Labels): readonly (readonly string[])[] {
  if (!isRouted(labels)) return [];
  const tls = readLabel(shoalLabels.httpTls, labels);
  return [readLabel(shoalLabels.httpAuth, labels), tls?.kind === "secret" ? tls.name : null]
    .filter((name) => name !== null)
    .map((name) => listCandidateNames(name, labels));
}
