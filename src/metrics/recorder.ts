/**
 * Records requests and container operations as they happen. All other metrics are collected at
 * scrape time.
 */
import { Histogram } from "../lib/histogram.ts";
import { writeLabels } from "./text.ts";

/** The histogram buckets for builds and pulls, which take seconds to minutes. */
const longOperationBuckets = [0.1, 0.5, 1, 2.5, 5, 10, 30, 60, 120, 300, 600, 1800];

export interface CompletedRequest {
  readonly method: string;
  /**
   * The path pattern, or empty if no route matched. Using the pattern keeps IDs from creating
   * separate series.
   */
  readonly route: string;
  readonly status: number;
  readonly seconds: number;
}
/** The counters for a kind of long-running operation, including the number in progress. */
export interface OperationStats {
  running: number;
  started: number;
  failed: number;
  /** The durations of finished operations, both successful and failed. */
  readonly seconds: Histogram;
}
export type StepResult = "cached" | "done" | "failed";
export type ContainerAction = "changes" | "commit" | "create" | "delete" | "start";

export class Recorder {
  /** This map and the following ones are keyed by serialized labels. */
  readonly actions: Map<string, Histogram> = new Map();
  readonly requests: Map<string, Histogram> = new Map();
  readonly statuses: Map<string, number> = new Map();
  readonly builds: OperationStats = createOperationStats();
  readonly steps: Map<string, number> = new Map();
  readonly pulls: OperationStats = createOperationStats();

  recordRequest({ method, route, status, seconds }: CompletedRequest): void {
    observe(this.requests, writeLabels({ method, route }), seconds);
    incrementCounter(this.statuses, writeLabels({ method, route, code: String(status) }));
  }

  /** Counts a build step. */
  recordBuildStep(result: StepResult): void {
    incrementCounter(this.steps, writeLabels({ result }));
  }

  recordAction(action: ContainerAction, seconds: number): void {
    observe(this.actions, writeLabels({ action }), seconds);
  }
}

/** Records the start of an operation, and returns a function that records its end. */
export function beginOperation(
  stats: OperationStats,
): (succeeded: boolean, seconds: number) => void {
  stats.started += 1;
  stats.running += 1;
  return (succeeded, seconds) => {
    stats.running -= 1;
    if (!succeeded) stats.failed += 1;
    stats.seconds.observe(seconds);
  };
}

function createOperationStats(): OperationStats {
  return { running: 0, started: 0, failed: 0, seconds: new Histogram(longOperationBuckets) };
}

function incrementCounter(byLabels: Map<string, number>, labels: string): void {
  byLabels.set(labels, (byLabels.get(labels) ?? 0) + 1);
}

function observe(byLabels: Map<string, Histogram>, labels: string, seconds: number): void {
  let histogram = byLabels.get(labels);
  if (histogram === undefined) {
    histogram = new Histogram();
    byLabels.set(labels, histogram);
  }
  histogram.observe(seconds);
}
