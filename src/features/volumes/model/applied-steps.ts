/** What a snapshot, a copy and a volume record about the release steps that their data has. */
import type { InstantMs } from "../../../lib/clock.ts";
import { stepsIdDigits } from "../../../model/release.ts";

/** The number of IDs that a snapshot or a copy records. */
export const appliedStepsMax = 200;
/** The number of kept copies of a volume whose steps are remembered. */
export const keptStepsMax = 8;

const idPattern = new RegExp(`^[\\w-]{${stepsIdDigits}}$`);

/** The age of a snapshot or a copy. */
export interface DataAge {
  readonly takenAt: InstantMs;
  /** The IDs of the steps that the data has (`PassedSteps`). If absent, the time decides. */
  readonly steps?: readonly string[] | undefined;
}

/** Describes the data that last replaced that of a volume. */
export interface RestoredData extends DataAge {
  /** Steps that begin after this Raft index run on this data. */
  readonly index: number;
}

/** A node announces a kept copy without its history, so the volume that it came from remembers that. */
export interface KeptSteps extends DataAge {
  readonly name: string;
}

/** Returns undefined unless the value, which may come from a repository or a node, is a list of IDs. */
export function toAppliedSteps(value: unknown): readonly string[] | undefined {
  if (!Array.isArray(value) || value.length > appliedStepsMax) return undefined;
  return value.every((id) => typeof id === "string" && idPattern.test(id)) ? value : undefined;
}
