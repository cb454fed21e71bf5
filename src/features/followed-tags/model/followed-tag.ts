/** What the leader stores about a service that follows the tag of its image. */
import type { InstantMs } from "../../../lib/clock.ts";
import { durationMs, type LabelParser } from "../../../model/label-parsers.ts";

/** @limit Images and archives: Shortest interval of `shoal.pull_policy`, in milliseconds. */
export const lookupIntervalMsMin = 10_000;
/** @limit Images and archives: Rejected digests that a service with `shoal.pull_policy` remembers. */
export const rejectedDigestsMax = 20;

export interface FollowedTag {
  /** The name and the tag. The record applies only while the service's image has them. */
  readonly tag: string;
  /** The time of the last lookup, from which a new leader counts the interval. */
  readonly checkedAt: InstantMs;
  /** The digest that the last lookup has found. */
  readonly digest: string | null;
  /** The leader's last change, until the next lookup. `from` is null for an image without a digest. */
  readonly move: { readonly from: string | null; readonly to: string } | null;
  /** The digests that have failed or were rolled back, oldest first. */
  readonly rejected: readonly string[];
  /** Set if the last lookup or its deployment has failed. */
  readonly failure: {
    readonly since: InstantMs;
    readonly count: number;
    readonly message: string;
  } | null;
}

const namedIntervals: ReadonlyMap<string, string> = new Map([
  ["daily", "1d"],
  ["weekly", "1w"],
]);

/** Parses the periodic values of Compose's `pull_policy` into milliseconds. */
export const lookupInterval: LabelParser<number> = {
  expected: `daily, weekly, or every_DURATION with at least ${lookupIntervalMsMin / 1000}s, such as every_12h or every_1d12h`,
  parse(value) {
    const text = namedIntervals.get(value) ?? /^every_((?:\d{1,9}[wdhms]){1,5})$/.exec(value)?.[1];
    const ms = text === undefined ? undefined : durationMs.parse(text);
    return ms !== undefined && ms >= lookupIntervalMsMin ? ms : undefined;
  },
};
