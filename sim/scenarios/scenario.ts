/** A scenario restricts the fault mix that a seed generates. */
import type { FaultMix } from "../fault-mix.ts";

export interface Scenario {
  readonly name: string;
  /** A one-line description for --help. */
  readonly about: string;
  /** Derives the run's fault mix from the one that the seed generated. */
  mix(base: FaultMix): FaultMix;
}
