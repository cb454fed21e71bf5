/** Judges what is left of a removed stack, and the rows of a stack that must not expire. */
import { BrokenPromise } from "../promises.ts";
import { describeMissing } from "./rows.ts";

/** `names` are those of all objects in the swarm and on its nodes. Returns null if none is the stack's. */
export function describeRemains(stack: string, names: readonly string[]): string | null {
  const remains = names.filter((name) => name === stack || name.startsWith(`${stack}_`));
  return remains.length === 0 ? null : `these remain: ${remains.join(", ")}`;
}

/** `text` is the content of the volume's file `rows`, or null if it cannot be read. */
export function checkPermanentRows(rows: readonly string[], text: string | null): void {
  const lost = describeMissing(rows, text ?? "");
  if (lost !== null) throw new BrokenPromise("permanence", "a permanent stack has lost rows", lost);
}
