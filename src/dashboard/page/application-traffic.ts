/** The requests of all stacks in the last 24 hours, which the first page reads in one request. */
import { type ComponentChild, h } from "preact";
import {
  type SeriesJson,
  type SeriesListJson,
  seriesApiPath,
} from "../../features/history/model/json.ts";
import { ApiError, apiRequest } from "./engine.ts";
import { errorText } from "./format.ts";
import { sparkline } from "./sparkline.ts";

const rangeSeconds = 86_400;
const points = 96;

export interface Traffic {
  /** Null until the history has been read, and if it cannot be read. */
  readonly byStack: ReadonlyMap<string, SeriesJson> | null;
  readonly warnings: readonly string[];
}
export const unknownTraffic: Traffic = { byStack: null, warnings: [] };

/** A failure becomes a warning, because the rest of the page does not depend on the history. */
export async function loadTraffic(): Promise<Traffic> {
  const since = Math.floor(Date.now() / 1000) - rangeSeconds;
  const path = `${seriesApiPath}?by=stack&since=${since}&points=${points}`;
  try {
    const { Series, Warnings } = await apiRequest<SeriesListJson>("GET", path);
    return { byStack: new Map(Series.map((series) => [series.Name, series])), warnings: Warnings };
  } catch (error) {
    const isMissing = error instanceof ApiError && error.status === 404;
    const reason = isMissing
      ? "this manager's release keeps no metrics history."
      : errorText(error);
    return { byStack: null, warnings: [`The traffic cannot be read: ${reason}`] };
  }
}

export function formatCount(count: number): string {
  const rounded = Number(Math.round(count).toPrecision(3));
  if (rounded < 1e3) return String(rounded);
  return rounded < 1e6 ? `${rounded / 1e3}K` : `${rounded / 1e6}M`;
}

/** The share of errors from which they are highlighted. */
const errorShareNotable = 0.01;

export function trafficSummary(
  { byStack }: Traffic,
  stack: string,
  hasRoutes: boolean,
): ComponentChild {
  const series = byStack?.get(stack);
  const requests = series?.Total.Requests;
  if (series === undefined || !requests) {
    const text = byStack === null ? "Traffic unknown" : "No requests recorded in the last 24 hours";
    return h("p", { class: "traffic idle why" }, hasRoutes ? text : "No HTTP traffic to measure");
  }
  const { Errors, P95 } = series.Total;
  const share = (Errors ?? 0) / requests;
  const percentage = share > 0 && share < 0.001 ? "<0.1" : Number((share * 100).toFixed(1));
  const figure = (value: string, label: string, isBad = false) =>
    h("span", null, [h("b", { class: isBad ? "short" : "" }, value), ` ${label}`]);
  return h("div", { class: "traffic" }, [
    h("p", { class: "why" }, [
      figure(formatCount(requests), "requests in 24 h"),
      figure(`${percentage}%`, "errors", share >= errorShareNotable),
      P95 != null && figure(`${Math.ceil(P95)} ms`, "p95 latency"),
    ]),
    sparkline(series.Values.Requests ?? [], series.Values.Errors ?? []),
  ]);
}
