/** What all parts of one wait for a stack share. */

import type { Cli } from "../../../cli/cli.ts";
import type { StackFollower } from "./stack-follower.ts";
import type { WaitReport } from "./wait-report.ts";

export interface Wait {
  readonly cli: Cli;
  readonly stack: string;
  readonly timeoutMs: number;
  readonly deadline: number;
  readonly follower: StackFollower;
  readonly report: WaitReport;
}
