/** Reads the retained events of this node's task containers. */

import type { SystemBackend, TaskEventJson } from "../../backend/system.ts";
import { isLimitedEvent } from "../../features/access/model/limited-views.ts";

/** Other attributes are omitted, because they include all labels of the container. */
const keptAttributes = ["name", "exitCode", "signal", "image", "com.docker.swarm.service.id"];

/** Returns only changes of state. Exec events are omitted, because they contain command lines. */
export async function readTaskEvents(
  system: Pick<SystemBackend, "events">,
): Promise<readonly TaskEventJson[]> {
  const events: TaskEventJson[] = [];
  // With an aborted signal, the stream ends after the retained events.
  for await (const event of system.events({
    sinceNs: 0n,
    untilNs: null,
    signal: AbortSignal.abort(),
  })) {
    const { type, action, actorId, attributes, timeNs } = event;
    const isTaskEvent = type === "container" && "com.docker.swarm.service.id" in attributes;
    if (!isTaskEvent || !isLimitedEvent(event)) continue;
    const kept = Object.entries(attributes).filter(([name]) => keptAttributes.includes(name));
    const Time = Number(timeNs / 1_000n) / 1_000;
    events.push({ Time, Action: action, ID: actorId, Attributes: Object.fromEntries(kept) });
  }
  return events;
}
