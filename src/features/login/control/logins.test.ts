import { expect, test } from "vitest";
import type { ClockDoubt } from "../../../lib/clock.ts";
import { createTestClock } from "../../../manager/testing/clock.ts";
import { createTestProposer } from "../../../manager/testing/proposer.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { instant } from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import { createStore } from "../../../store/store.ts";
import { controlFeatures } from "../../control-features.ts";
import { clockToleranceMs, loginsMax } from "../model/login.ts";
import { createLoginCleaner, recordLogin } from "./logins.ts";

const identity = { issuer: "corp", subject: "ann", name: "ann" };
const once = { id: "t", noun: "token", validUntil: instant(1_000_000) };

function setUp() {
  const store = createStore(controlFeatures);
  return { store, proposer: createTestProposer(store, createTestClock(0)) };
}

test("a used token is remembered for as long as any manager would accept it, and while the clock is in doubt", () => {
  const { store, proposer } = setUp();
  proposer.commit(recordLogin(store.view(), once, identity, null));
  let doubt: ClockDoubt | null = null;
  const cleaner = createLoginCleaner({ findDoubt: () => doubt });
  const reconcile = (at: number) =>
    cleaner.reconcile("t", store.view(), instant(at), createTestRandom());

  expect([...cleaner.keysAtStart(store.view())]).toEqual(["t"]);
  const { groups, requeueAt } = reconcile(once.validUntil + clockToleranceMs);
  expect(groups).toEqual([]);
  doubt = { kind: "jump", offsetMs: 3_600_000 };
  expect(reconcile(Number(requeueAt))).toEqual({ groups: [], requeueAt: expect.any(Number) });
  expect(() => recordLogin(store.view(), once, identity, null)).toThrow("already been used");
  doubt = null;
  proposer.commit(...reconcile(Number(requeueAt)).groups);
  expect(store.view().table("logins").size).toBe(0);
});

test("two managers cannot both use one token", async () => {
  const { store, proposer } = setUp();
  const groups = [1, 2].map(() => recordLogin(store.view(), once, identity, null));
  expect((await proposer.propose(groups)).results.map(({ ok }) => ok)).toEqual([true, false]);
});

test("the number of logins has a limit", () => {
  const { store, proposer } = setUp();
  const rows = Array.from({ length: loginsMax }, (_, index) =>
    insertRow("logins", { id: String(index), admission: null, keptUntil: once.validUntil }),
  );
  proposer.commit(rows);
  expect(() => recordLogin(store.view(), once, identity, null)).toThrow("limit of 20000 logins");
});
