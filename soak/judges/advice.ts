/** Reads the commands that Shoal's output advises, and the loss of data that it announces with them. */

export interface Offer {
  readonly line: string;
  /** The rows after this time may be lost. It is infinite if the advice announces no loss. */
  readonly lossAfter: number;
}

/** The rows just before a stated time may be missing, because a report takes time to arrive. */
const reportMs = 1_000;

/** Returns each quoted command once, with the largest loss that one of its clauses announces. */
export function readOffers(output: string): readonly Offer[] {
  const losses = new Map<string, number>();
  // The output of `inspect` is JSON.
  const text = output.replaceAll('\\"', '"');
  for (const [, line = "", clause = ""] of text.matchAll(
    /"((?:shoal|docker) [^"\n]+)"(?=([^";\n]*))/g,
  )) {
    losses.set(line, Math.min(losses.get(line) ?? Number.POSITIVE_INFINITY, readLoss(clause)));
  }
  return [...losses].map(([line, lossAfter]) => ({ line, lossAfter }));
}

export function readLoss(clause: string): number {
  const time = /\d{4}-\d\d-\d\dT[\d:.]+Z/.exec(clause)?.[0];
  if (time !== undefined) return Date.parse(time) - reportMs;
  return /without the data/.test(clause) ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
}

export const hasPlaceholder = (line: string): boolean => /\b[A-Z]{4,}\b/.test(line);
