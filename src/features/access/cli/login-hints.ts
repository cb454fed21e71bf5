/** Tells an admin who has given a user a rule how to log in with it. */

import { type Cli, warn } from "../../../cli/cli.ts";
import { closestNames } from "../../../lib/edit-distance.ts";
import { type IssuerJson, issuersPath } from "../../login/model/issuer-json.ts";
import { parseRule } from "../../login/model/rule.ts";

/** Most providers for people announce only some of their claims. */
const usualClaims = ["groups", "email"];

export async function printLoginHints(
  cli: Cli,
  userName: string,
  rules: readonly string[],
): Promise<void> {
  if (rules.length === 0) return;
  const issuers = await cli.engine().json<IssuerJson[]>("GET", issuersPath);
  const hints = issuers
    .filter(({ Spec }) => rules.some((rule) => rule.trim().startsWith(`${Spec.Name}:`)))
    .map(({ Spec, CAFingerprint, RedirectURI }) => {
      if (Spec.ClientID === "") {
        return `A pipeline logs in with "shoal login --ca ${CAFingerprint} --user ${userName} MANAGER".`;
      }
      return RedirectURI === ""
        ? `WARNING: people cannot sign in until the dashboard has a host name. Run "shoal swarm update --http-dashboard NAME".`
        : `People log in with "shoal login ${new URL(RedirectURI).host}", or on ${new URL(RedirectURI).origin}.`;
    });
  for (const { issuer, claims } of rules.map(parseRule)) {
    const known = issuers.find(({ Spec }) => Spec.Name === issuer)?.Claims ?? [];
    for (const { name } of claims) {
      const [similar] = closestNames(name, known.length > 0 ? known : usualClaims);
      if (similar === name || (known.length === 0 && similar === undefined)) continue;
      const problem =
        known.length > 0
          ? `issuer ${issuer} announces no claim ${name}`
          : `few providers send the claim ${name}`;
      warn(
        cli,
        `WARNING: ${problem}, so this rule may never match.${similar ? ` Did you mean ${similar}?` : ""}`,
      );
    }
  }
  for (const hint of new Set(hints)) warn(cli, hint);
}
