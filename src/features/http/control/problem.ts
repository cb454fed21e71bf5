/** What keeps a route from serving well. */
import type { RouteProblem } from "../model/status.ts";

export interface Problem extends Omit<RouteProblem, "NeedsAction"> {
  readonly isTransient?: boolean;
  /** True if the route serves no request because of it. */
  readonly isFatal: boolean;
}
