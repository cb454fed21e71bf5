/** The calculation of a service's replica count, as the API and `shoal service explain` show it. */

import type { ScaleMetric } from "../../../model/scale-policy.ts";
import type { SleepJson } from "../../sleep/model/status.ts";

export interface MetricJson {
  readonly Metric: ScaleMetric;
  /** The load that one task should carry. The unit of `cpu` is cores. */
  readonly Target: number;
  /** The load per task, or null if it is unknown. */
  readonly Value: number | null;
  /** The count that this metric asks for, or null if `Problem` keeps it from asking. */
  readonly Wanted: number | null;
  readonly Problem: string | null;
}

export interface ScalingJson {
  readonly Min: number;
  readonly Max: number;
  readonly Replicas: number;
  readonly Metrics: readonly MetricJson[];
  /** Why the count is what it is, as one phrase. It contains no text from a node. */
  readonly Decision: string;
  readonly LastChange: {
    readonly Time: string;
    readonly From: number;
    readonly To: number;
    readonly Reason: string;
  } | null;
  /** Absent unless the range begins with 0. */
  readonly Sleep?: SleepJson;
}

export type Calculation = Pick<ScalingJson, "Metrics" | "Decision">;

export function formatLoad(metric: ScaleMetric, load: number): string {
  const number = Number(load.toFixed(metric === "cpu" ? 3 : 2));
  return metric === "cpu" ? `${number} ${number === 1 ? "core" : "cores"}` : String(number);
}
