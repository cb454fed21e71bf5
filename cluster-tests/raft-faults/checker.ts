/**
 * Checks whether the clients' history is consistent with a single register. There are three checks,
 * and each needs only the history:
 *
 * 1. A rejected write is never observed.
 * 2. Each row version has one value, and versions never decrease over time.
 * 3. The history is linearizable (sim/history). Values are unique, so an observed write with an
 *    unknown outcome took effect before the first response that shows it. That bound saves most of
 *    the search.
 */
import { checkHistory } from "../../sim/history/check.ts";
import { type RegisterOp, type RegisterResult, register } from "../../sim/history/models.ts";
import type { Operation } from "../../sim/history/types.ts";
import { type RecordedOp, resultOf } from "./history.ts";

/** The number of search steps after which the checker gives up. */
const stepsMax = 20_000_000;

/** Returns a description of each violation in a history. */
export function objections(name: string, ops: readonly RecordedOp[]): readonly string[] {
  return [...ghosts(ops), ...versionsThatGoBack(ops), ...notLinearizable(ops)].map(
    (text) => `${name}: ${text}`,
  );
}

/** Returns the value that an operation writes if it takes effect. */
function written(op: RecordedOp): number | null {
  if (op.op.kind === "read") return null;
  return op.op.kind === "write" ? op.op.value : op.op.to;
}
/** Returns the value that an operation observed. */
function seen(op: RecordedOp): number | null {
  if (op.outcome !== "ok") return null;
  if (op.op.kind === "read") return op.value;
  return op.op.kind === "cas" ? op.op.from : null;
}

function ghosts(ops: readonly RecordedOp[]): string[] {
  const refused = new Map<number, RecordedOp>();
  const writers = new Set<number>();
  for (const op of ops) {
    const value = written(op);
    if (value === null) continue;
    writers.add(value);
    if (op.outcome === "stale" || op.outcome === "refused") refused.set(value, op);
  }
  return ops.flatMap((op) => {
    const value = seen(op);
    if (value === null) return [];
    const ghost = refused.get(value);
    if (ghost !== undefined)
      return [
        `process ${op.process} saw ${value} at ${op.call}..${op.return}, which was refused to process ${ghost.process} at ${ghost.call}..${ghost.return}`,
      ];
    return writers.has(value)
      ? []
      : [`process ${op.process} saw ${value} at ${op.call}, which nobody wrote`];
  });
}

function versionsThatGoBack(ops: readonly RecordedOp[]): string[] {
  const found: string[] = [];
  const values = new Map<number, number | null>();
  // The minimum version after each operation has returned: the version that it read, or one more
  // than the version that it replaced.
  const floors: { readonly at: number; readonly version: number }[] = [];
  for (const op of ops) {
    if (op.outcome !== "ok" || op.version === null || op.return === null) continue;
    if (op.op.kind === "read") {
      const known = values.get(op.version);
      if (known !== undefined && known !== op.value)
        found.push(`version ${op.version} was seen with the values ${known} and ${op.value}`);
      values.set(op.version, op.value);
      floors.push({ at: op.return, version: op.version });
    } else floors.push({ at: op.return, version: op.version + 1 });
  }
  floors.sort((a, b) => a.at - b.at);
  const reads = ops
    .filter((op) => op.op.kind === "read" && op.outcome === "ok" && op.version !== null)
    .sort((a, b) => a.call - b.call);
  let next = 0;
  let floor = 0;
  for (const read of reads) {
    for (; (floors[next]?.at ?? Number.POSITIVE_INFINITY) < read.call; next += 1)
      floor = Math.max(floor, floors[next]?.version ?? 0);
    if ((read.version ?? 0) < floor)
      found.push(
        `process ${read.process} read version ${read.version} (${read.value}) at ${read.call}..${read.return}, when version ${floor} or a later one was known`,
      );
  }
  return found;
}

function notLinearizable(ops: readonly RecordedOp[]): string[] {
  const { verdict, stuck } = checkHistory(operationsOf(ops), register, stepsMax);
  if (verdict === "linearizable") return [];
  if (stuck === null)
    return [`${verdict}: ${ops.length} operations need more than ${stepsMax} steps`];
  const { process, call, op, result } = stuck;
  return [
    `${verdict}: no order explains what process ${process} was answered to the call at ${call}: ${JSON.stringify(op)} ${JSON.stringify(result)}`,
  ];
}

/**
 * Converts the history for the checker. An unanswered write that was observed gets the time of the
 * first response that shows it.
 */
function operationsOf(ops: readonly RecordedOp[]): Operation<RegisterOp, RegisterResult>[] {
  const firstSeen = new Map<number, number>();
  for (const op of ops) {
    const value = seen(op);
    if (value === null || op.return === null) continue;
    firstSeen.set(value, Math.min(firstSeen.get(value) ?? op.return, op.return));
  }
  return ops.flatMap((recorded): Operation<RegisterOp, RegisterResult>[] => {
    const { process, call, op, outcome } = recorded;
    // Skip rejected operations and unanswered reads, which neither changed nor observed anything.
    if (outcome === "refused" || (outcome !== "ok" && op.kind === "read")) return [];
    const value = written(recorded);
    const shown = value === null || outcome === "stale" ? undefined : firstSeen.get(value);
    const isAnswered = recorded.return !== null;
    if (!isAnswered && shown === undefined)
      return [{ process, call, return: null, op, result: null }];
    const result = resultOf(recorded);
    return [{ process, call, return: recorded.return ?? shown ?? null, op, result }];
  });
}
