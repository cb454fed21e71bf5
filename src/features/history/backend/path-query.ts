/** Sums the stored paths of a range, and picks the slowest and the most failing ones. */
import { mapInSteps, type Steps, sortInSteps } from "../../../lib/steps.ts";
import type { Selection } from "../control/selection.ts";
import type { Subject } from "../model/batch.ts";
import type { PathJson, PathListJson } from "../model/json.ts";
import { listedPathsMax } from "../model/limits.ts";
import {
  addPoint,
  countRequests,
  findPercentileMs,
  type Period,
  type Point,
  read,
} from "../model/point.ts";
import { type Block, readPoints } from "../store/block.ts";

export class PathSums {
  readonly #range: Period;
  readonly #selection: Selection;
  readonly #sums = new Map<string, { readonly subject: Subject; readonly sum: Point }>();

  constructor(range: Period, selection: Selection) {
    this.#range = range;
    this.#selection = selection;
  }

  *add(block: Block): Steps {
    for (const series of block.series) {
      const { subject } = series;
      const selected = this.#selection.series(subject);
      if (selected === null) continue;
      const key = `${subject.name}\n${subject.detail}`;
      for (const point of readPoints(series)) {
        if (point.from < Math.max(this.#range.from, selected.since) || point.from >= this.#range.to)
          continue;
        const known = this.#sums.get(key);
        if (known === undefined) this.#sums.set(key, { subject, sum: point });
        else addPoint(known.sum, point);
      }
      yield;
    }
  }

  *list(): Steps<Pick<PathListJson, "Slowest" | "Failing">> {
    const paths = yield* mapInSteps(this.#sums.values(), ({ subject, sum }) =>
      toJson(subject, sum),
    );
    const slowest = yield* sortInSteps(paths, (a, b) => b.P95 - a.P95 || b.TotalMs - a.TotalMs);
    const failing = yield* sortInSteps(
      paths.filter(({ Errors }) => Errors > 0),
      (a, b) => b.Errors - a.Errors,
    );
    return { Slowest: slowest.slice(0, listedPathsMax), Failing: failing.slice(0, listedPathsMax) };
  }
}

function toJson({ name, detail }: Subject, sum: Point): PathJson {
  const percentile = (share: number) => Math.round(findPercentileMs(sum, share) ?? 0);
  return {
    Service: name,
    Path: detail,
    Requests: countRequests(sum),
    Errors: read(sum, "errors"),
    P50: percentile(0.5),
    P95: percentile(0.95),
    P99: percentile(0.99),
    TotalMs: read(sum, "totalMs"),
  };
}
