/** Counts requests and work on containers while they happen. Everything else is looked up when somebody asks. */
import { Histogram } from "../lib/histogram.ts";
import { writeLabels } from "./text.ts";

/** Builds and pulls take seconds to minutes. */
const longBounds = [0.1, 0.5, 1, 2.5, 5, 10, 30, 60, 120, 300, 600, 1800];

export interface AnsweredRequest {
  readonly method: string;
  /** The pattern of its path, so that ids make no series of their own; empty where there is none. */
  readonly route: string;
  readonly status: number;
  readonly seconds: number;
}
/** Work that takes long enough to be looked at while it runs. */
export interface LongWork {
  running: number;
  begun: number;
  failed: number;
  /** Of what has ended, well or not. */
  readonly seconds: Histogram;
}
export type StepResult = "cached" | "done" | "failed";
export type ContainerAction = "changes" | "commit" | "create" | "delete" | "start";

export class Recorder {
  /** By written labels, as all here. */
  readonly actions: Map<string, Histogram> = new Map();
  readonly requests: Map<string, Histogram> = new Map();
  readonly statuses: Map<string, number> = new Map();
  readonly builds: LongWork = longWork();
  readonly steps: Map<string, number> = new Map();
  readonly pulls: LongWork = longWork();

  answered({ method, route, status, seconds }: AnsweredRequest): void {
    observe(this.requests, writeLabels({ method, route }), seconds);
    count(this.statuses, writeLabels({ method, route, code: String(status) }));
  }

  /** Counts a step of a build. */
  stepped(result: StepResult): void {
    count(this.steps, writeLabels({ result }));
  }

  acted(action: ContainerAction, seconds: number): void {
    observe(this.actions, writeLabels({ action }), seconds);
  }
}

/** Counts the beginning of `work`; what it returns counts its end. */
export function begin(work: LongWork): (isWell: boolean, seconds: number) => void {
  work.begun += 1;
  work.running += 1;
  return (isWell, seconds) => {
    work.running -= 1;
    if (!isWell) work.failed += 1;
    work.seconds.observe(seconds);
  };
}

function longWork(): LongWork {
  return { running: 0, begun: 0, failed: 0, seconds: new Histogram(longBounds) };
}

function count(all: Map<string, number>, labels: string): void {
  all.set(labels, (all.get(labels) ?? 0) + 1);
}

function observe(all: Map<string, Histogram>, labels: string, seconds: number): void {
  let histogram = all.get(labels);
  if (histogram === undefined) {
    histogram = new Histogram();
    all.set(labels, histogram);
  }
  histogram.observe(seconds);
}
