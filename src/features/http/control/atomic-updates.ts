/**
 * An atomic deployment must not succeed without a verdict on its responses. Its updates are
 * therefore judged even by a leader that has seen no earlier request.
 */
import { after, type InstantMs } from "../../../lib/clock.ts";
import { isRouted } from "../../../model/http-routes.ts";
import type { Service, UpdateTraffic } from "../../../model/service.ts";
import { withMessage } from "../../../model/update-reason.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import { findRoutePredecessor, readTakeover } from "../../stacks/control/atomic/takeovers.ts";

/** How long a new leader collects responses before an update may continue. */
const electionHoldMs = 15_000;

export const assumedBaseline = { requests: 200, errors: 0, isAssumed: true } as const;

export function isAtomicUpdate({ pulledVersion, specVersion }: Service): boolean {
  return pulledVersion === specVersion;
}

/** Returns a baseline without errors, or null if the site is known to have failed or the update is plain. */
export function assumeBaseline(service: Service): UpdateTraffic["baseline"] | null {
  const { spec, failingRoutes = [] } = service;
  const applies = isAtomicUpdate(service) && isRouted(spec.labels);
  return applies && failingRoutes.length === 0 ? assumedBaseline : null;
}

/** Holds the deployment in which a service was taking requests over at an election. */
export function holdTakeover(view: View, id: string, now: InstantMs): Action | null {
  const service = view.table("services").get(id);
  const predecessor = service && findRoutePredecessor(view, service);
  if (!service || !predecessor || predecessor.failingRoutes?.length) return null;
  const { baseline = assumedBaseline, failure = null } = readTakeover(service) ?? {};
  const heldUntil = after(now, electionHoldMs);
  const takeover = { startedVersion: service.specVersion, baseline, heldUntil, failure };
  return failure === null ? updateRow("services", service, { takeover }) : null;
}

/** Holds the update that was in progress at an election, even if it has completed since. */
export function holdAfterElection(
  service: Service | undefined,
  startedVersion: number,
  now: InstantMs,
): Action | null {
  const status = service?.updateStatus;
  if (service === undefined || status?.startedVersion !== startedVersion) return null;
  const known = status.traffic?.startedVersion === startedVersion ? status.traffic : undefined;
  const baseline = known?.baseline ?? assumeBaseline(service);
  const isOpen = status.state === "updating" || status.state === "completed";
  if (!isOpen || baseline === null || known?.failure != null) return null;
  const traffic = {
    startedVersion,
    baseline,
    heldUntil: after(now, electionHoldMs),
    failure: null,
  };
  const reopened = withMessage(status, "update in progress");
  return updateRow("services", service, {
    updateStatus: { ...reopened, state: "updating", completedAt: null, traffic },
  });
}
