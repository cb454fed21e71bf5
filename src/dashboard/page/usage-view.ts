/** Charts of the CPU and memory usage of a service's tasks. */
import { type ComponentChild, h } from "preact";
import type { UsageSample } from "../../model/task-usage.ts";
import { describeMissingNodes, type UsageResponse } from "./activity.ts";
import { jsonRequest } from "./engine.ts";
import { formatBytes, plural } from "./format.ts";
import { loader } from "./loader.ts";
import { warningList } from "./plan-view.ts";
import type { ServicePageProps } from "./service-page.ts";

const refreshIntervalMs = 5_000;
const minuteMs = 60_000;
/** The charts show the shortest of these periods that contains all samples. */
const periodsMinutes = [5, 15, 60];
/** The line is interrupted where two samples are further apart than this. */
const gapMs = minuteMs;
const chartSize = { width: 600, height: 100 };

interface Metric {
  readonly label: string;
  /** The smallest value at the top of a chart, so that an idle task's noise stays flat. */
  readonly scaleMin: number;
  read(sample: UsageSample): number;
  format(value: number): string;
}
const cpu: Metric = {
  label: "CPU",
  scaleMin: 0.05,
  read: ([, cpus]) => cpus,
  format: (cpus) => `${(cpus * 100).toFixed(1)}%`,
};
const memory: Metric = {
  label: "Memory",
  scaleMin: 1024 ** 2,
  read: ([, , bytes]) => bytes,
  format: formatBytes,
};

export function usageSection({ service }: ServicePageProps): ComponentChild {
  return loader("usage", {
    load: () => jsonRequest<UsageResponse>("GET", `/usage?service=${service.id}`),
    intervalMs: refreshIntervalMs,
    render: renderUsage,
  });
}

function renderUsage({ now, tasks, omittedTasks, missingNodes }: UsageResponse): ComponentChild {
  const allSamples = tasks.flatMap(({ Samples }) => Samples);
  const oldest = Math.min(now, ...allSamples.map(([time]) => time));
  const minutes = periodsMinutes.find((period) => now - oldest <= period * minuteMs) ?? 60;
  const createChart = (metric: Metric) => {
    // All tasks share one scale, so that their charts can be compared.
    const top = 1.1 * Math.max(metric.scaleMin, ...allSamples.map(metric.read));
    return (samples: readonly UsageSample[], note = "") =>
      chart(metric, samples, note, { now, minutes, top });
  };
  const [cpuChart, memoryChart] = [createChart(cpu), createChart(memory)];
  return [
    warningList(describeMissingNodes(missingNodes)),
    tasks.length === 0 &&
      h(
        "p",
        { class: "empty" },
        "There are no samples yet. Running tasks are measured every 15 seconds.",
      ),
    tasks.map(({ TaskID, Samples, name, node, state, memoryLimitBytes }) =>
      h("section", { class: "usage", key: TaskID }, [
        h("h3", null, [name, h("span", { class: "why" }, ` ${state} on ${node}`)]),
        cpuChart(Samples),
        memoryChart(
          Samples,
          memoryLimitBytes > 0 ? `, limit ${formatBytes(memoryLimitBytes)}` : "",
        ),
      ]),
    ),
    omittedTasks > 0 && h("p", { class: "why" }, `Not shown: ${plural(omittedTasks, "task")}.`),
    tasks.length > 0 &&
      h("p", { class: "why" }, "100% is one CPU. Memory excludes the inactive file cache."),
  ];
}

function chart(
  { label, read, format }: Metric,
  samples: readonly UsageSample[],
  note: string,
  { now, minutes, top }: { readonly now: number; readonly minutes: number; readonly top: number },
): ComponentChild {
  const { width, height } = chartSize;
  const segments = samples.map((sample, index) => {
    const x = Math.min(width, width * (1 - (now - sample[0]) / (minutes * minuteMs)));
    const point = `${x.toFixed(1)} ${(height * (1 - read(sample) / top)).toFixed(1)}`;
    return sample[0] - (samples[index - 1]?.[0] ?? 0) > gapMs ? `M${point}h0` : `L${point}`;
  });
  const values = samples.map(read);
  const summary = `${format(values.at(-1) ?? 0)}, peak ${format(Math.max(...values))}${note}`;
  return h("figure", null, [
    h("figcaption", null, [h("b", null, label), ` ${summary}`]),
    h(
      "svg",
      { viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: "none", "aria-hidden": "true" },
      h("path", { d: segments.join("") }),
    ),
    h("p", { class: "axis" }, [
      h("span", null, `${minutes} min ago`),
      h("span", null, `scale 0 to ${format(top)}`),
      h("span", null, "now"),
    ]),
  ]);
}
