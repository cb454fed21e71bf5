/** Serializes metric families in the Prometheus text format, version 0.0.4. */
import type { Histogram } from "../lib/histogram.ts";
import { eachInSteps, type Steps } from "../lib/steps.ts";

export interface Family {
  readonly name: string;
  readonly type: "counter" | "gauge" | "histogram";
  readonly help: string;
  readonly samples: readonly Sample[];
}
export interface Sample {
  /** The serialized labels, which many samples share. */
  readonly labels: string;
  readonly value: number;
  /** A suffix for the family name, such as `_bucket` for a histogram. */
  readonly suffix?: string;
}

/**
 * Serializes labels. Values are escaped, but names must already be valid Prometheus label names.
 */
export function writeLabels(labels: Readonly<Record<string, string>>): string {
  return Object.entries(labels)
    .map(([name, value]) => `${name}="${value.replace(/[\\"\n]/g, escapeCharacter)}"`)
    .join(",");
}

function escapeCharacter(character: string): string {
  return character === "\n" ? "\\n" : `\\${character}`;
}

export function joinLabels(...labels: readonly string[]): string {
  return labels.filter((label) => label !== "").join(",");
}

/** Creates a family with one sample for each pair of labels and value. */
export function family(
  type: Family["type"],
  name: string,
  help: string,
  samples: Iterable<readonly [labels: string, value: number]>,
): Family {
  return {
    name,
    type,
    help,
    samples: [...samples].map(([labels, value]) => ({ labels, value })),
  };
}

/** Like `family`, for a list that grows with the swarm. An item may have any number of samples. */
export function* gaugesInSteps<T>(
  name: string,
  help: string,
  items: Iterable<T>,
  read: (item: T) => readonly (readonly [labels: string, value: number])[],
): Steps<Family> {
  const samples: Sample[] = [];
  yield* eachInSteps(items, (item) => {
    for (const [labels, value] of read(item)) samples.push({ labels, value });
  });
  return { name, type: "gauge", help, samples };
}

export function gauge(name: string, help: string, value: number): Family {
  return family("gauge", name, help, [["", value]]);
}

/** Creates a histogram family with one histogram for each label set. */
export function histograms(
  name: string,
  help: string,
  byLabels: Iterable<
    readonly [labels: string, histogram: Pick<Histogram, "bounds" | "counts" | "sum">]
  >,
): Family {
  const samples = [...byLabels].flatMap(([labels, { bounds, counts, sum }]): Sample[] => {
    let total = 0;
    const buckets = counts.map((count, index) => {
      total += count;
      const bound = writeLabels({ le: index < bounds.length ? String(bounds[index]) : "+Inf" });
      return { suffix: "_bucket", labels: joinLabels(labels, bound), value: total };
    });
    return [
      ...buckets,
      { suffix: "_sum", labels, value: sum },
      { suffix: "_count", labels, value: total },
    ];
  });
  return { name, type: "histogram", help, samples };
}

/** Yields the lines of a scrape response. Families without samples are omitted. */
export function* writeLines(families: readonly Family[]): Iterable<string> {
  for (const { name, type, help, samples } of families) {
    if (samples.length === 0) continue;
    yield `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`;
    for (const { suffix = "", labels, value } of samples) {
      yield `${name}${suffix}${labels === "" ? "" : `{${labels}}`} ${value}\n`;
    }
  }
}
