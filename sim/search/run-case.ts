/** Runs one case in any of the simulators. */

import { allThemes } from "../../soak/edits.ts";
import { formatSteps, parseSteps } from "../../soak/episode.ts";
import { planEpisode } from "../../soak/episode-plan.ts";
import { generalize } from "../../soak/operator.ts";
import {
  runSimulatedEpisode,
  simulatedEdits,
  simulatedSteps,
} from "../../soak/simulator/episode.ts";
import { present } from "../../src/lib/assert.ts";
import { judgeSeed } from "../predictions/proof.ts";
import { runRaftSeed } from "../raft/simulation.ts";
import { findScenario } from "../scenarios/all.ts";
import { runSeed } from "../simulation.ts";
import { type Case, type Failure, isSoak } from "./cases.ts";
import { reduceRaftMix, reduceScenario } from "./reduction.ts";

/** Returns null if the run is clean. An exception is also a failure. */
export async function runCase(one: Case): Promise<Failure | null> {
  try {
    if (one.simulator === "raft") return await runRaft(one);
    if (one.simulator === "predictions") return await runPredictions(one);
    return await (isSoak(one.simulator) ? runSoak(one) : runScenario(one));
  } catch (error) {
    return toFailure(one, error instanceof Error ? String(error.stack) : String(error));
  }
}

function toFailure(one: Case, details: string): Failure {
  return { case: one, summary: generalize(details.split("\n")[0] ?? ""), details };
}

async function runRaft(one: Case): Promise<Failure | null> {
  let parts = { faults: [] as string[], faultMs: 0 };
  const { violation } = await runRaftSeed(one.seed, null, (drawn) => {
    const mix = reduceRaftMix(drawn, one);
    parts = { faults: [...mix.weights.keys()], faultMs: mix.faultPhaseMs };
    return mix;
  });
  return violation === null ? null : { ...toFailure(one, violation), parts };
}

async function runScenario(one: Case): Promise<Failure | null> {
  const scenario = present(findScenario(one.simulator), `the simulator ${one.simulator}`);
  let parts = { faults: [] as string[], faultMs: 0 };
  const { violation } = await runSeed(one.seed, {
    ...scenario,
    mix(base) {
      const mix = reduceScenario(scenario, one).mix(base);
      parts = { faults: [...new Set(mix.faults)], faultMs: mix.faultMs };
      return mix;
    },
  });
  return violation === null ? null : { ...toFailure(one, violation), parts };
}

async function runSoak(one: Case): Promise<Failure | null> {
  const focus = allThemes.find((theme) => one.simulator === `soak-${theme}`);
  const wishes = { focus, disasters: one.simulator === "soak-disasters", canEdit: true };
  const plan = planEpisode(one.seed, wishes, { edits: simulatedEdits, others: simulatedSteps });
  const { broken, steps, transcript } = await runSimulatedEpisode(
    one.steps === undefined ? plan : { ...plan, steps: parseSteps(one.steps) },
  );
  if (broken === null) return null;
  return {
    // A replay skips the steps that no longer apply.
    case: one.steps === undefined ? one : { ...one, steps: formatSteps(steps) },
    summary: broken.summary,
    details: [broken.message, "", ...transcript].join("\n"),
    parts: { steps },
  };
}

/** A prediction that another timing of the nodes fulfills is no failure. */
async function runPredictions(one: Case): Promise<Failure | null> {
  const judged = await judgeSeed(one.seed);
  const position = judged.findIndex(({ verdict }) => verdict === "wrong");
  const wrong = judged[position];
  if (wrong === undefined) return null;
  const { kind, predicted, actual } = wrong;
  const details = `command ${position}: ${JSON.stringify({ predicted, actual }, null, 2)}`;
  return { case: one, summary: `the prediction of a ${kind} is wrong`, details };
}
