/**
 * Checks a Raft state trace. Each event must follow from the previous ones, and the eight
 * invariants must hold after each event.
 */
import type { TraceEvent } from "../../src/raft/trace-events.ts";
import { brokenInvariant, type InvariantName } from "./invariants.ts";
import { TracedCluster } from "./model.ts";
import { ImpossibleStep } from "./must.ts";
import { parseTraceLine } from "./parse.ts";
import { Follower, type FollowOptions } from "./steps.ts";

/** The rules for etcd's own runs, whose network does not duplicate messages. */
export const ETCD_RULES: FollowOptions = { rejectionsCarryCommit: false, networkDuplicates: false };
/** The rules for Shoal's core with its default settings, on any network. */
export const OUR_RULES: FollowOptions = { rejectionsCarryCommit: true, networkDuplicates: true };

export interface Violation {
  /** The line number, starting at 1. */
  readonly line: number;
  /** The name of an invariant, "step" for an impossible event, or "format" for a malformed line. */
  readonly rule: InvariantName | "step" | "format";
  readonly event: TraceEvent | null;
  readonly why: string;
}
export interface TraceVerdict {
  readonly events: number;
  /** The first violation, or null if the trace is accepted. */
  readonly violation: Violation | null;
}

/**
 * Checks a trace in etcd's NDJSON format. Lines with the tag "trace" are events, and other JSON
 * lines are ignored.
 */
export function checkTrace(text: string, options?: FollowOptions): TraceVerdict {
  const checker = new TraceChecker(options);
  let events = 0;
  for (const [index, line] of text.split("\n").entries()) {
    if (line.trim() === "") continue;
    const parsed = parseTraceLine(line);
    if (parsed.kind === "other") continue;
    if (parsed.kind === "bad") {
      return {
        events,
        violation: { line: index + 1, rule: "format", event: null, why: parsed.why },
      };
    }
    events += 1;
    const violation = checker.take(parsed.event, index + 1);
    if (violation !== null) return { events, violation };
  }
  if (events === 0) {
    return {
      events,
      violation: { line: 1, rule: "format", event: null, why: "there is no event in it" },
    };
  }
  return { events, violation: null };
}

/** Checks a trace incrementally. It can be attached to the trace hook of running cores. */
export class TraceChecker {
  readonly #cluster = new TracedCluster();
  readonly #follower: Follower;

  constructor(options: FollowOptions = ETCD_RULES) {
    this.#follower = new Follower(this.#cluster, options);
  }

  /**
   * Checks the event on `line`, and returns its violation or null. The checker must not be used
   * after a violation.
   */
  take(event: TraceEvent, line: number): Violation | null {
    try {
      const changed = this.#follower.step(event);
      const broken = brokenInvariant(this.#cluster.servers, changed);
      return broken === null ? null : { line, event, ...broken };
    } catch (error) {
      if (!(error instanceof ImpossibleStep)) throw error;
      const [, invariant, rest] = /^(LogMatchingInv): (.*)$/.exec(error.message) ?? [];
      return invariant === "LogMatchingInv"
        ? { line, event, rule: invariant, why: rest ?? "" }
        : { line, event, rule: "step", why: error.message };
    }
  }
}

/** Formats a violation as one human-readable line. */
export function describeViolation({ line, rule, event, why }: Violation): string {
  const where = event === null ? `line ${line}` : `line ${line}, ${event.name} of ${event.nid}`;
  return `${where}: ${rule}: ${why}`;
}
