/** Decides what the proxies receive for a service with `shoal.http.login`, and why nobody can sign in. */
import { say } from "../../../lib/advice.ts";
import type { Verdict, VerdictContext } from "../../../manager/hooks.ts";
import { readRouting } from "../../../model/http-routes.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import { getServedSpec } from "../../../model/served-spec.ts";
import type { Labels } from "../../../model/stored.ts";
import type { View } from "../../../store/types.ts";
import type { SiteLogin } from "../../login/model/site-login.ts";
import { findLoginConflict } from "../model/site-rules.ts";
import { findSiteLogin, findSiteProblem } from "./login-issuers.ts";
import { getHttpSettings } from "./lookup.ts";

export interface LoginState {
  /** Null if the routes admit nobody. */
  readonly site: SiteLogin | null;
  /** Why nobody can sign in, or nobody by one of the rules. */
  readonly problem: string | null;
}

/** Returns null without the label. */
export function findLoginState(visible: View, labels: Labels): LoginState | null {
  const view = visible.unrestricted ?? visible;
  const rules = readLabel(shoalLabels.httpLogin, labels);
  if (rules === null) return null;
  // An earlier release has stored the label without these checks.
  const conflict = findLoginConflict(labels, readRouting(labels).routes);
  if (conflict !== null) return { site: null, problem: conflict };
  const hasDashboard = getHttpSettings(view).builtInHosts.dashboard !== null;
  return {
    site: hasDashboard ? findSiteLogin(view, rules) : null,
    problem: findSiteProblem(view, rules),
  };
}

/** Returns the warning about a spec, which is also the reason to refuse it, or null. */
export function describeLoginProblem(view: View, labels: Labels): string | null {
  const { site = null, problem = null } = findLoginState(view, labels) ?? {};
  if (problem === null) return null;
  return site === null
    ? `its routes would refuse all requests, because of the label shoal.http.login: ${problem}`
    : `a rule of its label shoal.http.login would admit nobody: ${problem}`;
}

export function withLoginProblem(verdict: Verdict, { service, view }: VerdictContext): Verdict {
  if (verdict.state !== "healthy" && verdict.state !== "sleeping") return verdict;
  const { site = null, problem = null } = findLoginState(view, getServedSpec(service).labels) ?? {};
  if (problem === null) return verdict;
  const effect = site === null ? "nobody can sign in to its site" : "a login rule admits nobody";
  return {
    ...verdict,
    ...(site === null && { state: "degraded" }),
    summary: say`${effect}, ${verdict.summary}`,
    error: `label shoal.http.login: ${problem}`,
  };
}
