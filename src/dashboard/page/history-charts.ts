/** The charts of a stack, a service, a route, a volume or a node, on one time axis. */
import { type ComponentChild, h } from "preact";
import {
  type EventListJson,
  eventsApiPath,
  type Grouping,
  type SeriesListJson,
  seriesApiPath,
} from "../../features/history/model/json.ts";
import { findDataRange, listCharts } from "./chart-data.ts";
import { eventList, eventMarks, groupEvents } from "./chart-events.ts";
import { rangeControls, rangeLink } from "./chart-range.ts";
import { ApiError, apiRequest } from "./engine.ts";
import { errorText } from "./format.ts";
import { linkWithQuery } from "./forms.ts";
import { loader } from "./loader.ts";
import { warningList } from "./plan-view.ts";
import {
  choosePreset,
  defaultSince,
  formatMinute,
  readRange,
  type TimeRange,
  toApiRange,
  toUrlRange,
} from "./time-range.ts";

const refreshIntervalMs = 30_000;
const pointWidthPx = 2;
const markWidthPx = 26;
const probedPoints = 360;
/** On a wide screen, the events are beside the charts. charts.css has the same values. */
const [wideScreenPx, eventsWidthPx] = [1200, 356];

interface Props {
  readonly by: Grouping;
  readonly name: string;
  /** The parameters `since` and `until` select the range. */
  readonly query: URLSearchParams;
  readonly title?: string;
  /** Shown below the charts. It gets the range that they show. */
  readonly hint?: (query: URLSearchParams) => ComponentChild;
  /** The data is loaded again whenever one of these values changes. */
  readonly dependencies?: readonly unknown[];
}

export function HistoryCharts(props: Props): ComponentChild {
  const { by, name, query } = props;
  if (query.get("since") || query.get("until")) return renderSection(props);
  return loader(`range/${by}/${name}`, {
    // The charts report the error if the history cannot be read.
    load: () => chooseSince(props).catch(() => defaultSince),
    render: (since) => renderSection({ ...props, query: new URLSearchParams({ since }) }),
  });
}

async function chooseSince({ by, name }: Props): Promise<string> {
  const now = Date.now();
  const findData = async (since: string) => {
    const times = toApiRange(readRange(new URLSearchParams({ since }), now));
    const query = { ...times, by, name, points: String(probedPoints) };
    const list = await readHistory<SeriesListJson>(seriesApiPath, query);
    return list && findDataRange(list, name);
  };
  return await choosePreset(findData, now);
}

function renderSection(props: Props): ComponentChild {
  const { by, name, query, title, hint, dependencies = [] } = props;
  const until = query.get("until");
  const endsNow = !until || Date.parse(until) > Date.now();
  return h("section", { class: "history", "aria-label": "Metrics" }, [
    h("div", { class: "history-title" }, [title && h("h2", null, title), rangeControls(query)]),
    loader([by, name, query.get("since"), until].join("/"), {
      load: () => load(props),
      dependencies,
      ...(endsNow && { intervalMs: refreshIntervalMs }),
      render,
    }),
    hint?.(query),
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
  const hasEvents = by === "stack" || by === "service";
  const sideWidthPx = hasEvents && innerWidth >= wideScreenPx ? eventsWidthPx : 0;
  // The margins of the page and the labels of the axis take the rest.
  const widthPx = Math.max(
    200,
    Math.min(1500, document.querySelector("main")?.clientWidth ?? 0) - 130 - sideWidthPx,
  );
  const points = String(Math.floor(widthPx / pointWidthPx));
  const [{ Plot }, list, eventsJson] = await Promise.all([
    import("./chart-plot.ts"),
    readHistory<SeriesListJson>(seriesApiPath, { ...times, by, name, points }),
    hasEvents ? readEvents({ ...times, [by]: name }) : null,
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
  const plots = charts.map((chart, index) => {
    const showsTimes = index === charts.length - 1;
    const key = `${chart.title}/${chart.lines.length}/${showsTimes}`;
    return h(Plot, { key, chart, range, marks, showsTimes, select });
  });
  return [
    warningList(warnings),
    h("div", { class: "history-body" }, [
      plots.length === 0
        ? h(
            "p",
            { class: "empty placeholder" },
            `There is no data ${period}. Metrics are recorded every minute and kept for 30 days.`,
          )
        : h("div", { class: "charts" }, [eventMarks(marks, range), plots]),
      eventList(events),
    ]),
  ];
}
