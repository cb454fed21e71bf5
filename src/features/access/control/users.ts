/** Creates, updates and removes users, and records and revokes their certificates. */

import type { Revocation } from "../../../backend/access.ts";
import { command, say } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { shellQuote } from "../../../lib/shell-quote.ts";
import {
  managerBelowLevel,
  managersHaveLevel,
  requireLevel,
} from "../../../manager/common/feature-levels.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import type { UserAuthority } from "../../../model/cluster.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { checkRow, insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../../store/types.ts";
import { getSerial } from "../../login/model/login.ts";
import {
  type User,
  type UserCertificate,
  type UserSpec,
  userCertificatesMax,
  userListEntriesMax,
  validateUserSpec,
} from "../model/user.ts";
import { hasDelegation, listDelegates } from "./delegation.ts";
import { listRuleVersions, listValidLogins, withTrust } from "./logins.ts";

/** The audit log uses these names for callers that are not users. */
const reservedNames: readonly string[] = ["root", "anonymous"];

/** Returns the user with this name or full ID. An ID prefix could be mistaken for a short name. */
export function findUser(view: View, reference: string): User {
  const [named] = view.table("users").by("name", reference);
  const user = named ?? view.table("users").get(reference);
  if (user === undefined) throw failure("not-found", `user ${reference} not found`);
  return user;
}

/** Returns the actions that create a user. The first user also stores `newAuthority`. */
export function createUser(
  view: View,
  spec: UserSpec,
  newAuthority: UserAuthority,
  random: Random,
): { readonly id: string; readonly group: ActionGroup } {
  validateUserSpec(spec);
  requireLevel(view, featureLevels.accessControl, "users");
  if (reservedNames.includes(spec.name)) {
    throw failure("invalid", `the user name ${spec.name} is reserved; choose another name`);
  }
  for (const _other of view.table("users").by("name", spec.name)) {
    throw failure(
      "conflict",
      say`user ${spec.name} already exists; change its rights with ${command("user update", spec.name, { flags: [{ placeholder: "OPTIONS" }] })}`,
    );
  }
  const id = random.id();
  const cluster = requireCluster(view);
  const authorityActions =
    cluster.userAuthority === undefined
      ? [updateRow("clusters", cluster, { userAuthority: newAuthority })]
      : [];
  // A manager of an earlier release would write services without the record of this ID.
  const delegation = managersHaveLevel(view, featureLevels.teams) && { delegationId: random.id() };
  const row = { id, spec: withTrust(view, spec, []), certificates: [], ...delegation };
  return { id, group: [insertRow("users", row), ...authorityActions] };
}

export function updateUser(
  view: View,
  reference: string,
  version: number,
  spec: UserSpec,
  now: InstantMs,
): ActionGroup {
  const user = findUser(view, reference);
  if (user.meta.version !== version) throw failure("out-of-sequence", "update out of sequence");
  validateUserSpec(spec);
  if (spec.name !== user.spec.name) throw failure("invalid", "renaming users is not supported");
  const addedStacks = spec.stacks.flatMap((name) =>
    user.spec.stacks.includes(name)
      ? (user.addedStacks?.find((added) => added.name === name) ?? [])
      : { name, addedAt: now },
  );
  const changed = withTrust(view, spec, user.spec.trust ?? []);
  const ruleVersions = listRuleVersions(user, changed.trust ?? []);
  return [updateRow("users", user, { spec: changed, addedStacks, ...ruleVersions })];
}

export function removeUser(view: View, reference: string): ActionGroup {
  return [removeRow("users", findUser(view, reference))];
}

/**
 * Returns the actions that make a certificate valid. `host`, if not null, is added to the names in
 * the managers' server certificates.
 */
export function addCertificate(
  view: View,
  userId: string,
  certificate: UserCertificate,
  host: string | null,
  now: InstantMs,
): ActionGroup {
  const user = findUser(view, userId);
  const unexpired = user.certificates.filter(({ expiresAt }) => expiresAt > now);
  if (unexpired.length >= userCertificatesMax) {
    throw failure(
      "failed-precondition",
      say`user ${user.spec.name} already has ${userCertificatesMax} certificates; revoke some with ${command("user revoke", user.spec.name, { rest: [{ placeholder: "SERIAL" }] })}`,
    );
  }
  return [
    updateRow("users", user, { certificates: [...unexpired, certificate] }),
    confirmSigner(view, certificate, host, userListEntriesMax),
  ];
}

/**
 * Returns the action that fails if the certificate's authority is replaced, and that adds `host` to
 * the names in the managers' server certificates, unless they have `hostsMax` names.
 */
export function confirmSigner(
  view: View,
  certificate: UserCertificate,
  host: string | null,
  hostsMax: number,
): Action {
  const cluster = requireCluster(view);
  const { userAuthority } = cluster;
  const signer = userAuthority?.next ?? userAuthority;
  if ((signer?.generation ?? 0) !== (certificate.generation ?? 0)) {
    throw failure(
      "conflict",
      "the certificate authority for users was rotated while the certificate was issued; try again",
    );
  }
  if (host === null || userAuthority === undefined || userAuthority.hosts.includes(host)) {
    return checkRow("clusters", cluster);
  }
  if (userAuthority.hosts.length >= hostsMax) {
    throw failure(
      "failed-precondition",
      `the managers' certificates already contain ${userAuthority.hosts.length} host names; use one of them`,
    );
  }
  const hosts = [...userAuthority.hosts, host];
  return updateRow("clusters", cluster, { userAuthority: { ...userAuthority, hosts } });
}

/**
 * Revokes one certificate, or all of the user's certificates if `serial` is null. If no valid
 * certificate remains, the tasks that act as the user lose their rights too. `serial` can also be
 * the name of a person or a repository, which selects all its logins.
 */
export function revokeCertificates(
  view: View,
  reference: string,
  serial: string | null,
  random: Random,
  now: InstantMs,
): Revocation & { readonly group: ActionGroup } {
  const user = findUser(view, reference);
  const wanted = serial?.toLowerCase().replaceAll(":", "") ?? null;
  const revoked = user.certificates.filter((entry) => wanted === null || entry.serial === wanted);
  const logins = listValidLogins(view, user, now);
  const ended = logins.filter(
    (login) =>
      serial === null ||
      getSerial(login) === wanted ||
      login.admission.identity.name.toLowerCase() === serial.toLowerCase(),
  );
  if (serial !== null && revoked.length + ended.length === 0) {
    throw failure(
      "not-found",
      say`user ${user.spec.name} has no certificate with the serial number ${serial}${user.spec.trust ? say`, and no such login; see ${command("user inspect", user.spec.name)}` : ""}`,
    );
  }
  const certificates = user.certificates.filter((entry) => !revoked.includes(entry));
  const isComplete =
    certificates.every(({ expiresAt }) => expiresAt <= now) && ended.length === logins.length;
  const { trust = [], name } = user.spec;
  const changes = {
    certificates,
    ...(isComplete && { delegationId: random.id() }),
    ...(wanted === null && listRuleVersions(user, trust, true)),
  };
  const endedRows = wanted === null ? [] : ended;
  const rules = new Set(wanted === null ? trust : ended.map(({ admission }) => admission.rule));
  return {
    serials: [...revoked.map((entry) => entry.serial), ...ended.map(getSerial)],
    warnings: [
      ...describeDelegates(view, user, isComplete),
      ...[...rules].map(
        (rule) =>
          `whoever matches ${rule} can log in again; to prevent that, run \`shoal user update ${name} --trust-rm ${shellQuote(rule)}\``,
      ),
    ],
    group: [
      updateRow("users", user, changes),
      ...endedRows.map((login) =>
        updateRow("logins", login, { admission: { ...login.admission, isRevoked: true } }),
      ),
    ],
  };
}

/** Says what a revocation means for each service whose tasks act as the user. */
function describeDelegates(view: View, user: User, isComplete: boolean): readonly string[] {
  const userName = user.spec.name;
  const outdated = managerBelowLevel(view, featureLevels.teams)?.description?.hostname;
  const services = listDelegates(view, user).filter((service) => hasDelegation(service, user));
  return services.map(({ spec: { name } }) => {
    if (!isComplete) {
      return `service ${name} keeps the rights of user ${userName}, who has another valid certificate; to end them, run \`shoal user revoke ${userName}\``;
    }
    return outdated === undefined
      ? `service ${name} has lost the rights of user ${userName}; if you trust it, restore them with \`shoal service update --force ${name}\``
      : `service ${name} keeps the rights of user ${userName} on manager ${outdated}, which runs an earlier release; to end them, run \`shoal service update --label-rm shoal.api ${name}\``;
  });
}
