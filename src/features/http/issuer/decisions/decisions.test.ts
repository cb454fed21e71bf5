import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { InstantMs } from "../../../../lib/clock.ts";
import { testDescription } from "../../../../manager/testing/rows.ts";
import { currentLevel } from "../../../../model/feature-level.ts";
import { RouteFixture, routedSpec } from "../../control/testing/route-fixture.ts";
import type { AcmeOrigin, Certificate, HttpHost } from "../../model/host.ts";
import { dayMs, hourMs, minuteMs } from "../limits.ts";
import {
  type FailedAttempt,
  followClock,
  getAttemptTime,
  noIssuance,
  recordFailure,
  settle,
} from "./attempts.ts";
import { decideHold } from "./kept-certificate.ts";
import { explainProbes, listEntries, mayProbe, type ProbeResult } from "./name-check.ts";
import { getRenewalTime } from "./renewal.ts";

const day = (count: number) => ((1000 + count) * dayMs) as InstantMs;
const failed: FailedAttempt = {
  kind: "validation",
  message: "no",
  retryAfterMs: null,
  checkProblem: null,
  directory: "ca",
  inputs: 0,
};

describe("a certificate for days 0 to 90, after the ACME directory has changed", () => {
  const refused = (directory: string) =>
    recordFailure(noIssuance, { ...failed, directory }, day(2));
  const requested = { renewalRequestedAt: day(1) };
  test.each<[string, string, string, number, Partial<HttpHost>, number | null]>([
    ["is kept until it is due", "ca", "other", 5, {}, 60],
    ["is replaced when it is due", "ca", "other", 60, {}, null],
    ["is kept from a staging server until it expires", "ca", "staging", 60, {}, 90],
    ["is replaced by a staging server when it has expired", "ca", "staging", 90, {}, null],
    ["is replaced at once if a staging server issued it", "staging", "ca", 5, {}, null],
    ["is replaced on request", "ca", "staging", 5, requested, null],
    [
      "is replaced on a request that the new server delays",
      "ca",
      "other",
      5,
      { ...requested, issuance: refused("other") },
      null,
    ],
    [
      "is kept if the request has failed at the old server",
      "ca",
      "staging",
      5,
      { ...requested, issuance: refused("ca") },
      60,
    ],
  ])("%s", (_, issuer, directory, today, fields, keptUntil) => {
    const origin = { kind: "acme", directory: issuer };
    const certificate = { notBefore: day(0), notAfter: day(90), origin };
    const host = {
      certificate,
      source: { kind: "acme-http" },
      issuance: null,
      renewalRequestedAt: null,
      ...fields,
    } as HttpHost;
    expect(decideHold(host, directory, day(today))?.until ?? null).toBe(
      keptUntil && day(keptUntil),
    );
  });
});

describe("the renewal of a certificate for days 0 to 90", () => {
  test.each<[string, Partial<AcmeOrigin>, number, InstantMs]>([
    ["is at two thirds", { obtainedAt: day(0) }, 1, day(60)],
    ["follows ARI", { obtainedAt: day(0), renewAt: day(70) }, 1, day(70)],
    [
      "is before the expiry, whatever ARI says",
      { obtainedAt: day(0), renewAt: day(99) },
      1,
      day(81),
    ],
    ["is not at once", { obtainedAt: day(0), renewAt: day(-1) }, 0, (day(0) + hourMs) as InstantMs],
    ["counts the age if the clock is ahead", { obtainedAt: day(365) }, 365, day(425)],
    ["is as usual once that clock is corrected", { obtainedAt: day(365) }, 1, day(60)],
    ["counts the age if the clock is behind", { obtainedAt: day(-365) }, -365, day(-305)],
  ])("%s", (_, fields, today, expected) => {
    const origin = { kind: "acme", directory: "ca", ...fields };
    const certificate = { notBefore: day(0), notAfter: day(90), origin } as Certificate;
    expect(getRenewalTime(certificate, day(today))).toBe(expected);
  });
});

