// Checks that nodes always have the secret that others send with, and that secrets known to removed
// nodes are soon replaced.
import { expect, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import { after, type InstantMs } from "../lib/clock.ts";
import type { StoredNetworkSecrets } from "../model/encryption.ts";
import { aNetwork } from "../model/testing/rows.ts";
import { insertRow, removeRow, updateRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import { networkSecretsController } from "./network-secrets.ts";
import { createTestClock } from "./testing/clock.ts";
import { createTestProposer } from "./testing/proposer.ts";
import { createTestRandom } from "./testing/random.ts";
import { testCluster } from "./testing/rows.ts";

const hourMs = 3_600_000;
const plain = aNetwork("plain");
const encrypted = aNetwork("enc", {
  vni: 4100,
  subnet: "10.0.9.0/24",
  spec: { ...plain.spec, name: "enc", driverOptions: { encrypted: "" } },
});

function setUp() {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  const random = createTestRandom();
  proposer.commit([insertRow("clusters", testCluster())]);
  const cluster = () => [...store.view().table("clusters").all()][0] ?? expect.fail("a cluster");
  /** Reconciles once, and returns the secrets and the requeue time. */
  const reconcile = (now: InstantMs) => {
    const decision = networkSecretsController.reconcile("secrets", store.view(), now, random);
    for (const group of decision.groups) proposer.commit(group);
    return { at: decision.requeueAt, secrets: cluster().networkSecrets ?? null };
  };
  return { store, proposer, cluster, reconcile };
}

function numbers(secrets: StoredNetworkSecrets | null): readonly number[] {
  return secrets?.secrets.map(({ number }) => number) ?? [];
}

test("secrets are created with the first encrypted network and deleted with the last", () => {
  const { store, proposer, reconcile } = setUp();
  const now = 1_000 as InstantMs;
  proposer.commit([insertRow("networks", plain)]);
  expect(reconcile(now)).toEqual({ at: null, secrets: null });
  proposer.commit([insertRow("networks", encrypted)]);
  const { secrets } = reconcile(now);
  expect(secrets).toMatchObject({ sending: 1, changedAt: now });
  expect(numbers(secrets)).toEqual([1, 2]);
  const texts = secrets?.secrets.map(({ secret }) => secret) ?? [];
  expect(new Set(texts).size).toBe(2);
  for (const text of texts) expect(text).toMatch(/^[0-9a-f]{64}$/);
  const row = store.view().table("networks").get("enc") ?? expect.fail("the network");
  proposer.commit([removeRow("networks", row)]);
  expect(reconcile(now).secrets).toBeNull();
});

test("every 12 hours, the sending secret changes to one that all nodes already have", () => {
  const { proposer, reconcile } = setUp();
  proposer.commit([insertRow("networks", encrypted)]);
  let now = 1_000 as InstantMs;
  let before = reconcile(now).secrets;
  for (let round = 2; round < 6; round++) {
    const due = reconcile(after(now, 1)).at ?? expect.fail("it is renewed some time");
    expect(due - now).toBe(12 * hourMs);
    now = due;
    const { secrets } = reconcile(now);
    expect(secrets?.sending).toBe(round);
    expect(numbers(secrets)).toEqual([round - 1, round, round + 1]);
    // A node that has missed the change still sends with a valid secret, and has the one that the
    // others send with.
    expect(numbers(secrets)).toContain(before?.sending);
    expect(before?.secrets).toContainEqual(secrets?.secrets.at(-2));
    before = secrets;
  }
});

test("after a node was removed, all secrets that it knew are replaced within minutes", () => {
  const { proposer, cluster, reconcile } = setUp();
  proposer.commit([insertRow("networks", encrypted)]);
  let now = 1_000 as InstantMs;
  const known = reconcile(now).secrets?.secrets ?? [];
  now = after(now, hourMs);
  proposer.commit([updateRow("clusters", cluster(), { removedNodes: ["gone"] })]);
  const first = now;
  for (;;) {
    const { at, secrets } = reconcile(now);
    const isSafe = secrets?.secrets.every((one) => !known.includes(one)) ?? false;
    if (isSafe && at !== null) {
      expect(at - now).toBeGreaterThan(11 * hourMs);
      break;
    }
    now = at ?? after(now, 1);
    expect(now - first).toBeLessThan(5 * 60_000);
  }
});
