/** What the parts of the issuer share during one term of leadership. */
import type { Clock, InstantMs } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { ActionGroup, Store } from "../../store/types.ts";

export interface IssuerContext {
  readonly store: Store;
  readonly clock: Clock;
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
  run(): Promise<unknown>;
}

/** What a host needs next. It is planned again when the work has ended, or a row changes. */
export type Plan = Work | { readonly until: InstantMs | null };
