/** Reduces the faults that a seed of the Raft or the cluster simulation has drawn. */
import type { FaultMix as RaftMix } from "../raft/fault-mix.ts";
import type { Scenario } from "../scenarios/scenario.ts";

export interface Reduction {
  /** The kinds of faults to keep. */
  readonly faults?: readonly string[] | undefined;
  /** The duration of the fault phase, in ms. */
  readonly faultMs?: number | undefined;
}

export class AbsentFault extends Error {}

export function formatSimCommand(scenario: string, seed: number, reduction: Reduction): string {
  const { faults, faultMs } = reduction;
  return [
    `script/sim --scenario ${scenario} --from ${seed} --seeds 1`,
    ...(faults === undefined ? [] : [`--faults ${faults.join()}`]),
    ...(faultMs === undefined ? [] : [`--fault-ms ${faultMs}`]),
  ].join(" ");
}

export function reduceRaftMix(mix: RaftMix, { faults, faultMs }: Reduction): RaftMix {
  const kept = keep([...mix.weights.keys()], faults);
  const weights = new Map([...mix.weights].filter(([kind]) => kept.includes(kind)));
  return { ...mix, weights, faultPhaseMs: faultMs ?? mix.faultPhaseMs };
}

export function reduceScenario(scenario: Scenario, { faults, faultMs }: Reduction): Scenario {
  return {
    ...scenario,
    mix(base) {
      const mix = scenario.mix(base);
      return { ...mix, faults: keep(mix.faults, faults), faultMs: faultMs ?? mix.faultMs };
    },
  };
}

function keep<Kind extends string>(
  drawn: readonly Kind[],
  wanted: readonly string[] = drawn,
): readonly Kind[] {
  const absent = wanted.find((name) => !drawn.some((kind) => kind === name));
  if (absent === undefined) return drawn.filter((kind) => wanted.includes(kind));
  throw new AbsentFault(
    `the seed has no fault "${absent}", but only ${[...new Set(drawn)].join(", ")}`,
  );
}
