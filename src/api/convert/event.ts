/** Serializes events for `docker events` as JSON lines. */
import type { EngineEvent } from "../../model/event.ts";

/**
 * Returns the JSON line for an event, including the newline. The timestamps are appended as text
 * because nanoseconds exceed the precision of a JavaScript number.
 */
export function eventLine(event: EngineEvent, hasLegacyFields = true): string {
  const seconds = event.timeNs / 1_000_000_000n;
  const legacy =
    hasLegacyFields && (event.type === "container" || event.type === "image")
      ? {
          status: event.action,
          id: event.actorId,
          ...(event.attributes["image"] !== undefined && { from: event.attributes["image"] }),
        }
      : {};
  const text = JSON.stringify({
    ...legacy,
    Type: event.type,
    Action: event.action,
    Actor: { ID: event.actorId, Attributes: event.attributes },
    scope: event.scope,
  });
  return `${text.slice(0, -1)},"time":${seconds},"timeNano":${event.timeNs}}\n`;
}
