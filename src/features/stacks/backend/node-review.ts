/** Reviews a change of nodes, as a deployment is reviewed. */

import type { NodeChange } from "../../../backend/nodes.ts";
import { predict } from "../../../daemon/common/predictions.ts";
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Random } from "../../../lib/random.ts";
import type { Steps } from "../../../lib/steps.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import type { View } from "../../../store/types.ts";
import {
  findUnmetConstraints,
  type NodeChanges,
  predictNodeChange,
} from "../control/losses/node-change.ts";
import { describeLoss, type ReviewJson } from "../model/loss.ts";
import { tryPrediction } from "./deployment-warnings.ts";

const unpredicted: ReviewJson = {
  Warnings: ["the swarm is too large for a prediction, so only the constraints were checked"],
  Losses: [],
};

export function reviewNodeChanges(
  store: StoreAccess,
  requested: readonly NodeChange[],
  { clock, random }: { readonly clock: Clock; readonly random: Random },
): Promise<ReviewJson> {
  return predict(store, function* (view): Steps<ReviewJson> {
    const changes = findNodes(view, requested);
    const unmet = yield* findUnmetConstraints(view, changes);
    const prediction = predictNodeChange(view, changes, { now: clock.now(), random });
    const { Warnings, Losses } = (yield* tryPrediction(prediction)) ?? unpredicted;
    // A constraint that no node meets explains a stopped task best.
    const byId = new Map([...Losses, ...unmet].map((loss) => [loss.ID, loss]));
    return { Warnings, Losses: [...byId.values()] };
  });
}

/** Returns the warnings for the response to an update, whose client may not have asked for a review. */
export async function warnAboutNodeChange(
  store: StoreAccess,
  change: NodeChange,
): Promise<readonly string[]> {
  const losses = await store.readAll((view) =>
    findUnmetConstraints(view, findNodes(view, [change])),
  );
  return losses.map(describeLoss);
}

function findNodes(view: View, changes: readonly NodeChange[]): NodeChanges {
  return new Map(changes.map(({ reference, spec }) => [lookUp(view, "nodes", reference).id, spec]));
}
