/** The text format of Prometheus (version 0.0.4): families of samples, each with its labels. */
import type { Histogram } from "../lib/histogram.ts";

export interface Family {
  readonly name: string;
  readonly type: "counter" | "gauge" | "histogram";
  readonly help: string;
  readonly samples: readonly Sample[];
}
export interface Sample {
  /** Written labels, which many samples share. */
  readonly labels: string;
  readonly value: number;
  /** Behind the family's name, for the parts of a histogram. */
  readonly suffix?: string;
}

/** Writes labels. A value may be any text; a name has to be one of the format's. */
export function writeLabels(labels: Readonly<Record<string, string>>): string {
  return Object.entries(labels)
    .map(([name, value]) => `${name}="${value.replace(/[\\"\n]/g, escaped)}"`)
    .join(",");
}

function escaped(character: string): string {
  return character === "\n" ? "\\n" : `\\${character}`;
}

export function joinLabels(...labels: readonly string[]): string {
  return labels.filter((one) => one !== "").join(",");
}

/** A family with one sample for each pair of labels and value. */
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

export function gauge(name: string, help: string, value: number): Family {
  return family("gauge", name, help, [["", value]]);
}

/** One family of histograms, by their labels. */
export function histograms(
  name: string,
  help: string,
  all: Iterable<readonly [labels: string, histogram: Histogram]>,
): Family {
  const samples = [...all].flatMap(([labels, { bounds, counts, sum }]): Sample[] => {
    let total = 0;
    const buckets = counts.map((count, at) => {
      total += count;
      const bound = writeLabels({ le: at < bounds.length ? String(bounds[at]) : "+Inf" });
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

/** The whole answer. Families without samples are left out. */
export function writeText(families: readonly Family[]): string {
  const lines: string[] = [];
  for (const { name, type, help, samples } of families) {
    if (samples.length === 0) continue;
    lines.push(`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`);
    for (const { suffix = "", labels, value } of samples) {
      lines.push(`${name}${suffix}${labels === "" ? "" : `{${labels}}`} ${value}`);
    }
  }
  return `${lines.join("\n")}\n`;
}
