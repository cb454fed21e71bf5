/** A block has the series of one period. Each series is encoded alone, so a query decodes only its own. */
import { Packr } from "msgpackr";
import { failure } from "../../../lib/errors.ts";
import type { Steps } from "../../../lib/steps.ts";
import {
  type HistoryEvent,
  limitEvents,
  other,
  type Subject,
  subjectKey,
  subjectKinds,
} from "../model/batch.ts";
import { dayEventsMax, pathsMax, seriesMax, servicePathsMax } from "../model/limits.ts";
import {
  addToStep,
  countRequests,
  type Point,
  packPoints,
  read,
  unpackPoints,
} from "../model/point.ts";

const packr = new Packr({ useRecords: false });
/** A file starts with this text and the number of batches. */
const magic = "SMH1";
export const headerBytes = 8;

export interface StoredSeries {
  readonly subject: Subject;
  /** It decides which series of a kind are the smallest. */
  readonly weight: number;
  readonly bytes: Uint8Array;
}

export interface Block {
  /** Of two copies of a block, the one with more batches is the better one. */
  readonly batchCount: number;
  /** The last batch of each source that the block has, so that none is added twice. */
  readonly sequences: readonly (readonly [source: string, sequence: number])[];
  readonly series: readonly StoredSeries[];
  readonly events: readonly HistoryEvent[];
}

/** The part of a batch that belongs to one block. */
export interface Addition {
  readonly source: string;
  readonly sequence: number;
  readonly points: [Subject, Point][];
  readonly events: HistoryEvent[];
}

export const emptyBlock: Block = { batchCount: 0, sequences: [], series: [], events: [] };

type SeriesTuple = [Subject["kind"], string, string, string, string, number, Uint8Array];

export function encodeBlock({ batchCount, sequences, series, events }: Block): Buffer {
  const header = Buffer.alloc(headerBytes, magic);
  header.writeUInt32BE(batchCount, magic.length);
  const tuples = series.map(
    ({ subject: { kind, id, name, stack, detail }, weight, bytes }): SeriesTuple => [
      kind,
      id,
      name,
      stack,
      detail,
      weight,
      bytes,
    ],
  );
  return Buffer.concat([header, packr.pack([sequences, tuples, events])]);
}

/** Returns 0 if the bytes are not the start of a block. */
export function readBatchCount(file: Buffer): number {
  const isBlock = file.length >= headerBytes && file.toString("latin1", 0, magic.length) === magic;
  return isBlock ? file.readUInt32BE(magic.length) : 0;
}

export function decodeBlock(file: Buffer): Block {
  const batchCount = readBatchCount(file);
  if (batchCount === 0) throw failure("invalid", "the file has no valid header");
  const [sequences, tuples, events] = packr.unpack(file.subarray(headerBytes)) as [
    Block["sequences"],
    SeriesTuple[],
    HistoryEvent[],
  ];
  const series = tuples.map(([kind, id, name, stack, detail, weight, bytes]) => ({
    subject: { kind, id, name, stack, detail },
    weight,
    bytes,
  }));
  return { batchCount, sequences, series, events };
}

/** A series that is damaged has no points, and leaves the others usable. */
export function readPoints({ bytes }: StoredSeries): Point[] {
  try {
    return unpackPoints(packr.unpack(bytes) as number[]);
  } catch {
    return [];
  }
}

/** Returns `block` itself if it already has the additions. */
export function* mergeBlock(
  block: Block,
  step: number,
  additions: readonly Addition[],
): Steps<Block> {
  const sequences = new Map(block.sequences);
  const events = new Map(block.events.map((event) => [event.key, event]));
  const added = new Map<string, { subject: Subject; points: Point[] }>();
  let { batchCount } = block;
  for (const addition of additions) {
    if (addition.sequence <= (sequences.get(addition.source) ?? 0)) continue;
    sequences.set(addition.source, addition.sequence);
    batchCount++;
    for (const event of addition.events) if (!events.has(event.key)) events.set(event.key, event);
    for (const [subject, point] of addition.points) {
      const key = subjectKey(subject);
      if (!added.get(key)?.points.push(point)) added.set(key, { subject, points: [point] });
    }
    yield;
  }
  if (batchCount === block.batchCount) return block;
  const table = new SeriesTable(block.series, step);
  for (const { subject, points } of added.values()) yield table.add(subject, points);
  yield* table.limit();
  return {
    batchCount,
    sequences: [...sequences],
    series: table.list(),
    events: limitEvents([...events.values()], dayEventsMax),
  };
}

class SeriesTable {
  readonly #series: Map<string, StoredSeries>;
  readonly #step: number;

  constructor(series: readonly StoredSeries[], step: number) {
    this.#series = new Map(series.map((one) => [subjectKey(one.subject), one]));
    this.#step = step;
  }

  list(): StoredSeries[] {
    return [...this.#series.values()];
  }

  add(subject: Subject, points: readonly Point[]): undefined {
    const stored = this.#series.get(subjectKey(subject));
    const steps = new Map<number, Point>();
    for (const point of stored ? readPoints(stored).concat(points) : points)
      addToStep(steps, this.#step, point);
    const weight = points.reduce((sum, point) => sum + weigh(point), stored?.weight ?? 0);
    this.#series.set(subjectKey(subject), {
      subject,
      weight,
      bytes: packr.pack(packPoints(steps.values())),
    });
  }

  /** A sum keeps its owner, so that a stack's totals stay right. Only too many sums are summed across stacks. */
  *limit(): Steps {
    for (const kind of subjectKinds) {
      const isSum = ({ id, detail }: Subject) => id === "" || detail === other;
      const all = { kind, id: "", name: other, stack: "", detail: other };
      const toSum = (one: Subject) =>
        kind === "path" ? { ...one, detail: other } : { ...all, stack: one.stack };
      const select = (sums: boolean) =>
        this.list()
          .filter(
            ({ subject }) =>
              subject.kind === kind &&
              isSum(subject) === sums &&
              subjectKey(subject) !== subjectKey(all),
          )
          .sort((a, b) => b.weight - a.weight);
      if (kind === "path") {
        const counts = new Map<string, number>();
        const isSurplus = ({ subject: { id } }: StoredSeries) =>
          (counts.set(id, (counts.get(id) ?? 0) + 1).get(id) ?? 0) > servicePathsMax;
        yield* this.#fold(select(false).filter(isSurplus), toSum);
      }
      yield* this.#fold(select(false).slice(kind === "path" ? pathsMax : seriesMax), toSum);
      yield* this.#fold(select(true).slice(seriesMax), () => all);
      yield;
    }
  }

  *#fold(surplus: readonly StoredSeries[], toSum: (subject: Subject) => Subject): Steps {
    for (const series of surplus) {
      this.#series.delete(subjectKey(series.subject));
      yield this.add(toSum(series.subject), readPoints(series));
    }
  }
}

/** An error weighs as much as a second of waiting, and a CPU as much as a gigabyte. */
function weigh(point: Point): number {
  const traffic = countRequests(point) + read(point, "totalMs") + 1_000 * read(point, "errors");
  return traffic + read(point, "cpuUs") + read(point, "memory") + read(point, "disk");
}
