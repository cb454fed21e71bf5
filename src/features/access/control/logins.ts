/** The rules by which people and pipelines log in as a user, and the logins that they have admitted. */
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { requireLevel } from "../../../manager/common/feature-levels.ts";
import { findCluster } from "../../../manager/common/lookup.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { View } from "../../../store/types.ts";
import { findRuleWeakness } from "../../login/model/issuer.ts";
import type { Admission, Login } from "../../login/model/login.ts";
import { formatRule, parseRule } from "../../login/model/rule.ts";
import { getRuleVersion, type User, type UserSpec, userListEntriesMax } from "../model/user.ts";

/** Returns null if the login is revoked, or if the user, the rule, the issuer or the certificate's authority has been removed. */
export function findAdmittedUser(view: View, admission: Admission): User | null {
  const { userId, issuerId, rule, ruleVersion, certificate } = admission;
  const user = view.table("users").get(userId);
  const oldestGeneration = findCluster(view)?.userAuthority?.generation ?? 0;
  const isValid =
    user !== undefined &&
    admission.isRevoked !== true &&
    getRuleVersion(user, rule) === ruleVersion &&
    view.table("issuers").get(issuerId) !== undefined &&
    (certificate === null || (certificate.generation ?? 0) >= oldestGeneration);
  return isValid ? user : null;
}

export function listValidLogins(
  view: View,
  user: User,
  now: InstantMs,
): readonly (Login & { readonly admission: Admission })[] {
  return [...view.table("logins").by("user", user.id)].filter(
    (login): login is Login & { admission: Admission } =>
      login.admission !== null &&
      login.admission.expiresAt > now &&
      findAdmittedUser(view, login.admission) !== null,
  );
}

/** Returns the spec with its rules in their stored spelling. Only the rules that `current` lacks are checked. */
export function withTrust(view: View, spec: UserSpec, current: readonly string[]): UserSpec {
  const { trust: texts = current, ...rights } = spec;
  if (texts.length > userListEntriesMax) {
    throw failure("invalid", `user ${spec.name}: at most ${userListEntriesMax} rules are allowed`);
  }
  const trust = [...new Set(texts.map((text) => formatRule(parseRule(text))))];
  for (const text of trust.filter((entry) => !current.includes(entry))) {
    requireLevel(view, featureLevels.logins, "logins with OpenID Connect");
    const rule = parseRule(text);
    const [issuer] = view.table("issuers").by("name", rule.issuer);
    const problem =
      issuer === undefined
        ? `issuer ${rule.issuer} does not exist; correct the name, or add it with \`shoal issuer add ${rule.issuer} URL\``
        : findRuleWeakness(issuer, rule);
    if (problem !== null) throw failure("invalid", `user ${spec.name}: ${problem}`);
  }
  return trust.length === 0 ? rights : { ...rights, trust };
}

/** A rule that is added again gets a new version, so that it does not revive its earlier logins. */
export function listRuleVersions(
  user: User,
  rules: readonly string[],
  revokesAll = false,
): Pick<User, "ruleVersions"> {
  if (rules.length === 0 && user.ruleVersions === undefined) return {};
  const ruleVersions = rules.map((rule) => ({
    rule,
    version: (revokesAll ? null : getRuleVersion(user, rule)) ?? user.meta.version,
  }));
  return { ruleVersions };
}
