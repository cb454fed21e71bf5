/** Records logins, and removes the records that have expired. */
import { after, type Clock, type InstantMs, isTrusted } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { type Controller, noChange } from "../../../manager/common/controller.ts";
import { checkRow, insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import { findAdmittedUser } from "../../access/control/logins.ts";
import { confirmSigner } from "../../access/control/users.ts";
import { type User, type UserCertificate, userListEntriesMax } from "../../access/model/user.ts";
import type { Identity } from "../model/identity.ts";
import {
  type Admission,
  clockToleranceMs,
  flowLifetimeMs,
  loginsMax,
  userLoginsMax,
} from "../model/login.ts";
import { LoginRefusal } from "../model/refusal.ts";

/** Logins leave the other half of the names in the server certificates to the admins. */
const loginHostsMax = userListEntriesMax / 2;
const clockRecheckMs = 10_000;

/** A token, a key or a code that may be used once. */
export interface SingleUse {
  readonly id: string;
  /** The word for it in messages. */
  readonly noun: string;
  readonly validUntil: InstantMs;
}

/** Returns the actions that use up `once`, and that give a user's rights if there is an admission. */
export function recordLogin(
  view: View,
  once: SingleUse,
  identity: Identity,
  admission: Admission | null,
): ActionGroup {
  const logins = view.table("logins");
  if (logins.get(once.id) !== undefined) throw alreadyUsed(once, identity);
  const user = admission && requireUser(view, admission);
  const isUserFull = user !== null && logins.count("user", user.id) >= userLoginsMax;
  if (isUserFull || logins.size >= loginsMax) {
    const holder = isUserFull ? `user ${user.spec.name}` : "the swarm";
    throw failure(
      "failed-precondition",
      `logging in: ${holder} has reached its limit of ${isUserFull ? userLoginsMax : loginsMax} logins; try again when some have expired`,
    );
  }
  const end = Math.max(once.validUntil, admission?.expiresAt ?? 0) as InstantMs;
  const row = { id: once.id, admission, keptUntil: after(end, 2 * clockToleranceMs) };
  return [insertRow("logins", row), ...(user === null ? [] : [checkRow("users", user)])];
}

export function alreadyUsed({ noun }: SingleUse, identity: Identity): LoginRefusal {
  const reason = `this ${noun} has already been used; each login needs a new one`;
  return new LoginRefusal(`unused ${noun}`, reason, identity);
}

/**
 * Returns the admission whose certificate the holder of the key may fetch, or null. A client that
 * has missed the response, for example when the leader changed, can ask again for some minutes.
 */
export function findCollectable(
  view: View,
  id: string,
  keyId: string,
  now: InstantMs,
): { readonly admission: Admission; readonly user: User } | null {
  const login = view.table("logins").get(id);
  const admission = login?.admission;
  if (admission?.keyId !== keyId || now > (login?.meta.createdAt ?? 0) + flowLifetimeMs)
    return null;
  return { admission, user: requireUser(view, admission) };
}

/** Returns the actions that make `certificate` the login's only one. `host` joins the server certificates. */
export function attachCertificate(
  view: View,
  id: string,
  certificate: UserCertificate,
  host: string | null,
): ActionGroup {
  const login = view.table("logins").get(id);
  if (login?.admission == null) throw new LoginRefusal("unrevoked login", "it has been revoked");
  return [
    updateRow("logins", login, { admission: { ...login.admission, certificate } }),
    checkRow("users", requireUser(view, login.admission)),
    confirmSigner(view, certificate, host, loginHostsMax),
  ];
}

function requireUser(view: View, admission: Admission): User {
  const user = findAdmittedUser(view, admission);
  if (user !== null) return user;
  const reason = "its user, rule or issuer has just been changed; log in again";
  throw new LoginRefusal("unrevoked login", reason, admission.identity);
}

/** A clock that is ahead must not make a token usable again, so nothing is removed while it is in doubt. */
export function createLoginCleaner(clock: Pick<Clock, "findDoubt">): Controller {
  return {
    name: "login-cleaner",
    keysForChange: ({ table, after: row }) => (table === "logins" && row !== null ? [row.id] : []),
    keysAtStart: (view) => Array.from(view.table("logins").all(), ({ id }) => id),
    reconcile(id, view, now) {
      const login = view.table("logins").get(id);
      if (login === undefined) return noChange;
      if (login.keptUntil > now) return { groups: [], requeueAt: login.keptUntil };
      if (!isTrusted(clock)) return { groups: [], requeueAt: after(now, clockRecheckMs) };
      return { groups: [[removeRow("logins", login)]], requeueAt: null };
    },
  };
}
