/** Decides which charts a series of the metrics history has, with their lines and summaries. */
import type { Metrics, SeriesJson, SeriesListJson } from "../../features/history/model/json.ts";
import { formatBytes, formatSize } from "./format.ts";
import { formatMinute, type TimeRange } from "./time-range.ts";

type Metric = keyof Metrics<unknown>;
/** The name of a color variable of the style sheet. */
export type Color = "main" | "bad" | "warn" | "good" | "soft";
type Format = (value: number) => string;

export interface ChartData {
  readonly title: string;
  readonly summary: string;
  /** The middle of each step, in Unix seconds. */
  readonly times: readonly number[];
  readonly lines: readonly {
    readonly label: string;
    readonly color: Color;
    readonly values: readonly (number | null)[];
  }[];
  readonly format: Format;
  /** The smallest value at the top of the chart, so that the noise of an idle service stays flat. */
  readonly scaleMin: number;
}

interface Definition extends Pick<ChartData, "title" | "format" | "scaleMin"> {
  /** The summary describes the first line, without which there is no chart. */
  readonly lines: readonly [Line, ...Line[]];
  /** Set for a count that is drawn per minute, so that its height does not depend on the step. */
  readonly isRate?: true;
  readonly isHiddenAtZero?: true;
  readonly describeTotal?: Format;
}
type Line = readonly [metric: Metric, label: string, color: Color];

const formatNumber: Format = (value) =>
  value >= 10_000 ? `${Math.round(value / 1000)}k` : String(Number(value.toPrecision(3)));
const formatRate: Format = (value) => `${formatNumber(value)}/min`;
const formatPercent: Format = (share) => `${Number((share * 100).toFixed(1))}%`;
const describeCount: Format = (count) => `${Math.round(count)} in total`;

export function formatLatency(ms: number): string {
  return ms >= 1000 ? `${formatNumber(ms / 1000)} s` : `${formatNumber(ms)} ms`;
}

const rate = {
  format: formatRate,
  scaleMin: 2,
  isRate: true,
  describeTotal: describeCount,
} as const;
const definitions: readonly Definition[] = [
  { ...rate, title: "Requests", lines: [["Requests", "all", "main"]] },
  { ...rate, title: "Errors", lines: [["Errors", "5xx", "bad"]] },
  {
    title: "Latency",
    lines: [
      ["P95", "p95", "main"],
      ["P50", "p50", "good"],
      ["P99", "p99", "warn"],
    ],
    format: formatLatency,
    scaleMin: 10,
    describeTotal: (ms) => `p95 ${formatLatency(ms)}`,
  },
  {
    title: "CPU",
    lines: [
      ["CPU", "used", "main"],
      ["CPUTotal", "capacity", "soft"],
    ],
    format: formatPercent,
    scaleMin: 0.05,
    describeTotal: (cpus) => `average ${formatPercent(cpus)} of one CPU`,
  },
  {
    title: "CPU throttling",
    lines: [["Throttled", "throttled periods", "warn"]],
    format: formatPercent,
    scaleMin: 0.1,
    isHiddenAtZero: true,
  },
  {
    title: "Memory",
    lines: [
      ["Memory", "used", "main"],
      ["MemoryTotal", "capacity", "soft"],
    ],
    format: formatBytes,
    scaleMin: 1024 ** 2,
  },
  {
    title: "Disk",
    lines: [
      ["Disk", "used", "main"],
      ["DiskTotal", "capacity", "soft"],
    ],
    format: formatSize,
    scaleMin: 1e6,
    describeTotal: () => "",
  },
];
const taskDefinitions: readonly Definition[] = [
  {
    title: "Replicas",
    lines: [["Replicas", "running", "main"]],
    format: formatNumber,
    scaleMin: 2,
  },
  {
    title: "Restarts",
    lines: [["Restarts", "failed tasks", "bad"]],
    format: formatNumber,
    scaleMin: 2,
    describeTotal: describeCount,
  },
];

/** `now` is in Unix seconds. */
export function listCharts(
  { Since, Step }: Pick<SeriesListJson, "Since" | "Step">,
  { Values, Total }: Pick<SeriesJson, "Values" | "Total">,
  { showsTasks, now }: { readonly showsTasks: boolean; readonly now: number },
): readonly ChartData[] {
  // The last step is still in progress, and would otherwise look like a drop in traffic.
  const toRate = (count: number | null, index: number, counts: readonly (number | null)[]) => {
    const minutes = Math.min(Step, now - Since - index * Step) / 60;
    if (minutes >= 1) return count && count / minutes;
    return index === counts.length - 1 && count !== null && count < (counts[index - 1] ?? 0)
      ? null
      : count;
  };
  return [...definitions, ...(showsTasks ? taskDefinitions : [])].flatMap((definition) => {
    const { title, format, scaleMin, isRate, isHiddenAtZero } = definition;
    const read = (metric: Metric) => (isRate ? Values[metric]?.map(toRate) : Values[metric]) ?? [];
    const [[metric]] = definition.lines;
    const values = read(metric);
    const peak = Math.max(...values.map((value) => value ?? -1));
    if (peak < 0 || (peak === 0 && isHiddenAtZero)) return [];
    const { describeTotal = (value) => `average ${format(value)}` } = definition;
    const total = Total[metric];
    const parts = [
      total != null && describeTotal(total),
      peak > 0 && `peak ${format(peak)} at ${formatMinute(Since + values.indexOf(peak) * Step)}`,
    ];
    return {
      title,
      format,
      scaleMin,
      summary: parts.filter(Boolean).join(", "),
      times: values.map((_, index) => Since + (index + 0.5) * Step),
      lines: definition.lines
        .map(([metric, label, color]) => ({ label, color, values: read(metric) }))
        .filter((line) => line.values.length > 0),
    };
  });
}

/** Returns the indexes of the values between two gaps, which a line alone would not show. */
export function findLonePoints(values: readonly (number | null)[]): number[] {
  return values.flatMap((value, index) =>
    value !== null && values[index - 1] == null && values[index + 1] == null ? index : [],
  );
}

/** Returns the beginnings of the first and the last step that have a value, or null if none has. */
export function findDataRange(list: SeriesListJson, name: string): TimeRange | null {
  const lines: (readonly (number | null)[])[] = Object.values(
    list.Series.find(({ Name }) => Name === name)?.Values ?? {},
  );
  const times = lines.flatMap((values) =>
    values.flatMap((value, index) => (value === null ? [] : list.Since + index * list.Step)),
  );
  return times.length === 0 ? null : { since: Math.min(...times), until: Math.max(...times) };
}
