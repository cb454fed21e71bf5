/** Compares the verified claims of a token with the rules of users and sites. */
import { abbreviate } from "../../../lib/abbreviate.ts";
import type { View } from "../../../store/types.ts";
import { getRuleVersion } from "../../access/model/user.ts";
import type { Identity } from "../model/identity.ts";
import { findRuleWeakness, type Issuer } from "../model/issuer.ts";
import { LoginRefusal } from "../model/refusal.ts";
import {
  type Claims,
  findMismatch,
  formatRule,
  getVerifiedEmail,
  type LoginRule,
  parseRule,
  readClaim,
} from "../model/rule.ts";

/** A user that a token may log in as. */
export interface Match {
  readonly userName: string;
  readonly userId: string;
  readonly issuerId: string;
  readonly rule: string;
  readonly ruleVersion: number;
  readonly identity: Identity;
}

const identityLengthMax = 256;
/** The number of rules whose mismatch an audit entry describes. */
const closestRulesMax = 3;

export function describeIdentity({ spec }: Issuer, claims: Claims): Identity {
  const read = (name: string) => readClaim(claims, name)[0];
  const clean = (text: string) => abbreviate(text, identityLengthMax).replace(/\p{C}/gu, "?");
  const subject = read("sub") ?? "";
  // A person can often choose the user name, so it must not pass for an address.
  const userName = read("preferred_username")?.replace(/@.*/s, "");
  const name =
    spec.client === null
      ? (read("repository") ?? read("project_path"))
      : (getVerifiedEmail(claims) ?? userName);
  return { issuer: spec.name, subject: clean(subject), name: clean(name || subject) };
}

/** Returns each user with a rule that admits the token. Throws LoginRefusal if there is none. */
export function matchUsers(
  view: View,
  issuers: readonly [Issuer, ...Issuer[]],
  claims: Claims,
  userName: string | null,
): readonly [Match, ...Match[]] {
  const users = view.table("users");
  const candidates = [...(userName === null ? users.all() : users.by("name", userName))].flatMap(
    (user) =>
      issuers.flatMap((issuer) =>
        (user.spec.trust ?? [])
          .filter((text) => text.startsWith(`${issuer.spec.name}:`))
          .map((text) => ({ user, issuer, text, rule: parseRule(text) })),
      ),
  );
  const matches = new Map<string, Match>();
  for (const { user, issuer, text, rule } of candidates) {
    if (matches.has(user.id) || findObstacle(issuer, rule, claims) !== null) continue;
    matches.set(user.id, {
      userName: user.spec.name,
      userId: user.id,
      issuerId: issuer.id,
      rule: text,
      ruleVersion: getRuleVersion(user, text) ?? 0,
      identity: describeIdentity(issuer, claims),
    });
  }
  const [first, ...others] = [...matches.values()].sort((a, b) =>
    a.userName.localeCompare(b.userName),
  );
  if (first !== undefined) return [first, ...others];
  const target = userName === null ? "any user" : `user ${abbreviate(userName, 64)}`;
  throw refuse(issuers[0], candidates, claims, `no rule of ${target}`);
}

/** Returns the visitor's identity. Throws LoginRefusal unless one of the site's rules admits the token. */
export function matchSite(issuer: Issuer, rules: readonly LoginRule[], claims: Claims): Identity {
  const own = rules.filter((rule) => rule.issuer === issuer.spec.name);
  if (own.some((rule) => findObstacle(issuer, rule, claims) === null)) {
    return describeIdentity(issuer, claims);
  }
  const candidates = own.map((rule) => ({ issuer, rule }));
  throw refuse(issuer, candidates, claims, "no rule of this site");
}

/** Returns why the rule does not admit the token, in words for the audit log, or null. */
function findObstacle(issuer: Issuer, rule: LoginRule, claims: Claims): string | null {
  const mismatch = findMismatch(rule, claims);
  if (mismatch === null) {
    const weakness = findRuleWeakness(issuer, rule, claims);
    return weakness && `safe rule: ${weakness}`;
  }
  const values = abbreviate(mismatch.values.slice(0, 20).map(quote).join(", "));
  return `claim ${mismatch.claim} of ${formatRule(rule)} (the token has ${values || "no such claim"})`;
}

/** The caller may be a stranger, so only the audit log says what the rules expect. */
function refuse(
  issuer: Issuer,
  candidates: readonly { readonly issuer: Issuer; readonly rule: LoginRule }[],
  claims: Claims,
  subject: string,
): LoginRefusal {
  const countSatisfied = (rule: LoginRule) =>
    rule.claims.filter((claim) => !findMismatch({ ...rule, claims: [claim] }, claims)).length;
  const closest = candidates
    .map((candidate) => ({ ...candidate, satisfied: countSatisfied(candidate.rule) }))
    .sort((a, b) => b.satisfied - a.satisfied)
    .slice(0, closestRulesMax);
  const obstacles = new Set(closest.map((one) => findObstacle(one.issuer, one.rule, claims)));
  const identity = describeIdentity(issuer, claims);
  const [best] = closest;
  const claim = best?.satisfied ? findMismatch(best.rule, claims)?.claim : undefined;
  return new LoginRefusal(
    [...obstacles].join("; ") || `rule for issuer ${issuer.spec.name}`,
    `${subject} admits ${identity.name}${claim === undefined ? "" : `, whose claim ${claim} does not match`}; an admin can find the reason with \`shoal audit\``,
    identity,
  );
}

function quote(text: string): string {
  return JSON.stringify(abbreviate(text, 100));
}
