/**
 * A service that takes a site's requests over from another one, as after a rename, has no update that
 * its errors could fail. Its atomic deployment is therefore judged by its responses, as an update is.
 */
import { after, type InstantMs } from "../../../../lib/clock.ts";
import { trafficHoldMs } from "../../../../manager/common/limits.ts";
import { readRouting } from "../../../../model/http-routes.ts";
import { listClaimedHosts } from "../../../../model/served-spec.ts";
import type { Service, UpdateTraffic } from "../../../../model/service.ts";
import type { View } from "../../../../store/types.ts";
import { getStack } from "../../../access/model/user.ts";
import { isAtomic, listRemovals } from "../../model/deployment.ts";

/** It has no fields if it has already been removed, so that its successor could have its data. */
export type Predecessor = Partial<Pick<Service, "id" | "failingRoutes">>;

/** Returns the service that had a host name of this one before the open atomic deployment, if any. */
export function findRoutePredecessor(view: View, service: Service): Predecessor | undefined {
  const stack = getStack(service.spec.labels) ?? "";
  const [deployment] = view.table("deployments").by("open", `stack/${stack}`);
  if (deployment === undefined || !isAtomic(deployment)) return undefined;
  const { spec, release, updateStatus } = service;
  const isMember = deployment.members.some(({ name }) => name === spec.name);
  const { hosts } = readRouting(spec.labels);
  if (!isMember || hosts.length === 0 || release != null || updateStatus !== null) return undefined;
  const { startIndex } = deployment;
  const isNew = ({ meta }: Service) => (meta.createdVersion ?? 0) > startIndex;
  const overlaps = (others: readonly string[]) => others.some((host) => hosts.includes(host));
  const hadHost = (other: Service) => {
    const before = other.specVersion > startIndex ? other.previousSpec : null;
    const listed = before ? readRouting(before.labels).hosts : listClaimedHosts(other);
    return other.id !== service.id && !isNew(other) && overlaps(listed);
  };
  const others = [...view.table("services").by("stack", stack)].filter(hadHost);
  const leaving = others.find(({ id }) => listRemovals(deployment).includes(id));
  const wasRemoved = deployment.atomic?.handovers?.some(
    (one) => one.spec !== null && overlaps(readRouting(one.spec.labels).hosts),
  );
  return leaving ?? (wasRemoved ? {} : isNew(service) ? others[0] : undefined);
}

export function readTakeover({ takeover, specVersion }: Service): UpdateTraffic | undefined {
  return takeover?.startedVersion === specVersion ? takeover : undefined;
}

/** Returns true while the deployment waits for more responses. */
export function isTakeoverHeld(service: Service, now: InstantMs): boolean {
  const heldUntil = readTakeover(service)?.heldUntil ?? now;
  // A time that is further away was written before the clock was set back.
  return heldUntil > now && heldUntil <= after(now, 2 * trafficHoldMs);
}
