/**
 * A one-off task has the settings and the identity of its service, but is no replica. The index
 * `service` leaves it out, so it counts for nothing unless code asks for it.
 */
import type { InstantMs } from "../lib/clock.ts";

export type OneOff = {
  /** The task is stopped at this time. Null means never. */
  readonly deadline: InstantMs | null;
  /** The task is removed at this time, or once it has ended after it. Null leaves that to its creator. */
  readonly removeAt: InstantMs | null;
} & (
  | {
      /** A release step. Its number starts at 1. */
      readonly kind: "step";
      readonly number: number;
      readonly count: number;
    }
  /** It fetches the images of the service on one node, and never starts. */
  | { readonly kind: "pull" }
  /** A user has started it with `shoal service run`. */
  | { readonly kind: "run" }
);
