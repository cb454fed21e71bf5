/** Sequential models for the history checker: a register and a table of registers. */
import type { Model } from "./types.ts";

export type Value = number | string;

export type RegisterOp =
  | { readonly kind: "read" }
  | { readonly kind: "write"; readonly value: Value }
  /** Writes `to` if the register holds `from`. */
  | { readonly kind: "cas"; readonly from: Value | null; readonly to: Value };

export type RegisterResult =
  /** `value` is null if the register is empty. */
  | { readonly kind: "read"; readonly value: Value | null }
  | { readonly kind: "write" }
  /** `swapped` is false if the register held a value other than `from`. */
  | { readonly kind: "cas"; readonly swapped: boolean };

/** A single register that is initially empty. */
export const register: Model<Value | null, RegisterOp, RegisterResult> = {
  initial: null,
  step: stepRegister,
  isReadOnly: (op, result) =>
    op.kind === "read" || (op.kind === "cas" && result?.kind === "cas" && !result.swapped),
  stateKey: keyOfValue,
  distinguishedState: (op, result) => {
    if (op.kind === "cas") return keyOfValue(op.from);
    return op.kind === "read" && result?.kind === "read" ? keyOfValue(result.value) : null;
  },
  operationKey: keyOfRegisterOp,
};

export type KvOp = RegisterOp & { readonly key: string };

/** One register for each key, checked key by key. */
export const kv: Model<Value | null, KvOp, RegisterResult> = {
  ...register,
  operationKey: (op) => `${op.key} ${keyOfRegisterOp(op)}`,
  partitionKey: (op) => op.key,
};

function stepRegister(
  state: Value | null,
  op: RegisterOp,
  result: RegisterResult | null,
): Value | null | undefined {
  // A result must be of the same kind as its operation.
  if (result !== null && result.kind !== op.kind) return undefined;
  switch (op.kind) {
    case "read":
      return result?.kind !== "read" || result.value === state ? state : undefined;
    case "write":
      return op.value;
    case "cas": {
      const swaps = state === op.from;
      if (result?.kind === "cas" && result.swapped !== swaps) return undefined;
      return swaps ? op.to : state;
    }
    default:
      return op satisfies never;
  }
}

/** Uses JSON so that 3 and "3" get different keys. */
function keyOfValue(value: Value | null): string {
  return JSON.stringify(value);
}

function keyOfRegisterOp(op: RegisterOp): string {
  switch (op.kind) {
    case "read":
      return "read";
    case "write":
      return `write ${keyOfValue(op.value)}`;
    case "cas":
      return `cas ${keyOfValue(op.from)} ${keyOfValue(op.to)}`;
    default:
      return op satisfies never;
  }
}
