/** The backend interface for the metrics history. */
import type {
  EventListJson,
  Grouping,
  PathListJson,
  SeriesListJson,
  SizingJson,
} from "../features/history/model/json.ts";
import type { RangeQuery } from "../features/history/model/tiers.ts";

/** A null field selects everything that the caller may see. */
export interface HistoryScope {
  readonly stack: string | null;
  /** The name or the ID of a service, which may have been removed. */
  readonly service: string | null;
}

export interface HistoryQuery extends HistoryScope, RangeQuery {}

export interface SeriesQuery extends HistoryQuery {
  readonly by: Grouping;
  readonly name: string | null;
  /** The largest number of steps. With 0, the series have only their totals. */
  readonly points: number;
}

export interface HistoryBackend {
  series(query: SeriesQuery, signal?: AbortSignal): Promise<SeriesListJson>;
  paths(query: HistoryQuery, signal?: AbortSignal): Promise<PathListJson>;
  events(query: HistoryQuery, signal?: AbortSignal): Promise<EventListJson>;
  sizing(service: string, signal?: AbortSignal): Promise<readonly SizingJson[]>;
}
