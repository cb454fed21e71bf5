/** Answers queries from this manager's copy of the history. It applies the user's rights itself, and needs no leader. */
import type { HistoryBackend, HistoryQuery, SeriesQuery } from "../../../backend/history.ts";
import type { Clock } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import type { Steps } from "../../../lib/steps.ts";
import { runInSlices } from "../../../lib/time-slices.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import type { View } from "../../../store/types.ts";
import { restrictView } from "../../access/control/visibility.ts";
import { deny, type UserSpec } from "../../access/model/user.ts";
import { listServiceRevisions } from "../../stacks/control/service-revisions.ts";
import { findOutcome } from "../control/events.ts";
import { select } from "../control/selection.ts";
import { limitEvents } from "../model/batch.ts";
import type { EventJson, RangeJson } from "../model/json.ts";
import { daySeconds, listedEventsMax, retentionSeconds, sampleSeconds } from "../model/limits.ts";
import { adviseOnSize } from "../model/sizing.ts";
import { listBlockNames, planRange, type Range } from "../model/tiers.ts";
import { type Block, emptyBlock } from "../store/block.ts";
import { PathSums } from "./path-query.ts";
import { SeriesSums } from "./series-query.ts";

export interface HistorySource {
  read(name: string): Promise<Block>;
  /** Fetches the current minute from the nodes. */
  refresh(): Promise<void>;
  listWarnings(until: number, isAdmin: boolean): readonly string[];
}

/** The source of a manager that has no disk, as in the simulator. */
export const noHistory: HistorySource = {
  read: async () => emptyBlock,
  refresh: async () => {},
  listWarnings: () => [],
};

export interface HistoryBackendOptions {
  readonly source: HistorySource;
  /** Returns all rows. It throws on a node that is no manager. */
  readonly view: () => View;
  /** Null for an admin. */
  readonly user: UserSpec | null;
  readonly clock: Clock;
}

const listedWarningsMax = 5;
const blocksPerRead = 4;
/** It bounds the memory of all queries together. */
const scans = new Semaphore(3);

export function createHistoryBackend({
  source,
  view,
  user,
  clock,
}: HistoryBackendOptions): HistoryBackend {
  const now = () => clock.now() / 1000;

  async function scan(range: Range, visit: (block: Block) => Steps, signal?: AbortSignal) {
    await scans.run(async () => {
      for (const names = [...listBlockNames(range)]; names.length > 0;) {
        signal?.throwIfAborted();
        const blocks = await Promise.all(
          names.splice(0, blocksPerRead).map((name) => source.read(name)),
        );
        for (const block of blocks) await runInSlices(visit(block), signal);
      }
    });
  }

  /** In a range of many days, the current minute is not worth a request to each node. */
  async function refresh({ from, to }: Range) {
    if (to > now() - 2 * sampleSeconds && to - from < 2 * daySeconds) await source.refresh();
  }

  function describe(query: HistoryQuery, range: Range, own: readonly string[] = []): RangeJson {
    const isTooOld = (query.since ?? range.from) < now() - retentionSeconds - daySeconds;
    const all = [
      ...(isTooOld ? ["The history covers only the last 30 days."] : []),
      ...source.listWarnings(range.to, user === null),
      ...own,
    ];
    const rest = all.length > listedWarningsMax ? [`There are ${all.length} such warnings.`] : [];
    return {
      Since: range.from,
      Until: range.to,
      Warnings: [...all.slice(0, listedWarningsMax), ...rest],
    };
  }

  async function sumSeries(query: SeriesQuery, isCurrent: boolean, signal?: AbortSignal) {
    const range = planRange("series", query, query.points, now());
    const sums = new SeriesSums(query, range, select(view, user, query));
    if (isCurrent) await refresh(range);
    await scan(range, (block) => sums.add(block), signal);
    return { range, sums, list: await runInSlices(sums.list(), signal) };
  }

  return {
    async series(query, signal) {
      if (query.by === "node" && user !== null)
        throw deny(user, "role admin", "read the metrics of nodes: this requires the role admin");
      const unused =
        query.by === "node" && query.stack !== null
          ? "stack"
          : ["node", "volume"].includes(query.by) && query.service !== null && "service";
      if (unused)
        throw failure(
          "invalid",
          `reading the metrics history: a ${query.by} belongs to no ${unused}; omit the ${unused}`,
        );
      const { range, sums, list } = await sumSeries(query, true, signal);
      return { ...describe(query, range, sums.listWarnings()), Step: range.step, Series: list };
    },
    async paths(query, signal) {
      const range = planRange("paths", query, 0, now());
      const sums = new PathSums(range, select(view, user, query));
      await refresh(range);
      await scan(range, (block) => sums.add(block), signal);
      return { ...describe(query, range), ...(await runInSlices(sums.list(), signal)) };
    },
    async events(query, signal) {
      const range = planRange("events", query, 0, now());
      const selection = select(view, user, query);
      let [events, count]: [EventJson[], number] = [[], 0];
      function* visit(block: Block): Steps {
        for (const event of block.events) {
          yield;
          if (event.Time < range.from || event.Time >= range.to || !selection.hasEvent(event))
            continue;
          const { key: _key, serviceId, ...json } = event;
          events.push({
            ...json,
            ...findOutcome(view(), event),
            ...(view().table("services").get(serviceId) && { ServiceID: serviceId }),
          });
          count++;
        }
        events = limitEvents(events, listedEventsMax);
      }
      await refresh(range);
      await scan(range, visit, signal);
      const omitted =
        count > events.length
          ? [`Only ${events.length} of ${count} events are listed. Select a shorter range.`]
          : [];
      return { ...describe(query, range, omitted), Events: events };
    },
    async sizing(reference, signal) {
      const { id, spec } = lookUp(
        user === null ? view() : restrictView(view(), user),
        "services",
        reference,
      );
      const { reservations, limits } = spec.task;
      if (![reservations, limits].some((one) => one?.nanoCpus || one?.memoryBytes)) return [];
      const sum = (since: number) =>
        sumSeries(
          { by: "service", service: id, stack: null, name: null, since, until: null, points: 0 },
          false,
          signal,
        );
      const week = await sum(now() - 7 * daySeconds);
      // The throttling under an earlier limit says nothing about this one.
      const revisions = listServiceRevisions(view(), id);
      const lastOther = revisions.findLastIndex(
        (one) => one.spec.task.limits?.nanoCpus !== limits?.nanoCpus,
      );
      const changedAt =
        (revisions[lastOther + 1]?.meta.createdAt ??
          view().table("services").get(id)?.meta.updatedAt ??
          0) / 1000;
      const since = Math.max(now() - daySeconds, changedAt + 2 * sampleSeconds);
      const recent = limits?.nanoCpus && since < now() - sampleSeconds ? await sum(since) : null;
      return adviseOnSize(reservations ?? {}, limits ?? {}, {
        total: week.list[0]?.Total ?? {},
        seconds: week.sums.measureRunningTime(),
        throttled: recent?.list[0]?.Total.Throttled ?? 0,
      });
    },
  };
}
