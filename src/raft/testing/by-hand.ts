/** Helpers for tests that drive a core manually. */
import { assert } from "../../lib/assert.ts";
import { createRaft } from "../core.ts";
import { RAFT_DEFAULTS } from "../limits.ts";
import type { Entry, MembershipChange, Message, PeerId, RaftCore, SavedState } from "../types.ts";
import { initialSavedState } from "./cluster.ts";
import { seededRandom } from "./seeded-random.ts";

export const ABC: readonly PeerId[] = ["a", "b", "c"];

/** Returns a membership change that affects a single member. */
export function singleChange(
  kind: "add-voter" | "add-learner" | "remove",
  id: PeerId,
): MembershipChange {
  return { changes: [{ kind, id }], transition: "auto" };
}

/** Creates a core that is not connected to any peers. */
export function standaloneCore(id: PeerId, saved: SavedState): RaftCore {
  return createRaft({ ...RAFT_DEFAULTS, id, random: seededRandom(5) }, saved);
}

/** Processes all pending Readys and returns the messages that the core sent. */
export function drain(core: RaftCore): Message[] {
  const sent: Message[] = [];
  while (core.hasReady()) {
    const { messages, messagesAfterAppend } = core.ready();
    sent.push(...messages, ...messagesAfterAppend);
    core.advance();
  }
  return sent;
}

/**
 * Returns the saved state of a voter in the cluster a, b, c. Its entries start at index 2 and have
 * the given terms.
 */
export function savedStateWithLog(terms: readonly number[], commit = 1): SavedState {
  const entries = terms.map(
    (term, i): Entry => ({ index: 2 + i, term, kind: "normal", data: new Uint8Array(1) }),
  );
  const hardState = { term: Math.max(1, ...terms), vote: null, commit };
  return { ...initialSavedState(ABC), hardState, entries };
}

/** Makes `core` (peer a) the leader by simulating b's pre-vote and vote. */
export function electManually(core: RaftCore): void {
  core.campaign();
  drain(core);
  const { term } = core.status();
  core.step({ kind: "prevote-reply", from: "b", to: "a", term: term + 1, granted: true });
  drain(core);
  core.step({ kind: "vote-reply", from: "b", to: "a", term: term + 1, granted: true });
  const { role, term: currentTerm } = core.status();
  assert(
    role === "leader" && currentTerm === term + 1,
    "the core is the leader after the simulated votes",
  );
}
