/**
 * Rotates the certificate authority for users in two steps. Clients trust only the authorities in
 * their context, so the managers keep their server certificates until the users have new contexts.
 */

import type { AuthorityStatus } from "../../../backend/access.ts";
import { command, say } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { requireLevel } from "../../../manager/common/feature-levels.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import type { AuthorityKeys, UserAuthority } from "../../../model/cluster.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import type { UserCertificate } from "../model/user.ts";
import { listValidLogins } from "./logins.ts";

const rotation = "rotating the certificate authority for users";

export function requireUserAuthority(view: View): UserAuthority {
  const { userAuthority } = requireCluster(view);
  if (userAuthority !== undefined) return userAuthority;
  throw failure(
    "not-found",
    say`this swarm has no certificate authority for users; ${command("user create", null, { rest: [{ placeholder: "NAME" }] })} creates one with the first user`,
  );
}

export function describeAuthority(view: View, now: InstantMs): AuthorityStatus {
  const { certificatePem, next } = requireUserAuthority(view);
  const oldCertificates = [...view.table("users").all()].flatMap((user) =>
    [
      ...user.certificates,
      ...listValidLogins(view, user, now).flatMap(({ admission }) => admission.certificate ?? []),
    ]
      .filter((entry) => next !== undefined && isOlder(entry, next) && entry.expiresAt > now)
      .map(({ serial, expiresAt }) => ({
        userName: user.spec.name,
        role: user.spec.role,
        serial,
        expiresAt,
      })),
  );
  oldCertificates.sort((a, b) => a.userName.localeCompare(b.userName));
  return { certificatePem, nextCertificatePem: next?.certificatePem ?? null, oldCertificates };
}

/** Returns the actions after which `next` signs new certificates. Every context keeps working. */
export function startRotation(view: View, next: AuthorityKeys): ActionGroup {
  requireLevel(view, featureLevels.teams, rotation);
  const authority = requireUserAuthority(view);
  if (authority.next !== undefined || !isOlder(authority, next)) {
    throw failure(
      "conflict",
      say`${rotation}: a rotation has already been started; finish it with ${command("user ca", null, { flags: ["--finish"] })}`,
    );
  }
  return [updateRow("clusters", requireCluster(view), { userAuthority: { ...authority, next } })];
}

/** Returns the actions that discard the old authority and the certificates that it has signed. */
export function finishRotation(
  view: View,
  isForced: boolean,
  now: InstantMs,
): { readonly group: ActionGroup; readonly revoked: AuthorityStatus["oldCertificates"] } {
  requireLevel(view, featureLevels.teams, rotation);
  const { next, hosts } = requireUserAuthority(view);
  if (next === undefined) {
    throw failure(
      "conflict",
      say`${rotation}: no rotation is in progress; start one with ${command("user ca", null, { flags: ["--rotate"] })}`,
    );
  }
  const revoked = describeAuthority(view, now).oldCertificates;
  if (revoked.length > 0 && !isForced) {
    const names = new Set(revoked.map(({ userName, role }) => `${userName} (${role})`));
    throw failure(
      "conflict",
      say`${rotation}: finishing would revoke valid certificates of ${[...names].join(", ")}; issue new contexts with ${command("user context", null, { rest: [{ placeholder: "NAME" }] })}, and then wait until the old ones expire or run ${command("user ca", null, { flags: ["--finish", "--force"] })}`,
    );
  }
  const users = [...view.table("users").all()].flatMap((user) => {
    const certificates = user.certificates.filter((entry) => !isOlder(entry, next));
    if (certificates.length === user.certificates.length) return [];
    return [updateRow("users", user, { certificates })];
  });
  const userAuthority = { ...next, hosts };
  const cluster = updateRow("clusters", requireCluster(view), { userAuthority });
  return { group: [cluster, ...users], revoked };
}

function isOlder(
  { generation = 0 }: Pick<UserCertificate, "generation">,
  next: AuthorityKeys,
): boolean {
  return generation < (next.generation ?? 0);
}
