/**
 * Limits an automatic rollback to what the user who began the update may deploy. Otherwise a failing
 * update would restore an admin's bind mount, after the user has changed the data that its task runs.
 */
import type { Service, ServiceSpec } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { AccessDenied, getStack, type UserSpec } from "../model/user.ts";
import { checkRestoredSettings, isOperationalChange } from "./check.ts";

/** Returns the field that names the author of an update. Scaling, restarting and renewing a secret leave it. */
export function recordAuthor(
  before: Service | undefined,
  service: Omit<Service, "meta">,
  writer: UserSpec | null,
): Pick<Service, "updatedBy"> {
  const updatedBy = writer?.name ?? null;
  if (before === undefined || (before.updatedBy ?? null) === updatedBy) return {};
  const isAbort =
    (service.canary?.phase === "aborting" && before.canary?.phase !== "aborting") ||
    service.stepsAbortedVersion !== before.stepsAbortedVersion;
  const isRenewal = service.renewedAt != null && service.renewedAt !== before.renewedAt;
  const isUpdate = !isRenewal && !isOperationalChange(before.spec, service.spec);
  return isAbort || isUpdate ? { updatedBy } : {};
}

/** Returns the rights with which the leader acts for the author of a change, or null for an admin. */
export function findAuthorRights(view: View, name: string | null, stack: string): UserSpec | null {
  if (name === null) return null;
  const [user] = view.table("users").by("name", name);
  if (user?.spec.role === "admin") return null;
  // The update of a user who has been removed since can still restore ordinary settings.
  const rights = user?.spec ?? { name, stacks: [], shares: [], ports: [], grants: [] };
  return { ...rights, role: "deployer", stacks: [...rights.stacks, stack] };
}

/** Returns why the leader must not restore `spec` on behalf of the update's author, or null. */
export function findMissingRight(view: View, service: Service, spec: ServiceSpec): string | null {
  const name = service.updatedBy ?? null;
  const rights = findAuthorRights(view, name, getStack(service.spec.labels) ?? "");
  if (rights === null) return null;
  try {
    checkRestoredSettings(rights, view, service.spec, spec);
    return null;
  } catch (error) {
    if (!(error instanceof AccessDenied)) throw error;
    // Viewers read this text, so it has no value of the spec.
    return `user ${name} may not deploy the previous spec (missing: ${error.missing})`;
  }
}
