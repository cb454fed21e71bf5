/** Sums the stored series into the groups and steps of a query. */
import type { SeriesQuery } from "../../../backend/history.ts";
import { failure } from "../../../lib/errors.ts";
import type { Steps } from "../../../lib/steps.ts";
import type { Selection } from "../control/selection.ts";
import type { Subject } from "../model/batch.ts";
import type { Grouping, Metrics, SeriesJson } from "../model/json.ts";
import { cellsMax, sampleSeconds } from "../model/limits.ts";
import {
  type Amounts,
  addPoint,
  addToStep,
  countRequests,
  createPoint,
  field,
  findPercentileMs,
  type Point,
  read,
} from "../model/point.ts";
import { formatPeriod } from "../model/sizing.ts";
import type { Range } from "../model/tiers.ts";
import { type Block, readPoints } from "../store/block.ts";

const kindsByGrouping: Readonly<Record<Grouping, readonly Subject["kind"][]>> = {
  service: ["service", "route"],
  stack: ["service", "route"],
  route: ["route"],
  volume: ["volume"],
  node: ["node"],
};

interface Group {
  readonly name: string;
  readonly stack: string;
  readonly kinds: Set<Subject["kind"]>;
  /** By the index of the step. Unlike in a stored point, `seconds` is not multiplied by the tasks. */
  readonly cells: Map<number, Point>;
}

export class SeriesSums {
  readonly #query: Pick<SeriesQuery, "by" | "name" | "points">;
  readonly #range: Range;
  readonly #selection: Selection;
  readonly #groups = new Map<string, Group>();
  /** The steps in which a proxy counted requests, so that none means zero and not a gap. */
  readonly #counted = new Set<number>();
  /** The sum of each node's own points, by its name. */
  readonly #nodes = new Map<string, Point>();

  constructor(
    query: Pick<SeriesQuery, "by" | "name" | "points">,
    range: Range,
    selection: Selection,
  ) {
    this.#query = query;
    this.#range = range;
    this.#selection = selection;
  }

