/** Decides what a change of the swarm's labels does to the logs that are already archived. */
import { failure } from "../../../lib/errors.ts";
import type { Labels } from "../../../model/stored.ts";
import { defaultSpaceBytes } from "./eviction.ts";
import { logRetention, logSpace } from "./labels.ts";

/**
 * Throws for a new retention such as `6m`, because `m` means months in the retention of backups.
 * A value that is already stored stays valid.
 */
export function requireClearRetention(before: Labels, after: Labels): void {
  const text = after[logRetention.key] ?? "";
  const count = Number(/^\+?([\d.]+)m$/.exec(text)?.[1]);
  if (!(count > 0) || text === before[logRetention.key]) return;
  const plural = count === 1 ? "" : "s";
  throw failure(
    "invalid",
    `the log retention ${text} is ${count} minute${plural}, and would remove all older logs; for ${count} month${plural} write ${Math.ceil(count * 30)}d, and for minutes write ${text}0s`,
  );
}

/** Returns a sentence for each setting that falls. An invalid value has none, because it is refused. */
export function describeRemovals(before: Labels, after: Labels): string[] {
  return [...describeRetention(before, after), ...describeSpace(before, after)];
}

function describeRetention(before: Labels, after: Labels): string[] {
  const read = (labels: Labels) => labels[logRetention.key] ?? logRetention.default ?? "";
  const [from, to] = [read(before), read(after)];
  const [fromMs, toMs] = [logRetention.parser.parse(from), logRetention.parser.parse(to)];
  if (fromMs === undefined || toMs === undefined || toMs >= fromMs) return [];
  const effect =
    toMs === 0
      ? "all archived logs, and archive no new ones"
      : `the archived logs that are older than ${to}`;
  return [`the log retention falls from ${from} to ${to}, so the nodes will remove ${effect}`];
}

function describeSpace(before: Labels, after: Labels): string[] {
  const [from, to] = [before[logSpace.key], after[logSpace.key]];
  if (to === undefined) {
    if (from === undefined) return [];
    return [
      `the space for logs changes from ${from} to 2g, or 10% of a smaller disk, so a node that has more will remove archived logs`,
    ];
  }
  const fromBytes = from === undefined ? defaultSpaceBytes : logSpace.parser.parse(from);
  const toBytes = logSpace.parser.parse(to);
  if (fromBytes == null || toBytes == null || toBytes >= fromBytes) return [];
  return [
    `the space for logs falls from ${from ?? "the default"} to ${to}, so a node that has more will remove archived logs`,
  ];
}
