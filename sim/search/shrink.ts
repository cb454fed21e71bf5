/** Looks for a smaller run with the same failure. */
import { formatSteps, type Step } from "../../soak/episode.ts";
import { shrink } from "../../soak/shrink.ts";
import type { Case, Failure } from "./cases.ts";

const faultMsMin = 500;

export async function shrinkFailure(
  failure: Failure,
  run: (one: Case) => Promise<Failure | null>,
  mayContinue: () => boolean,
): Promise<Failure> {
  const { parts } = failure;
  if (parts === undefined) return failure;
  let smallest = failure;
  const stillFails = async (change: Partial<Case>) => {
    const result = mayContinue() ? await run({ ...smallest.case, ...change }) : null;
    if (result?.summary !== failure.summary) return false;
    smallest = result;
    return true;
  };
  if ("steps" in parts) {
    const replay = async (steps: readonly Step[]) => {
      if (!(await stillFails({ steps: formatSteps(steps) }))) return null;
      return smallest.parts && "steps" in smallest.parts ? smallest.parts : { steps };
    };
    // Even a failure that needs all of its steps is better kept as steps than as a seed.
    await shrink((await replay(parts.steps)) ?? parts, replay, mayContinue);
    return smallest;
  }
  let { faults, faultMs } = parts;
  for (const kind of parts.faults) {
    const others = faults.filter((other) => other !== kind);
    if (others.length > 0 && (await stillFails({ faults: others }))) faults = others;
  }
  for (let cutMs = Math.floor(faultMs / 2); cutMs >= faultMsMin; cutMs = Math.floor(cutMs / 2)) {
    if (await stillFails({ faultMs: faultMs - cutMs })) faultMs -= cutMs;
  }
  return smallest;
}
