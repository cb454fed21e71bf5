/** The setting with which tests shorten the waits on `policyClock`. It is not for users. */
import { type Clock, withPolicySpeed } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";

export const policySpeedVariable = "SHOAL_TEST_POLICY_SPEED";
const speedMax = 100;

/** Returns the clock itself unless the variable is set. */
export function applyPolicySpeed(clock: Clock, environment: NodeJS.ProcessEnv): Clock {
  const text = environment[policySpeedVariable];
  if (text === undefined) return clock;
  const speed = Number(text);
  if (Number.isInteger(speed) && speed >= 1 && speed <= speedMax)
    return withPolicySpeed(clock, speed);
  throw failure(
    "invalid",
    `reading ${policySpeedVariable}: "${text}" is not a whole number from 1 to ${speedMax}; unset it, because it is only for tests`,
  );
}
