/** Groups the events of containers that ended in the same way, so that a crash loop is one row. */
import type { EventRow } from "./page/activity.ts";

/**
 * `events` are the container events of one node. If several containers of a slot exited on their own
 * with the same code, the last exit replaces all of their events.
 */
export function groupRepeatedExits(events: readonly EventRow[]): readonly EventRow[] {
  const stopped = new Set(
    events.filter(({ action }) => action === "kill").map(({ actorId }) => actorId),
  );
  const outOfMemory = new Set(
    events.filter(({ action }) => action === "oom").map(({ actorId }) => actorId),
  );
  const exitsBySlot = new Map<string, EventRow[]>();
  for (const event of events.toSorted((a, b) => a.time - b.time)) {
    const { action, actorId, attributes } = event;
    if (action !== "die" || stopped.has(actorId)) continue;
    const slot = attributes["name"]?.replace(/\.[^.]+$/, "");
    const isOom = outOfMemory.has(actorId);
    const key = `${slot} ${attributes["exitCode"]} ${isOom}`;
    const exits = exitsBySlot.get(key) ?? [];
    exits.push(isOom ? { ...event, action: "oom" } : event);
    exitsBySlot.set(key, exits);
  }
  const groups = [...exitsBySlot.values()].filter((exits) => exits.length > 1);
  const grouped = new Set(groups.flat().map(({ actorId }) => actorId));
  const summaries = groups.flatMap((exits) => {
    const [first, last] = [exits[0], exits.at(-1)];
    return first && last ? { ...last, repeats: { count: exits.length, since: first.time } } : [];
  });
  return [...events.filter(({ actorId }) => !grouped.has(actorId)), ...summaries];
}
