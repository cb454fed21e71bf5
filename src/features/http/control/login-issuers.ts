/** Decides whom the rules of a protected site can admit. */
import type { View } from "../../../store/types.ts";
import type { Issuer } from "../../login/model/issuer.ts";
import { formatRule, type LoginRule } from "../../login/model/rule.ts";
import type { SiteLogin } from "../../login/model/site-login.ts";

/** Returns the issuers of the rules at which people can sign in. */
export function listSiteIssuers(view: View, rules: readonly LoginRule[]): readonly Issuer[] {
  return [...new Set(rules.map(({ issuer }) => issuer))]
    .flatMap((name) => [...view.table("issuers").by("name", name)])
    .filter(({ spec }) => spec.client !== null);
}

/** Returns null if the rules admit nobody. It depends only on the rules and the table `issuers`. */
export function findSiteLogin(view: View, rules: readonly LoginRule[]): SiteLogin | null {
  const keys = listSiteIssuers(view, rules).map(({ siteKey }) => siteKey);
  return keys.length === 0 ? null : { secret: [...keys, ...rules.map(formatRule)].join("\n") };
}

/** Returns why visitors cannot sign in by one of the rules, with advice, or null. */
export function findSiteProblem(view: View, rules: readonly LoginRule[]): string | null {
  for (const { issuer: name } of rules) {
    const [issuer] = view.table("issuers").by("name", name);
    if (issuer === undefined) {
      return `issuer ${name} does not exist; correct the name, or ask an admin to run \`shoal issuer add ${name} URL --client-id ID --secret SECRET\``;
    }
    if (issuer.spec.client === null) {
      return `issuer ${name} has no client ID, so it is for pipelines, and people cannot sign in there; name another issuer`;
    }
  }
  const [http] = view.table("http").all();
  return http?.settings.builtInHosts.dashboard == null ? dashboardNameAdvice : null;
}

export const dashboardNameAdvice =
  "people sign in through the dashboard's host name, and the swarm has none; an admin can set it with `shoal swarm update --http-dashboard NAME`";
