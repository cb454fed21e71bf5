/**
 * Types for the linearizability checker, which checks a history of operations as observed by
 * clients.
 */

/** One operation of a client. */
export interface Operation<Op, Result> {
  /** The client that invoked the operation. It is informational, and the checker ignores it. */
  readonly process: number;
  /** The invocation time, in any monotonic unit. */
  readonly call: number;
  /**
   * The response time, in the same unit. Null means that there was no response, so the operation
   * may take effect at any time after `call`, or never.
   */
  readonly return: number | null;
  readonly op: Op;
  /** The response, or null if `return` is null. */
  readonly result: Result | null;
}

/** A sequential specification, which defines the results of operations that run one at a time. */
export interface Model<State, Op, Result> {
  readonly initial: State;
  /**
   * Returns the state after `op`, or undefined if `op` cannot return `result` in `state`. A null
   * `result` is unknown and matches any result.
   */
  step(state: State, op: Op, result: Result | null): State | undefined;
  /** Returns true if `op` never changes the state when it returns `result`. */
  isReadOnly(op: Op, result: Result | null): boolean;
  /** Returns a key that uniquely identifies the state. */
  stateKey(state: State): string | number;
  /**
   * Returns the key of the only state in which `op` with `result` behaves differently from all
   * other states, or null if it behaves the same in every state. A null `result` matches any
   * result. The search merges states that no remaining operation distinguishes.
   */
  distinguishedState(op: Op, result: Result | null): string | number | null;
  /** Returns a key that is equal only for identical operations. */
  operationKey(op: Op): string;
  /**
   * Returns the object that `op` acts on. Objects are checked separately, because a history is
   * linearizable if the history of each object is. Omit this method if there is only one object.
   */
  partitionKey?(op: Op): string;
}

export type Verdict = "linearizable" | "not-linearizable" | "unknown";

export interface CheckResult<Op, Result> {
  readonly verdict: Verdict;
  /**
   * The first operation whose response no ordering can explain, or null unless the verdict is
   * "not-linearizable".
   */
  readonly stuck: Operation<Op, Result> | null;
  /** The number of model steps that were tried. */
  readonly work: number;
}
