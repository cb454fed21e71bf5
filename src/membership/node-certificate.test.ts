/**
 * Tests that a node renews its certificate in time, even if its clock jumps. The tests use a real
 * CA, a fake clock, and managers that respond, fail or are unreachable.
 */
import { expect, test } from "vitest";
import { certificateAuthority, createNodeKey, parseValidity } from "../io/cluster/certificates.ts";
import type { TlsIdentity } from "../io/cluster/listener.ts";
import { after, type InstantMs } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import { silentLog } from "../lib/log.ts";
import { SerialQueue } from "../lib/serial-queue.ts";
import { renewalAt } from "../manager/ca/renewal.ts";
import { createTestClock } from "../manager/testing/clock.ts";
import { NodeCertificate } from "./node-certificate.ts";

const hour = 3_600_000;
const day = 24 * hour;
const subject = { nodeId: "n", clusterId: "c", role: "worker" } as const;

/**
 * Creates a node whose certificate is valid for `lifeMs`, and records the certificates that it
 * receives.
 */
async function node(lifeMs: number, options: { readonly isManager?: boolean } = {}) {
  const clock = createTestClock();
  const root = await certificateAuthority.createRoot(clock.now());
  const state = { answers: true, asked: 0, managerAheadMs: 0 };
  const sign = (csrPem: string) =>
    certificateAuthority.sign(
      root,
      csrPem,
      subject,
      lifeMs,
      after(clock.now(), state.managerAheadMs),
    );
  const { keyPem, csrPem } = await createNodeKey();
  const first = { caPem: root.certificatePem, certificatePem: await sign(csrPem), keyPem };
  const given: TlsIdentity[] = [];
  const changes = new SerialQueue();
  const certificate = new NodeCertificate(first, {
    files: { saveIdentity: async () => {} },
    clock,
    random: { below: (limit) => Math.floor(limit / 2), id: () => "x" },
    log: silentLog,
    changes,
    managers: () => ["m1:2377"],
    async request(_address, _identity, csr) {
      state.asked += 1;
      if (!state.answers) throw failure("unavailable", "nobody is there");
      return { certificatePem: await sign(csr), role: "worker", raftId: null };
    },
    certifyLocally: async (csr) => (options.isManager ? await sign(csr) : null),
    onChange: (identity) => given.push(identity),
  });
  /** Advances the clock, and waits for the work that this triggers. */
  async function pass(ms: number, step = 30_000): Promise<void> {
    for (let left = ms; left > 0; left -= step) {
      await clock.advance(Math.min(step, left));
      await changes.run(async () => {});
    }
  }
  return { certificate, clock, given, state, pass };
}

test("renewalAt is spread between 50% and 80% of the validity period", () => {
  const from = 1_000 * day;
  const life = 90 * day;
  const at = (part: number) =>
    renewalAt((from - hour) as InstantMs, (from + life) as InstantMs, {
      below: (limit) => Math.floor(part * (limit - 1)),
      id: () => "",
    });
  expect(at(0)).toBe(from + life / 2);
  expect(at(1)).toBeGreaterThan(from + life * 0.79);
  expect(at(1)).toBeLessThanOrEqual(from + life * 0.8);
});

test("a short-lived certificate is renewed exactly once before each expiry", async () => {
  const { certificate, given, pass, clock } = await node(hour);
  certificate.startAutoRenewal();
  await pass(0.6 * hour);
  expect(given).toHaveLength(0);
  await pass(0.1 * hour);
  expect(given).toHaveLength(1);
  await pass(1.4 * hour, 60_000);
  expect(given).toHaveLength(3);
  expect(certificate.isExpired).toBe(false);
  expect(parseValidity(certificate.identity.certificatePem).until).toBeGreaterThan(clock.now());
});

test("an immediate renewal is not postponed by the regular schedule", async () => {
  const { certificate, given, state, pass } = await node(90 * day);
  state.answers = false;
  certificate.renewSoon();
  certificate.startAutoRenewal();
  await pass(60_000);
  expect(state.asked).toBeGreaterThan(1);
  state.answers = true;
  await pass(60_000);
  expect(given).toHaveLength(1);
  await pass(10 * 60_000, 60_000);
  expect(given).toHaveLength(1);
});

test.each(["renewSoon", "startAutoRenewal"] as const)(
  "%s does nothing after close, because the key file may belong to another membership",
  async (request) => {
    const { certificate, state, pass } = await node(hour);
    certificate.close();
    certificate[request]();
    await pass(hour);
    expect(state.asked).toBe(0);
  },
);

test("renewal is retried while no manager responds, and expiry is reported until one does", async () => {
  const { certificate, given, state, pass } = await node(hour);
  state.answers = false;
  certificate.startAutoRenewal();
  await pass(1.1 * hour);
  expect(state.asked).toBeGreaterThan(10);
  expect(certificate.isExpired).toBe(true);
  state.answers = true;
  await pass(60_000);
  expect(given).toHaveLength(1);
  expect(certificate.isExpired).toBe(false);
});

test("after downtime or a clock jump, a certificate that is due is renewed at the next check", async () => {
  const { certificate, given, pass, clock } = await node(90 * day);
  certificate.startAutoRenewal();
  await pass(60_000);
  // Timers are not affected by the jump, so only one minute passes for them.
  const now = clock.now;
  clock.now = () => (now() + 80 * day) as InstantMs;
  await pass(60_000);
  expect(given).toHaveLength(1);
});

test("a manager whose certificate has expired issues its own, without another manager", async () => {
  const { certificate, given, state, pass } = await node(hour, { isManager: true });
  state.answers = false;
  await pass(2 * hour, hour);
  expect(certificate.isExpired).toBe(true);
  certificate.startAutoRenewal();
  await pass(1);
  expect(given).toHaveLength(1);
  expect(certificate.isExpired).toBe(false);
  expect(state.asked).toBe(0);
});

test.each([
  [80, false],
  [80, true],
  [200, true],
  [-200, true],
])(
  "the certificate is valid again after a jump by %i days is corrected (manager: %s)",
  async (days, isManager) => {
    const { certificate, given, pass, clock } = await node(90 * day, { isManager });
    certificate.startAutoRenewal();
    clock.jump(days * day);
    await pass(60_000);
    expect(given).toHaveLength(1);
    clock.jump(-days * day);
    await pass(30_000);
    const { from, until } = parseValidity(certificate.identity.certificatePem);
    expect([from <= clock.now(), clock.now() < until]).toEqual([true, true]);
  },
);

test("a certificate from a manager whose clock is ahead is not used", async () => {
  const { certificate, given, state, pass } = await node(90 * day);
  state.managerAheadMs = 60 * day;
  await expect(certificate.renew()).rejects.toThrow("check the clocks of both nodes");
  certificate.renewSoon();
  await pass(60_000);
  expect(given).toHaveLength(0);
  state.managerAheadMs = 0;
  await pass(30_000);
  expect(given).toHaveLength(1);
});

test("a renewal that was requested while the clock was ahead happens after its correction", async () => {
  const { certificate, given, state, pass, clock } = await node(90 * day);
  state.answers = false;
  clock.jump(10 * day);
  certificate.renewSoon();
  await pass(60_000);
  clock.jump(-10 * day);
  state.answers = true;
  await pass(30_000);
  expect(given).toHaveLength(1);
});
