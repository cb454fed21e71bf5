/** What the parts of the issuer share during one term of leadership. */

import type { Clock, InstantMs } from "../../../lib/clock.ts";
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import type { Log } from "../../../lib/log.ts";
import type { FindClockDoubt } from "../../../model/clock-doubt.ts";
import { updateRow } from "../../../store/actions.ts";
import type { ActionGroup, Store } from "../../../store/types.ts";
import type { HttpHost } from "../model/host.ts";
import type { HostChanges } from "./decisions/renewal.ts";
import { localWorkMax } from "./limits.ts";

export interface IssuerContext {
  readonly store: Store;
  readonly clock: Clock;
  readonly findClockDoubt: FindClockDoubt;
  readonly log: Log;
  /** It is aborted when the term ends. */
  readonly signal: AbortSignal;
  /** Resolves to false if a row has changed since it was read. */
  write(group: ActionGroup): Promise<boolean>;
}

/** Work in one lane shares a limit of concurrency. */
export interface Lane {
  readonly name: string;
  readonly size: number;
}

export interface Work {
  readonly lane: Lane;
  /** Work with a lower number starts first. */
  readonly rank: number;
  /** If the work has not started by then, the host is planned again. */
  readonly until?: InstantMs | null;
  run(): Promise<unknown>;
}

/** What a host needs next. It is planned again when the work has ended, or a row changes. */
export type Plan = Work | { readonly until: InstantMs | null };

export const localLane: Lane = { name: "local", size: localWorkMax };

/** Plans a write, or waits if the row has these values already. */
export function planChanges(
  context: IssuerContext,
  host: HttpHost,
  changes: HostChanges,
  wait: Plan = { until: null },
): Plan {
  const fields = Object.keys(changes) as (keyof HostChanges)[];
  if (fields.every((field) => isDeepEqual(host[field], changes[field]))) return wait;
  return {
    lane: localLane,
    rank: 0,
    run: () => context.write([updateRow("httpHosts", host, changes)]),
  };
}
