/** The initial saved state of a peer that creates or joins a cluster. */
import { assert } from "../lib/assert.ts";
import { isPeerId } from "./limits.ts";
import { encodeMembershipChange } from "./membership.ts";
import type { PeerId, SavedState } from "./types.ts";

/**
 * The state of a joining manager, which has no log and no membership. It votes and campaigns only
 * after the leader has made it a voter.
 */
export const EMPTY_STATE: SavedState = {
  hardState: { term: 0, vote: null, commit: 0 },
  snapshot: null,
  entries: [],
};

/**
 * Returns the state of a new cluster's first manager: a log with one committed entry that makes
 * `id` the only voter. Save the hard state and the entries before calling createRaft. Peers that
 * join later receive this entry through normal replication.
 */
export function bootstrap(id: PeerId): SavedState {
  assert(isPeerId(id), "the first manager has a PeerId");
  const data = encodeMembershipChange({ changes: [{ kind: "add-voter", id }], transition: "auto" });
  return {
    hardState: { term: 1, vote: null, commit: 1 },
    snapshot: null,
    entries: [{ index: 1, term: 1, kind: "membership", data }],
  };
}
