/**
 * Decides how long the source of a move keeps its copy. If the target is lost, that copy may be the
 * only one, so it does not expire while the volume's data is unavailable.
 */

import { after, type Clock } from "../../../lib/clock.ts";
import { RetentionTimer } from "../../../lib/retention-timer.ts";
import { type Controller, noChange } from "../../../manager/common/controller.ts";
import { updateRow } from "../../../store/actions.ts";
import { findCopy, withoutRoles } from "../model/copies.ts";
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
      if (row !== null && hasFallback(row)) return [row.id];
      if (before !== null && hasFallback(before)) retention.forget(before.id);
      return [];
    },
    keysAtStart: (view) => [...view.table("volumes").all()].filter(hasFallback).map(({ id }) => id),
    reconcile(key, view, now) {
      const volume = view.table("volumes").get(key);
      const fallback = volume && findCopy(volume, "fallback");
      if (volume === undefined || fallback === undefined) return noChange;
      const others = withoutRoles(volume, "fallback");
      const write = (copies: ManagedVolume["copies"]) => ({
        groups: [[updateRow("volumes", volume, { copies })]],
        requeueAt: null,
      });
      if (isFallbackReused(volume)) return write(others);
      const remainingMs = retention.remainingMs(key, fallback.takenAt);
      if (remainingMs > 0) return { groups: [], requeueAt: after(now, remainingMs) };
      if (volume.state !== "ready" || volume.transfer !== null || !isDataAvailable(volume, view)) {
        return { groups: [], requeueAt: after(now, recheckMs) };
      }
      return write([...others, { ...fallback, role: "expired" }]);
    },
  };
}

/** Returns true if the volume moves back to the node that has the copy. */
export function isFallbackReused(volume: ManagedVolume): boolean {
  const { transfer } = volume;
  return transfer?.kind === "move" && transfer.nodeId === findCopy(volume, "fallback")?.nodeId;
}

function hasFallback(volume: ManagedVolume): boolean {
  return findCopy(volume, "fallback") !== undefined;
}
