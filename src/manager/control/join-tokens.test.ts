/**
 * Checks that a join token is never used more often than its limit allows, and that invalid tokens
 * are rejected.
 */
import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import type { JoinTokenSpec } from "../../model/join-token.ts";
import { instant } from "../../model/testing/rows.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { verifyJoinToken } from "../ca/join-token.ts";
import { requireCluster } from "../common/lookup.ts";
import { createTestClock } from "../testing/clock.ts";
import { createTestProposer } from "../testing/proposer.ts";
import { createTestRandom } from "../testing/random.ts";
import { testCluster } from "../testing/rows.ts";
import { createJoinToken, removeJoinToken, useJoinToken } from "./join-tokens.ts";

const now = instant(1_000);
const spec: JoinTokenSpec = {
  role: "worker",
  expiresAt: null,
  usesMax: 1,
  labels: { disk: "ssd" },
  availability: null,
};

function setUp() {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  const random = createTestRandom();
  const cluster = testCluster();
  const rootCa = { ...cluster.rootCa, digest: "d".repeat(50) };
  proposer.commit([insertRow("clusters", { ...cluster, rootCa })]);
  const create = (changed: Partial<JoinTokenSpec> = {}) => {
    const customToken = createJoinToken(store.view(), { ...spec, ...changed }, random, now);
    proposer.commit(customToken.group);
    return customToken.token;
  };
  return { store, proposer, create };
}

test("a token admits only its number of nodes, even if two join concurrently", () => {
  const { store, proposer, create } = setUp();
  const { token } = create();
  const seen = requireCluster(store.view());
  const { customToken, role } = verifyJoinToken(seen, token, now);
  if (customToken === null) throw new Error("the token is not known");
  expect([role, customToken.labels]).toEqual(["worker", { disk: "ssd" }]);
  const [first, second] = [useJoinToken(seen, customToken), useJoinToken(seen, customToken)];
  proposer.commit(first);
  expect(() => proposer.commit(second)).toThrow('"reason":"stale"');
  expect(() => verifyJoinToken(requireCluster(store.view()), token, now)).toThrow(
    "the token is used up",
  );
});

test("a removed token admits no node", () => {
  const { store, proposer, create } = setUp();
  const { id, token } = create({ usesMax: null });
  expect(() => removeJoinToken(store.view(), "nope")).toThrow("join token nope not found");
  proposer.commit(removeJoinToken(store.view(), id.slice(0, 10)).group);
  expect(() => verifyJoinToken(requireCluster(store.view()), token, now)).toThrow(
    "secret matches neither",
  );
});

test("the number of tokens is limited, and invalid tokens are dropped to make room", () => {
  const { store, create } = setUp();
  for (let count = 0; count < 100; count += 1) create({ expiresAt: instant(2_000) });
  expect(() => create()).toThrow("there are 100 already");
  const later = createJoinToken(store.view(), spec, createTestRandom(7), instant(2_000));
  expect(later.token.uses).toBe(0);
  expect(() => create({ expiresAt: now })).toThrow("would have expired already");
  expect(() => create({ usesMax: 1.5 })).toThrow("not a valid number of uses");
});
