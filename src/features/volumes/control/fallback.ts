/**
 * Decides how long the source of a move keeps its copy. If the target is lost, that copy may be the
 * only one, so it does not expire while the volume's data is unavailable.
 */
import { after, type Clock } from "../../../lib/clock.ts";
import { RetentionTimer } from "../../../lib/retention-timer.ts";
import { type Controller, noChange } from "../../../manager/common/controller.ts";
import { updateRow } from "../../../store/actions.ts";
import type { ManagedVolume } from "../model/managed-volume.ts";
import { isDataAvailable } from "./status.ts";

export const fallbackRetentionMs: number = 24 * 3_600_000;
/** How often an overdue copy is looked at again. */
const recheckMs = 10 * 60_000;

/** The controller's keys are volume IDs. */
export function createFallbackController(clock: Clock): Controller {
  const retention = new RetentionTimer(clock, fallbackRetentionMs);
  return {
    name: "volume-fallbacks",
    keysForChange: (change) => {
      if (change.table !== "volumes") return [];
      const { before, after: row } = change;
      if (before?.fallback !== undefined && row?.fallback === undefined)
        retention.forget(before.id);
      return row?.fallback !== undefined ? [row.id] : [];
    },
    keysAtStart: (view) =>
      [...view.table("volumes").all()].flatMap(({ id, fallback }) => (fallback ? id : [])),
    reconcile(key, view, now) {
      const volume = view.table("volumes").get(key);
      if (volume?.fallback === undefined) return noChange;
      const { nodeId, copyId, takenAt } = volume.fallback;
      const drop = (oldCopies: ManagedVolume["oldCopies"]) => ({
        groups: [[updateRow("volumes", volume, { fallback: undefined, oldCopies })]],
        requeueAt: null,
      });
      if (isFallbackReused(volume)) return drop(volume.oldCopies);
      const remainingMs = retention.remainingMs(key, takenAt);
      if (remainingMs > 0) return { groups: [], requeueAt: after(now, remainingMs) };
      if (volume.state !== "ready" || volume.transfer !== null || !isDataAvailable(volume, view)) {
        return { groups: [], requeueAt: after(now, recheckMs) };
      }
      return drop([...volume.oldCopies, { nodeId, copyId, isMoved: true, isExpired: true }]);
    },
  };
}

/** Returns true if the volume moves back to the node that has the copy. */
export function isFallbackReused({ fallback, transfer }: ManagedVolume): boolean {
  return transfer?.kind === "move" && transfer.nodeId === fallback?.nodeId;
}
