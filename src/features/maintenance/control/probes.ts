/** What the decisions on reboots need to know beyond the rows. The manager provides it. */
import type { LossForecast } from "../../../backend/nodes.ts";
import type { Steps } from "../../../lib/steps.ts";
import type { View } from "../../../store/types.ts";
import type { ServiceCount } from "../model/shortfalls.ts";

export interface Voters {
  /** The Raft IDs of all voting managers, and of those that respond. */
  readonly all: readonly string[];
  readonly reachable: readonly string[];
  readonly leader: string | null;
}

export interface SwarmProbes {
  voters(): Voters;
  countServices(view: View): Steps<readonly ServiceCount[]>;
  /** Returns what `shoal simulate --without` predicts. */
  forecastLoss(view: View, nodeId: string): Steps<LossForecast["tasks"]>;
}
