/** The intended differences from nginx and Traefik, and the limits that docs/reference/http.md states. */
import type { Difference } from "./compare.ts";
import type { Case } from "./generate.ts";
import { isUndecodable, type Observation, type Violation } from "./judge.ts";

const differences: Record<string, (difference: Difference, plan: Case) => boolean> = {
  "A GET, HEAD or OPTIONS whose response is lost is repeated once, also for a single task.": (
    { aspect, theirs },
    { behavior, method },
  ) =>
    aspect === "result" &&
    theirs === "502" &&
    behavior === "flaky" &&
    /^(GET|HEAD|OPTIONS)$/.test(method),
  "On a name with several routes, a path that tasks can read in several ways gets 400.": (
    { aspect, ours },
    { site },
  ) => aspect === "result" && ours === "400" && site === "guarded",
  "On a name with one route, the task decides about a path that cannot be decoded.": (
    { aspect, theirs },
    { site, path },
  ) => aspect === "result" && theirs === "400" && site !== "guarded" && isUndecodable(path),
  "On a name with one route, the path is matched as it is written.": (
    { aspect, ours },
    { site, path },
  ) =>
    aspect === "result" &&
    site === "partial" &&
    ours !== "400" &&
    /%|\/[./]/.test(path.replace(/\?.*/, "")),
};

const limits: Record<string, (rule: string, seen: Observation, isOld: boolean) => boolean> = {};

/** Returns the reason, or undefined if the difference is not intended. */
export function explainDifference(difference: Difference, plan: Case): string | undefined {
  return Object.entries(differences).find(([, applies]) => applies(difference, plan))?.[0];
}

/** `isOld` is true for HAProxy before 2.8. */
export function explainViolation(
  { rule }: Violation,
  seen: Observation,
  isOld: boolean,
): string | undefined {
  return Object.entries(limits).find(([, applies]) => applies(rule, seen, isOld))?.[0];
}
