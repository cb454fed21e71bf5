/** The resolutions in which managers keep the history, and the choice of one for a query. */
import { failure } from "../../../lib/errors.ts";
import { daySeconds as day, hourSeconds as hour, retentionSeconds } from "./limits.ts";
import { floorTo, type Period } from "./point.ts";

/** All durations are in seconds. A file has one block of one tier. */
export interface Tier {
  readonly name: string;
  readonly step: number;
  readonly block: number;
  readonly retention: number;
}
export type Content = "series" | "paths" | "events";

/** The additional hour lets a query for the last 24 hours use the fine tier. */
const recent = day + hour;
const events = { name: "events", step: 1, block: day, retention: retentionSeconds };

/** The finest tier comes first. */
export const tiers: Readonly<Record<Content, readonly [Tier, ...Tier[]]>> = {
  series: [
    { name: "series-1m", step: 60, block: hour, retention: recent },
    { name: "series-15m", step: 900, block: 6 * hour, retention: retentionSeconds },
  ],
  paths: [
    { name: "paths-5m", step: 300, block: hour, retention: recent },
    { name: "paths-3h", step: 3 * hour, block: day, retention: retentionSeconds },
  ],
  events: [events],
};

export function blockName(tier: Tier, time: number): string {
  return `${tier.name}.${floorTo(time, tier.block)}`;
}

/** Returns null for a file that is no block. */
export function parseBlockName(name: string): { readonly tier: Tier; readonly end: number } | null {
  const [, tierName, start] = /^([\w-]+)\.(\d+)$/.exec(name) ?? [];
  const tier = Object.values(tiers)
    .flat()
    .find((one) => one.name === tierName);
  return tier === undefined ? null : { tier, end: Number(start) + tier.block };
}

export interface RangeQuery {
  readonly since: number | null;
  readonly until: number | null;
}

export interface Range extends Period {
  readonly tier: Tier;
  readonly step: number;
}

const stepMinutes = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440];

/** Extends a range to at most `points` whole steps. With fewer than two, it is one step, which fits the range best. */
export function planRange(content: Content, query: RangeQuery, points: number, now: number): Range {
  const until = Math.min(query.until ?? now, now);
  const wanted = query.since ?? until - hour;
  if (wanted > until || wanted === query.until) {
    const reason = wanted > now ? "since is in the future" : "since must be earlier than until";
    throw failure("invalid", `reading the metrics history: ${reason}`);
  }
  const since = Math.max(wanted, until - retentionSeconds);
  const complete = tiers[content].filter(
    ({ retention }) => retention === retentionSeconds || now - since <= retention,
  );
  const [finest = tiers[content][0]] = complete;
  const align = (step: number) => {
    const from = floorTo(since, step);
    return { from, to: Math.max(from + step, Math.ceil(until / step) * step), step };
  };
  const aligned = stepMinutes
    .map((minutes) => align(minutes * 60))
    .find(
      ({ from, to, step }) => points > 1 && step % finest.step === 0 && to - from <= points * step,
    );
  if (aligned !== undefined) {
    return {
      ...aligned,
      tier: complete.findLast(({ step }) => aligned.step % step === 0) ?? finest,
    };
  }
  const { from, to } = align(finest.step);
  const count = Math.max(1, points);
  const step = Math.ceil((to - from) / count / finest.step) * finest.step;
  return { from, to: from + count * step, step, tier: finest };
}

export function listBlockNames({ tier, from, to }: Range): readonly string[] {
  const names: string[] = [];
  for (let time = floorTo(from, tier.block); time < to; time += tier.block)
    names.push(blockName(tier, time));
  return names;
}