  *add(block: Block): Steps {
    const { by, name: wanted } = this.#query;
    const levels = new Map<Group, Map<number, Point>>();
    for (const series of block.series) {
      const { subject } = series;
      if (subject.kind === "node") yield this.#noteNode(subject.name, readPoints(series));
      const selected =
        kindsByGrouping[by].includes(subject.kind) && this.#selection.series(subject);
      if (!selected) continue;
      const name = by === "stack" ? selected.stack : by === "route" ? subject.detail : subject.name;
      if (wanted !== null && name !== wanted) continue;
      const points = readPoints(series).filter(
        (point) => point.from >= selected.since && this.#covers(point),
      );
      if (points.length === 0) continue;
      const group = this.#getGroup(name, selected.stack);
      const steps = levels.get(group) ?? new Map<number, Point>();
      levels.set(group, steps);
      group.kinds.add(subject.kind);
      for (const point of points) {
        if (read(point, "seconds") > 0) addToStep(steps, this.#range.tier.step, point);
        else this.#addToCell(group, point);
      }
      yield;
    }
    for (const [group, steps] of levels) {
      for (const point of steps.values()) {
        // Tasks that run side by side add up, so their common time counts once.
        point.values[field.seconds] = Math.min(read(point, "seconds"), point.to - point.from);
        // An idle job must not turn the gap of its stack's other services into zero.
        const isUnmeasured =
          read(point, "othersRunSeconds") > 0 && read(point, "taskSeconds") === 0;
        if (by === "stack" && isUnmeasured) point.values[field.seconds] = 0;
        this.#addToCell(group, point);
      }
      yield;
    }
  }

  *list(): Steps<SeriesJson[]> {
    const list: SeriesJson[] = [];
    for (const { name: Name, stack: Stack, kinds, cells } of this.#groups.values()) {
      const [total, nothing] = [createPoint(this.#range), createPoint(this.#range)];
      for (const cell of cells.values()) addPoint(total, cell);
      const Values: Record<string, (number | null)[]> = {};
      const Total: Record<string, number | null> = {};
      for (const kind of kinds) {
        for (const [metric, compute] of Object.entries(metricsByKind[kind])) {
          const computeStep = (_: unknown, index: number) => {
            const cell = cells.get(index) ?? (this.#query.by === "route" ? nothing : null);
            const isGap =
              cell === null ||
              (kind === "route" && !this.#counted.has(index) && countRequests(cell) === 0);
            return isGap ? null : round(compute(cell));
          };
          Total[metric] = round(compute(total));
          if (this.#query.points > 0)
            Values[metric] = Array.from({ length: this.#stepCount() }, computeStep);
          yield;
        }
      }
      list.push({ Name, Stack, Values, Total });
    }
    return list.sort((a, b) => (a.Name < b.Name ? -1 : 1));
  }

  /** Returns the longest time in which a group had a running task. */
  measureRunningTime(): number {
    const sum = ({ cells }: Group) =>
      [...cells.values()].reduce(
        (total, cell) => total + Math.min(read(cell, "seconds"), read(cell, "taskSeconds")),
        0,
      );
    return Math.max(0, ...[...this.#groups.values()].map(sum));
  }

  /** A sum of several nodes has no gap if one of them has, so the answer must say it. */
  listWarnings(): string[] {
    if (!kindsByGrouping[this.#query.by].includes("service") || this.#groups.size === 0) return [];
    return [...this.#nodes].flatMap(([name, sum]) => {
      const missing = sum.to - sum.from - read(sum, "seconds");
      if (missing < Math.max(2 * sampleSeconds, this.#query.points > 1 ? this.#range.step / 4 : 0))
        return [];
      return `Node ${name} measured nothing for ${formatPeriod(missing)} of this range, so CPU, memory and replicas can be too low.`;
    });
  }

  #noteNode(name: string, points: readonly Point[]): undefined {
    for (const point of points.filter((one) => this.#covers(one))) {
      if (read(point, "proxySeconds") > 0) this.#counted.add(this.#toIndex(point));
      addTo(this.#nodes, name, point);
    }
  }

  #getGroup(name: string, stack: string): Group {
    const key = `${stack}\n${name}`;
    const group = this.#groups.get(key) ?? { name, stack, kinds: new Set(), cells: new Map() };
    if (this.#groups.set(key, group).size * this.#stepCount() <= cellsMax) return group;
    throw failure(
      "invalid",
      `reading the metrics history: the series have more than ${cellsMax} steps together; select a stack, or request fewer points`,
    );
  }

  #addToCell({ cells }: Group, point: Point): void {
    addTo(cells, this.#toIndex(point), point);
  }

  #covers({ from }: Point): boolean {
    return from >= this.#range.from && from < this.#range.to;
  }

  #toIndex({ from }: Pick<Point, "from">): number {
    return Math.floor((from - this.#range.from) / this.#range.step);
  }

  #stepCount(): number {
    return this.#toIndex({ from: this.#range.to });
  }
}

function addTo<K>(sums: Map<K, Point>, key: K, point: Point): void {
  const sum = sums.get(key);
  if (sum === undefined) sums.set(key, point);
  else addPoint(sum, point);
}

type Compute = (point: Point) => number | null;

const measured =
  (compute: Compute): Compute =>
  (point) =>
    read(point, "seconds") > 0 ? compute(point) : null;
const average = (name: keyof Amounts, unit = 1) =>
  measured((point) => (read(point, name) * unit) / read(point, "seconds"));
const usage = { CPU: average("cpuUs", 1e-6), Memory: average("memory", 1024) };

const metricsByKind: Readonly<Record<Subject["kind"], Record<string, Compute> & Metrics<Compute>>> =
  {
    service: {
      ...usage,
      Throttled: measured(
        (point) => read(point, "throttledPeriods") / (read(point, "periods") || 1),
      ),
      // The first peak is known only after a minute, and none is below the average.
      TaskCPUMax: measured((point) =>
        Math.max(
          read(point, "milliCpusMax") / 1e3,
          read(point, "cpuUs") / 1e6 / (read(point, "taskSeconds") || 1),
        ),
      ),
      TaskMemoryMax: measured((point) => read(point, "memoryKibMax") * 1024),
      Replicas: average("taskSeconds"),
      Restarts: (point) => read(point, "restarts"),
    },
    route: {
      Requests: countRequests,
      Errors: (point) => read(point, "errors"),
      P50: (point) => findPercentileMs(point, 0.5),
      P95: (point) => findPercentileMs(point, 0.95),
      P99: (point) => findPercentileMs(point, 0.99),
    },
    path: {},
    volume: { Disk: average("disk", 1024) },
    node: {
      ...usage,
      Disk: average("disk", 1024),
      CPUTotal: average("cpuTotal"),
      MemoryTotal: average("memoryTotal", 1024),
      DiskTotal: average("diskTotal", 1024),
    },
  };

function round(value: number | null): number | null {
  return value && (value >= 1_000 ? Math.round(value) : Math.round(value * 1e4) / 1e4);
}
