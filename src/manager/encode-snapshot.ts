/** Encodes the store for a Raft snapshot or a backup, in a form that all managers can read. */
import type { Steps } from "../lib/steps.ts";
import { featureLevels, hasLevel } from "../model/feature-level.ts";
import { snapshotInSteps } from "../store/pinned-reads.ts";
import type { Store } from "../store/types.ts";
import { encodeStoreInSteps } from "../wire/codec.ts";

/** The result has the state of the store at the first step. */
export function* encodeSnapshotInSteps(store: Store): Steps<Uint8Array> {
  // A manager that has not reported its level counts as an earlier release. Once all have this
  // level, `requireManagerCandidate` admits no earlier one.
  const managers = [...store.view().table("nodes").by("manager", "yes")];
  const canPack = managers.every((node) => hasLevel(node, featureLevels.packedSnapshots));
  return yield* encodeStoreInSteps(yield* snapshotInSteps(store), { canPack });
}
