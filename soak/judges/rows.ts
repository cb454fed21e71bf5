/** Writes numbered rows to a stack's database, and judges what becomes of them. */
import { BrokenPromise } from "../promises.ts";

export interface Snapshot {
  readonly id: string;
  readonly rows: readonly string[];
}

export class RowLedger {
  readonly #stack: string;
  /** The time at which each row was acknowledged. */
  readonly #acknowledged = new Map<string, number>();
  /** The periods whose rows may be lost, as commands have announced. */
  #losses: { readonly after: number; readonly until: number }[] = [];
  /** The databases that have acknowledged rows, with a new entry for each change. */
  readonly writers: string[] = [];
  #written = 0;
  acknowledgedCount = 0;

  constructor(stack: string) {
    this.#stack = stack;
  }

  nextRow(): string {
    return `${this.#stack}-${++this.#written}`;
  }

  acknowledge(row: string, at: number, writer = ""): void {
    this.#acknowledged.set(row, at);
    this.acknowledgedCount += 1;
    if (writer !== this.writers.at(-1)) this.writers.push(writer);
  }

  forgetWriters(): void {
    this.writers.length = 0;
  }

  /** Allows the loss of the rows that are acknowledged from `after` to `until` or the next `verify`. */
  allowLoss(
    after: number = Number.NEGATIVE_INFINITY,
    until: number = Number.POSITIVE_INFINITY,
  ): void {
    this.#losses.push({ after, until });
  }

  /** Returns the rows that the volume must have now. */
  required(): readonly string[] {
    const mayBeLost = (at: number) =>
      this.#losses.some(({ after, until }) => at >= after && at <= until);
    return [...this.#acknowledged].flatMap(([row, at]) => (mayBeLost(at) ? [] : [row]));
  }

  /** Compares the volume with the ledger. Afterward, every row that it has is required again. */
  async verify(read: () => Promise<string>): Promise<void> {
    const [required, known] = [this.required(), [...this.#acknowledged.keys()]];
    const text = await read();
    const lost = describeMissing(required, text);
    if (lost !== null) throw new BrokenPromise("writes", "acknowledged rows are lost", lost);
    const present = new Set(text.split("\n"));
    for (const row of known) if (!present.has(row)) this.#acknowledged.delete(row);
    this.#losses = [];
  }
}

/** Describes the rows that are not among the lines of `text`, or returns null. */
export function describeMissing(rows: readonly string[], text: string): string | null {
  const present = new Set(text.split("\n"));
  const missing = rows.filter((row) => !present.has(row));
  if (missing.length === 0) return null;
  return `${missing.length} of ${rows.length} rows are missing, from ${missing[0]} to ${missing.at(-1)}`;
}

/**
 * A database appends its ID to the file `writers` whenever the last line is another one. An ID
 * that appears twice therefore wrote both before and after another database.
 */
export function checkWriters(
  text: string,
  summary = "two containers wrote to a volume together",
): void {
  const turns = text.split("\n").filter((line) => line !== "");
  const changes = turns.filter((writer, index) => writer !== turns[index - 1]);
  if (new Set(changes).size === changes.length) return;
  const details = `the writers took these turns: ${changes.slice(0, 20).join(" ")}`;
  throw new BrokenPromise("one-writer", summary, details);
}
