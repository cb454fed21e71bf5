/** The times of alerts, which two labels of the swarm can change. */
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import type { View } from "../../../store/types.ts";
import { calmMs } from "../model/limits.ts";

export interface Timing {
  /** No rule waits for longer, and no message for more alerts. */
  readonly delayMsMax: number;
  readonly calmMs: number;
}

export function readTiming(view: View): Timing {
  const [cluster] = view.table("clusters").all();
  const labels = cluster?.spec.labels ?? {};
  return {
    delayMsMax: readLabel(shoalLabels.alertDelay, labels) ?? Number.POSITIVE_INFINITY,
    calmMs: readLabel(shoalLabels.alertCalm, labels) ?? calmMs,
  };
}
