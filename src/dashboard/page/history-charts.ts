/** The charts of a stack, a service, a route, a volume or a node, on one time axis. */
import { type ComponentChild, h } from "preact";
import {
  type EventListJson,
  eventsApiPath,
  type Grouping,
  type SeriesListJson,
  seriesApiPath,
} from "../../features/history/model/json.ts";
import { listCharts } from "./chart-data.ts";
import { eventList, eventMarks, groupEvents } from "./chart-events.ts";
import { rangeControls, rangeLink } from "./chart-range.ts";
import { ApiError, apiRequest } from "./engine.ts";
import { errorText } from "./format.ts";
import { linkWithQuery } from "./forms.ts";
import { loader } from "./loader.ts";
import { warningList } from "./plan-view.ts";
import { formatMinute, readRange, type TimeRange, toApiRange, toUrlRange } from "./time-range.ts";

const refreshIntervalMs = 30_000;
const pointWidthPx = 2;
const markWidthPx = 26;

interface Props {
  readonly by: Grouping;
  readonly name: string;
  /** The parameters `since` and `until` select the range. */
  readonly query: URLSearchParams;
  /** Shown above the charts. */
  readonly hint?: ComponentChild;
}

export function HistoryCharts(props: Props): ComponentChild {
  const { by, name, query } = props;
  const until = query.get("until");
  const endsNow = !until || Date.parse(until) > Date.now();
  return h("section", { class: "history", "aria-label": "Metrics" }, [
    rangeControls(query),
    props.hint,
    loader([by, name, query.get("since"), until].join("/"), {
      load: () => load(props),
      ...(endsNow && { intervalMs: refreshIntervalMs }),
      render,
    }),
  ]);
}

/** Reads a route of the metrics history. Returns null if the manager is too old to have it. */
export function readHistory<T>(path: string, query: Record<string, string>): Promise<T | null> {
  return apiRequest<T>("GET", linkWithQuery(path, query)).catch((error: unknown) => {
    if (error instanceof ApiError && error.status === 404) return null;
    throw error;
  });
}

async function load({ by, name, query }: Props) {
  const times = toApiRange(readRange(query, Date.now()));
  // The margins of the page and the labels of the axis take the rest.
  const widthPx = Math.max(
    200,
    Math.min(1500, document.querySelector("main")?.clientWidth ?? 0) - 130,
  );
  const points = String(Math.floor(widthPx / pointWidthPx));
  const [{ Plot }, list, eventsJson] = await Promise.all([
    import("./chart-plot.ts"),
    readHistory<SeriesListJson>(seriesApiPath, { ...times, by, name, points }),
    by === "stack" || by === "service" ? readEvents({ ...times, [by]: name }) : null,
  ]);
  if (list === null) return null;
  const series = list.Series.find(({ Name }) => Name === name);
  const events = eventsJson?.Events ?? [];
  const options = { showsTasks: by === "service", now: Date.now() / 1000 };
  return {
    Plot,
    events,
    range: { since: list.Since, until: list.Until },
    charts: series === undefined ? [] : listCharts(list, series, options),
    marks: groupEvents(events, ((list.Until - list.Since) * markWidthPx) / widthPx),
    warnings: [...new Set([...list.Warnings, ...(eventsJson?.Warnings ?? [])])],
  };
}

function readEvents(query: Record<string, string>) {
  return readHistory<EventListJson>(eventsApiPath, query).catch((error: unknown) => ({
    Events: [],
    Warnings: [`Reading the events failed: ${errorText(error)}`],
  }));
}

function select(range: TimeRange): void {
  location.hash = rangeLink(toUrlRange(range));
}

function render(history: Awaited<ReturnType<typeof load>>): ComponentChild {
  if (history === null) {
    const text = "This manager runs an earlier release, which keeps no history of metrics.";
    return h("p", { class: "empty" }, text);
  }
  const { Plot, charts, range, events, marks, warnings } = history;
  const period = `from ${formatMinute(range.since)} to ${formatMinute(range.until)}`;
  const plots = charts.map((chart) =>
    h(Plot, { key: `${chart.title}/${chart.lines.length}`, chart, range, events, select }),
  );
  return [
    warningList(warnings),
    plots.length === 0
      ? h(
          "p",
          { class: "empty" },
          `There is no data ${period}. Metrics are recorded every minute and kept for 30 days.`,
        )
      : h("div", { class: "charts" }, [eventMarks(marks, range), plots]),
    eventList(events),
  ];
}
