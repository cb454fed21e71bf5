// Checks that a proposal is resent until it is applied, and that its caller never gets a result
// that may be wrong. The tests use a scripted core and a manual clock.

import { expect, test } from "vitest";
import type { ProposeResult, RaftCore } from "../raft/types.ts";
import { insertRow } from "../store/actions.ts";
import type { ActionGroup, Committed } from "../store/types.ts";
import { decodeBody } from "../wire/codec.ts";
import {
  entryBytesMax,
  proposalsMax,
  proposeResendMs,
  proposeTimeoutMs,
  tickMs,
} from "./limits.ts";
import { createProposals, type Proposals } from "./raft-proposals.ts";
import { createTestClock, type TestClock } from "./testing/clock.ts";
import { createTestRandom } from "./testing/random.ts";
import { testNode } from "./testing/rows.ts";

class Bench {
  readonly clock: TestClock = createTestClock();
  readonly handedOver: Uint8Array[] = [];
  result: ProposeResult = { ok: true, index: null, term: null };
  term = 1;
  readonly proposals: Proposals;

  constructor() {
    const core = {
      propose: (data: Uint8Array) => {
        if (this.result.ok) this.handedOver.push(data);
        return this.result;
      },
      status: () => ({ term: this.term, role: "leader" }),
    } as unknown as RaftCore;
    this.proposals = createProposals({
      core,
      clock: this.clock,
      random: createTestRandom(),
      wake: () => {},
    });
  }

  /** Applies the most recently proposed entry. */
  apply(): void {
    const body = decodeBody(this.handedOver.at(-1) ?? new Uint8Array());
    this.proposals.applied({ proposalId: body.proposalId } as Committed);
  }
}

const groups: readonly ActionGroup[] = [[insertRow("nodes", testNode("n1"))]];

test("resolves when its entry is applied, and leaves no timer", async () => {
  const bench = new Bench();
  const write = bench.proposals.propose(groups);
  bench.apply();
  await write;
  expect(bench.clock.pending).toBe(0);
});

test("waits for a leader, and is sent as soon as there is one", async () => {
  const bench = new Bench();
  bench.result = { ok: false, reason: "no-leader", leader: null };
  const write = bench.proposals.propose(groups);
  await bench.clock.advance(5 * tickMs);
  expect(bench.handedOver).toHaveLength(0);
  bench.result = { ok: true, index: 7, term: 1 };
  await bench.clock.advance(tickMs);
  expect(bench.handedOver).toHaveLength(1);
  bench.apply();
  await write;
});

test("an entry in this leader's own log is not proposed twice in one term", async () => {
  const bench = new Bench();
  bench.result = { ok: true, index: 7, term: 1 };
  const write = bench.proposals.propose(groups);
  await bench.clock.advance(3 * proposeResendMs);
  expect(bench.handedOver).toHaveLength(1);
  bench.term = 2;
  await bench.clock.advance(proposeResendMs);
  expect(bench.handedOver).toHaveLength(2);
  bench.apply();
  await write;
});

test("a leader's own decision is not proposed again in a later term", async () => {
  const bench = new Bench();
  bench.result = { ok: true, index: 7, term: 1 };
  const lost = expect(bench.proposals.propose(groups, 1)).rejects.toThrow("leadership was lost");
  bench.term = 2;
  await bench.clock.advance(proposeResendMs);
  await lost;
  expect(bench.handedOver).toHaveLength(1);
});

test("a forwarded proposal that a snapshot may cover has an unknown outcome and is not resent", async () => {
  const bench = new Bench();
  const handed = bench.proposals.propose(groups);
  bench.result = { ok: false, reason: "no-leader", leader: null };
  const waits = bench.proposals.propose(groups);
  const unknown = expect(handed).rejects.toMatchObject({
    code: "unavailable",
    message: expect.stringContaining("unknown"),
  });
  bench.proposals.onSnapshotInstalled();
  await unknown;
  // The other proposal had not been sent yet, so it continues.
  bench.result = { ok: true, index: null, term: null };
  await bench.clock.advance(tickMs);
  bench.apply();
  await waits;
});

test("after a timeout, the error states whether the outcome is known", async () => {
  const bench = new Bench();
  const handed = bench.proposals.propose(groups);
  const unknown = expect(handed).rejects.toThrow(/whether it was written is unknown/);
  await bench.clock.advance(proposeTimeoutMs + proposeResendMs);
  await unknown;
  bench.result = { ok: false, reason: "no-leader", leader: null };
  const never = bench.proposals.propose(groups);
  const refused = expect(never).rejects.toThrow(/^rpc error: .* does not have a leader/);
  await bench.clock.advance(proposeTimeoutMs + tickMs);
  await refused;
});

test("rejects proposals that are too large, too many, or cannot be written now", async () => {
  const bench = new Bench();
  const large = [[insertRow("nodes", testNode("x".repeat(entryBytesMax)))]];
  await expect(bench.proposals.propose(large)).rejects.toMatchObject({ code: "invalid" });
  bench.result = { ok: false, reason: "log-full", leader: "a" };
  await expect(bench.proposals.propose(groups)).rejects.toThrow("log-full");
  bench.result = { ok: true, index: null, term: null };
  const many = Array.from({ length: proposalsMax }, () => bench.proposals.propose(groups));
  await expect(bench.proposals.propose(groups)).rejects.toThrow(String(proposalsMax));
  const all = Promise.allSettled(many);
  bench.proposals.rejectAll(new Error("over") as never);
  expect((await all).every(({ status }) => status === "rejected")).toBe(true);
  expect(bench.clock.pending).toBe(0);
});
