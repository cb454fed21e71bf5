/**
 * Ties the label `shoal.api=user:NAME` to the user as it was when the label was set. The tasks lose
 * their rights with the user's revocation, and a later user of the same name does not inherit them.
 */
import type { Service, ServiceSpec } from "../../../model/service.ts";
import { readTaskApiAccess } from "../../../model/task-api.ts";
import type { View } from "../../../store/types.ts";
import type { User, UserSpec } from "../model/user.ts";

type ServiceRow = Omit<Service, "meta">;

/** Returns true unless the user has been revoked or replaced since the service received its rights. */
export function hasDelegation({ delegations = {} }: ServiceRow, user: User): boolean {
  const { name } = user.spec;
  return (Object.hasOwn(delegations, name) ? delegations[name] : undefined) === user.delegationId;
}

/** Returns the services whose label names the user, whether or not they still have its rights. */
export function listDelegates(view: View, { spec }: User): readonly Service[] {
  return [...view.table("services").all()].filter((row) => getUserName(row.spec) === spec.name);
}

/**
 * Returns the fields that give a service the rights of the user in its label. Only a request that
 * sets the label or forces an update does so, because scaling or renewing a secret also writes a
 * service that nobody has looked at. `writer` is null for an admin.
 */
export function recordDelegation(
  view: View,
  before: Service | undefined,
  service: ServiceRow,
  writer: UserSpec | null,
): Pick<Service, "delegations"> {
  const name = getUserName(service.spec);
  if (name === null || (writer !== null && writer.name !== name)) return {};
  const isDeliberate =
    before === undefined ||
    getUserName(before.spec) !== name ||
    service.spec.task.forceUpdate > before.spec.task.forceUpdate;
  const [user] = view.table("users").by("name", name);
  if (!isDeliberate || user === undefined || hasDelegation(service, user)) return {};
  // An automatic rollback or an abort can bring back the labels of these specs.
  const restorable = [service.previousSpec, service.canary?.stableSpec].map(
    (spec) => spec && getUserName(spec),
  );
  const entries = Object.entries(service.delegations ?? {}).filter(
    ([other]) => other !== name && restorable.includes(other),
  );
  if (user.delegationId !== undefined) entries.push([name, user.delegationId]);
  return { delegations: Object.fromEntries(entries) };
}

function getUserName({ labels }: ServiceSpec): string | null {
  const access = readTaskApiAccess(labels);
  return access?.kind === "user" ? access.userName : null;
}
