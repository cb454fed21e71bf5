/** Formats the calculation of a service's count for `shoal service explain`. */

import { escapeLine } from "../../../cli/output/escape.ts";
import { timeAgo } from "../../../cli/output/units.ts";
import { formatSleep } from "../../sleep/model/status.ts";
import { formatLoad, type MetricJson, type ScalingJson } from "../model/status.ts";

export function scalingText(scaling: ScalingJson, nowMs: number): string {
  const { Min, Max, Replicas, Metrics, Decision, LastChange: change } = scaling;
  const lines = [
    `Scaling: ${Replicas} in the range ${Min}-${Max}: ${Decision}`,
    ...Metrics.map((metric) => `  ${metric.Metric}: ${describeMetric(metric)}`),
  ];
  if (change !== null) {
    const when = timeAgo(change.Time, nowMs).toLowerCase();
    lines.push(`  Last change: from ${change.From} to ${change.To}, ${when}: ${change.Reason}`);
  }
  if (scaling.Sleep !== undefined) lines.push(`  Sleep: ${formatSleep(scaling.Sleep)}`);
  const wake = scaling.Sleep?.LastWake;
  if (wake) lines.push(`  Last woken ${timeAgo(wake.Time, nowMs).toLowerCase()} by ${wake.Cause}`);
  return lines.map((line) => `${escapeLine(line)}\n`).join("");
}

function describeMetric({ Metric, Target, Value, Wanted, Problem }: MetricJson): string {
  if (Value === null) return Problem ?? "unknown";
  const [value, target] = [formatLoad(Metric, Value), formatLoad(Metric, Target)];
  return `${value} per task, with a target of ${target}, asks for ${Wanted}`;
}
