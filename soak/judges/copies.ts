/** Judges a volume that has started as a copy, and its source. */
import { BrokenPromise } from "../promises.ts";

/** The rows that the source gets before and after its backup, and the one that the copy gets. */
export const copyRows = { backedUp: "backed-up", later: "later", inCopy: "in-copy" } as const;

/** The arguments are the content of each volume's file `rows`. */
export function checkCopy(source: string, copy: string): void {
  const { backedUp, later, inCopy } = copyRows;
  const list = (text: string) => [...new Set(text.split("\n").filter(Boolean))].join();
  const details = `the source has ${list(source)}, and the copy has ${list(copy)}`;
  if (list(source) !== `${backedUp},${later}`)
    throw new BrokenPromise("copies", "a copy has changed its source", details);
  if (list(copy) !== `${backedUp},${inCopy}`)
    throw new BrokenPromise("copies", "a copy differs from the backup and its own writes", details);
}