describe("the next attempt", () => {
  test("never allows a fifth failed validation in an hour, whatever the user does", async () => {
    const step = fc.record({
      waitMs: fc.nat(20 * minuteMs),
      inputs: fc.nat(3),
      passes: fc.boolean(),
    });
    await fc.assert(
      fc.property(fc.array(step, { minLength: 20, maxLength: 60 }), (steps) => {
        let [issuance, now] = [noIssuance, day(0)];
        const failures: number[] = [];
        for (const { waitMs, inputs, passes } of steps) {
          now = getAttemptTime(issuance, "ca", inputs, (now + waitMs) as InstantMs);
          issuance = passes
            ? (settle(issuance, now) ?? noIssuance)
            : recordFailure(issuance, { ...failed, inputs }, now);
          if (!passes) failures.push(now);
          expect(failures.filter((at) => at > now - hourMs).length).toBeLessThan(5);
        }
      }),
    );
  });

  test("follows an outage after 5 seconds, and at least every 15 minutes", () => {
    const outage = { ...failed, kind: "outage" } as const;
    let issuance = noIssuance;
    const delay = (attempt: FailedAttempt) => {
      issuance = recordFailure(issuance, attempt, day(0));
      return Number(issuance.nextAttemptAt) - day(0);
    };
    const delays = Array.from({ length: 2000 }, () => delay(outage));
    expect([...delays.slice(0, 3), delays.at(-1)]).toEqual([5000, 10_000, 20_000, 15 * minuteMs]);
    expect(delay(failed)).toBe(minuteMs);
  });

  test("waits for Retry-After even if the settings change, but not at another CA", () => {
    const issuance = recordFailure(noIssuance, { ...failed, retryAfterMs: dayMs }, day(0));
    expect(getAttemptTime(issuance, "ca", 1, day(0))).toBe(day(1));
    expect(getAttemptTime(issuance, "other", 1, day(0))).toBe(day(0));
  });

  test("is no further away after the clock was set back", () => {
    const issuance = recordFailure(noIssuance, { ...failed, retryAfterMs: dayMs }, day(365));
    expect(getAttemptTime(followClock(issuance, day(0)), "ca", 0, day(0))).toBe(day(1));
  });
});

describe("the check of a name", () => {
  const known = new Set(["192.0.2.1", "fd00::1"]);
  const entries = { serving: ["192.0.2.1"], known, httpPort: 80 };
  test.each<[Record<string, ProbeResult | null>, string | null]>([
    [{}, "a.test has no DNS record; point it to an entry node"],
    [
      { "192.0.2.1": "answered", "192.0.2.9": "closed" },
      "a.test points to 192.0.2.9, which is not an entry node",
    ],
    [
      { "192.0.2.1": "closed" },
      "a.test points to 192.0.2.1, but its port 80 is closed; check its firewall",
    ],
    [
      { "2001:db8::1": "wrong-answer" },
      "a.test points to 2001:db8::1, where no entry node answers",
    ],
    [{ "192.0.2.9": "answered", "2001:db8::1": "unknown" }, null],
    [{ "192.0.2.1": "unknown", "fd00::1": "answered" }, null],
    [
      { "fd00::1": "closed" },
      "a.test points to fd00::1, but its port 80 is closed; check its firewall",
    ],
  ])("explains %j", (results, expected) => {
    expect(explainProbes("a.test", new Map(Object.entries(results)), entries)).toBe(expected);
  });

  test("knows an entry node's addresses of both families", async () => {
    const fixture = new RouteFixture();
    const httpProxy = { isServing: true, problem: null };
    const description = testDescription({
      featureLevel: currentLevel,
      httpProxy,
      otherAddresses: ["fd00::7"],
    });
    fixture.cluster.setNode("n1", { description });
    await fixture.put(routedSpec("web", "a.test:80"));
    const listed = listEntries(fixture.view);
    expect(["fd00::7", "fd00::8"].filter((ip) => mayProbe(ip, listed))).toEqual(["fd00::7"]);
  });

  test("leaves out addresses of the leader's own host and link", () => {
    const addresses = ["127.0.0.1", "0.0.0.0", "169.254.1.1", "::1", "fe80::1", "192.0.2.9"];
    expect(addresses.filter((address) => mayProbe(address, entries))).toEqual(["192.0.2.9"]);
  });
});
