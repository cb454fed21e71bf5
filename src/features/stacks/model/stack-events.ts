/** The lines of `GET /shoal/v1/stacks/NAME/events`. */

export type StackRowType = "revision" | "service" | "task";

export type StackEventJson =
  /** `Object` is what the history, `/services` or `/tasks` would list, and null if it is gone. */
  | {
      readonly Type: StackRowType;
      readonly ID: string;
      readonly Object: unknown;
      /** Set for a task that has the current spec of its service. */
      readonly IsUpToDate?: true;
    }
  /** The lines so far describe the whole stack. It is also sent if nothing has changed. */
  | { readonly Type: "sync" };

/** @limit Stacks and revisions: Pause in the event stream of a stack, in milliseconds. The manager then confirms that nothing has changed. */
export const syncIntervalMsMax = 2_000;
