/** The faults that tests cause in the phases of a volume's move, and the outcome of each. */

export const movePhases = ["copying", "stopping", "last-pass", "activating"] as const;
export type MovePhase = (typeof movePhases)[number];

export const nodeFaults = [
  "source dies",
  "target dies",
  "leader dies",
  "target is full",
  "source is full",
] as const;
export const linkFaults = [
  "link is cut",
  "source daemon restarts",
  "target daemon restarts",
] as const;
export const programFaults = ["source program is killed", "target program is killed"] as const;

export type VolumeFault =
  (typeof nodeFaults | typeof linkFaults | typeof programFaults)[number] | "operator cancels";

/** Returns the downtime limit. A silent link is noticed before it, and a blocked activation is not. */
export function downtimeSecondsMax(phase: MovePhase): number {
  return phase === "activating" ? 15 : 40;
}

/** The reasons of an interrupted move. Which one is recorded depends on who notices the fault first. */
export const interruptionPattern: RegExp =
  /is down|connect|has not responded for 20s|it was killed/;

/** Returns the pattern of the reason for which the move fails, or null if it must succeed. */
export function expectFailure(phase: MovePhase, fault: VolumeFault): RegExp | null {
  if (fault === "leader dies" || fault === "source is full") return null;
  if (phase === "activating") {
    if (fault === "source dies" || fault === "target is full") return null;
    return /is down|is disconnected|was canceled|was not activated: container/;
  }
  if (fault === "target is full") return /no space left/i;
  // The live passes begin again after an interruption.
  if (phase === "copying" && /restarts|source program/.test(fault)) return null;
  return interruptionPattern;
}

/** A daemon may be back before the leader has missed it, and the move may then succeed too. */
export function hasEitherOutcome(phase: MovePhase, fault: VolumeFault): boolean {
  return fault.endsWith("restarts") && phase !== "activating";
}
