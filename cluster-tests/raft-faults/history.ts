/** Records the client operations on one register in order, and formats them as a Jepsen log. */

import { formatHistory } from "../../sim/history/jepsen.ts";
import type { RegisterResult } from "../../sim/history/models.ts";

/** A request to a register. Written values are unique, so a value identifies its write. */
export type RegisterOp =
  | { readonly kind: "read" }
  | { readonly kind: "write"; readonly value: number }
  | { readonly kind: "cas"; readonly from: number; readonly to: number };

export type Outcome =
  | "ok"
  /** The operation was rejected because the register held a different value. */
  | "stale"
  /** The operation had no effect, and reveals nothing about the register. */
  | "refused"
  /** The operation may have taken effect, may still take effect, or may never do so. */
  | "unknown";

export interface RecordedOp {
  readonly process: number;
  readonly op: RegisterOp;
  /** The position of the call among all calls and responses of the run. */
  readonly call: number;
  /**
   * The position of the response. It is null while the operation is pending, and stays null if the
   * outcome is unknown.
   */
  return: number | null;
  /** Null while the operation is in flight, which also counts as unknown. */
  outcome: Outcome | null;
  /** The value that a read returned, or null if nothing had been written. */
  value: number | null;
  /**
   * For a read, the row version that it saw. For a write, the version that it replaced, if known.
   */
  version: number | null;
}

/** Assigns sequence numbers to the calls and responses of a run. */
export class Order {
  #next = 0;
  take(): number {
    this.#next += 1;
    return this.#next;
  }
}

/** The history of one register. */
export class History {
  readonly name: string;
  readonly ops: RecordedOp[] = [];
  readonly #order: Order;
  #lastValue = 0;

  constructor(name: string, order: Order) {
    this.name = name;
    this.#order = order;
  }

  /** Returns a value that has never been written to this register. */
  freshValue(): number {
    this.#lastValue += 1;
    return this.#lastValue;
  }

  call(process: number, op: RegisterOp): RecordedOp {
    const recorded: RecordedOp = {
      process,
      op,
      call: this.#order.take(),
      return: null,
      outcome: null,
      value: null,
      version: null,
    };
    this.ops.push(recorded);
    return recorded;
  }

  /** Records the outcome of an operation. An unknown outcome counts as no response. */
  answer(op: RecordedOp, outcome: Outcome): void {
    op.outcome = outcome;
    op.return = outcome === "unknown" ? null : this.#order.take();
  }
}

/** Returns the result of an operation whose outcome is known. */
export function resultOf({ op, outcome, value }: RecordedOp): RegisterResult {
  switch (op.kind) {
    case "read":
      return { kind: "read", value };
    case "write":
      return { kind: "write" };
    case "cas":
      return { kind: "cas", swapped: outcome !== "stale" };
    default:
      return op satisfies never;
  }
}

/**
 * Formats the history like etcd's Jepsen logs, for script/check-history. Rejected operations are
 * omitted.
 */
export function jepsenText(ops: readonly RecordedOp[]): string {
  const told = ops.filter(({ outcome }) => outcome !== "refused");
  return formatHistory(
    told.map((recorded) => {
      const { process, call, op } = recorded;
      const result = recorded.return === null ? null : resultOf(recorded);
      return { process, call, return: recorded.return, op, result };
    }),
  );
}
