/** Publishes the operations on managed volumes for `docker events`, and writes them to the leader's log. */

import type { EventLog } from "../../../engine/event-log.ts";
import type { Log } from "../../../lib/log.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import type { Manager } from "../../../manager/manager.ts";
import type { EngineEvent } from "../../../model/event.ts";
import type { Change, View } from "../../../store/types.ts";
import { stackLabel } from "../../access/model/user.ts";
import { getVolumeStack } from "../control/lookup.ts";
import { findOperationChanges } from "../control/operations.ts";

/** Creates a publisher that follows one manager at a time. Pass null to `follow` to stop it. */
export function createVolumeEvents(
  events: EventLog,
  log: Log,
): { follow(manager: Manager | null): void } {
  let unwatch: (() => void) | undefined;
  return {
    follow(manager) {
      unwatch?.();
      unwatch = manager?.store.watch(({ changes }) => {
        for (const event of changes.flatMap((change) =>
          toVolumeEvents(change, manager.store.view()),
        )) {
          events.publish(event);
          if (manager.dispatcher() === null) continue;
          const { action, actorId: volume, attributes } = event;
          const details = { volume, action, ...attributes };
          if (action.endsWith("_start")) log.info(details, "a volume operation has started");
          else if (action.endsWith("_end")) log.info(details, "a volume operation has finished");
          else log.warn(details, "a volume operation has failed");
        }
      });
    },
  };
}

export function toVolumeEvents(change: Change, view: View): readonly Omit<EngineEvent, "timeNs">[] {
  const volume = change.table === "volumes" ? (change.after ?? change.before) : null;
  if (change.table !== "volumes" || volume === null) return [];
  return findOperationChanges(change.before, change.after).map(
    ({ operation, outcome, nodeId, pauseMs, error }) => {
      const stack = getVolumeStack(view, volume);
      return {
        type: "volume",
        action: `${operation}_${outcome}`,
        actorId: volume.name,
        scope: "swarm",
        attributes: {
          node: nodeName(view, nodeId),
          ...(pauseMs !== undefined && { pause: `${pauseMs / 1_000}s` }),
          ...(error !== undefined && { error }),
        },
        ownerLabels: stack === undefined ? {} : { [stackLabel]: stack },
      };
    },
  );
}
