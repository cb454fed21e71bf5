/** Warns about placement constraints that no node can meet because their key is unknown. Docker accepts them, so they are not errors. */
import type { Constraint } from "../model/constraint.ts";

const knownKeys = ["id", "hostname", "ip", "role", "platform.os", "platform.arch"].map(
  (key) => `node.${key}`,
);
const warningsMax = 20;
const keyLengthMax = 64;

export function constraintWarnings(constraints: readonly Constraint[]): string[] {
  return constraints
    .filter(
      ({ key }) =>
        !knownKeys.includes(key.toLowerCase()) && !/^(node|engine)\.labels\../i.test(key),
    )
    .slice(0, warningsMax)
    .map(
      ({ key }) =>
        `the constraint key "${key.slice(0, keyLengthMax)}" is unknown, so no node matches it; use ${knownKeys.join(", ")}, node.labels.NAME or engine.labels.NAME`,
    );
}
