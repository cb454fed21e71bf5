/** Tests which names use the certificate of a wildcard. */
import { describe, expect, test } from "vitest";
import { after } from "../../../../lib/clock.ts";
import { testService } from "../../../../manager/testing/rows.ts";
import { featureLevels } from "../../../../model/feature-level.ts";
import { aDescription, aNode } from "../../../../model/testing/rows.ts";
import { insertRow, removeRow } from "../../../../store/actions.ts";
import { aCertificate, routedSpec } from "../../control/testing/route-fixture.ts";
import type { Certificate } from "../../model/host.ts";
import { decideHold } from "../decisions/kept-certificate.ts";
import { decideWildcard } from "../decisions/wildcard.ts";
import { dayMs, minuteMs } from "../limits.ts";
import { IssuerFixture } from "../testing/issuer-fixture.ts";
import { hasPebble } from "../testing/pebble.ts";
import { addJob, createSwarm, dns, http, sites, usePebble } from "../testing/pebble-swarm.ts";

const directory = "https://ca.test/dir";
const staging = "https://staging.ca.test/dir";
const origins = {
  acme: { kind: "acme", directory },
  staging: { kind: "acme", directory: staging },
  public: { kind: "secret", secretId: "s", isPublic: true },
  private: { kind: "secret", secretId: "s" },
  internal: { kind: "internal" },
} as const;

interface Case {
  readonly wildcard: keyof typeof origins;
  readonly wildcardDays?: number;
  readonly own?: keyof typeof origins;
  readonly ownDays?: number;
  readonly stack?: string;
  readonly name?: string;
  readonly isStaged?: true;
  /** True if a deployer works on the stack of the wildcard. */
  readonly hasDeployer?: true;
}

/** No issuer runs in this swarm. */
function arrange({
  wildcard,
  wildcardDays,
  own,
  ownDays,
  stack = "shop",
  name = "a.w.test",
  isStaged,
  hasDeployer,
}: Case) {
  const fixture = new IssuerFixture();
  const now = fixture.clock.now();
  const create = (kind: keyof typeof origins, chainPem: string, days = 80): Certificate => ({
    ...aCertificate(origins[kind], now + days * dayMs),
    notBefore: after(now, (days - 90) * dayMs),
    chainPem,
  });
  fixture.setAcme({ directory: isStaged ? staging : directory });
  fixture.addHost("*.w.test", dns, "shop");
  const rights = { stacks: [hasDeployer ? "shop" : stack], shares: [], ports: [], grants: [] };
  const spec = { name: "ana", role: "deployer", ...rights } as const;
  fixture.proposer.commit([insertRow("users", { id: "ana", spec, certificates: [] })]);
  fixture.update("*.w.test", { certificate: create(wildcard, "WILDCARD", wildcardDays) });
  fixture.addHost(name, http, stack);
  if (own) fixture.update(name, { certificate: create(own, "OWN", ownDays) });
  const isTaken = () =>
    decideWildcard(fixture.store.view(), fixture.host(name), now)?.changes.certificate?.chainPem ===
    "WILDCARD";
  return { fixture, isTaken, now };
}

test.for<[Case, boolean]>([
  [{ wildcard: "acme" }, true],
  [{ wildcard: "acme", stack: "preview" }, true],
  [{ wildcard: "acme", name: "w.test" }, false],
  [{ wildcard: "acme", name: "b.a.w.test" }, false],
  [{ wildcard: "acme", wildcardDays: 14 }, false],
  [{ wildcard: "acme", own: "acme" }, false],
  [{ wildcard: "acme", own: "acme", ownDays: 29 }, true],
  [{ wildcard: "acme", own: "staging" }, true],
  [{ wildcard: "public" }, true],
  [{ wildcard: "public", stack: "preview" }, true],
  [{ wildcard: "public", stack: "preview", hasDeployer: true }, false],
  [{ wildcard: "acme", stack: "preview", hasDeployer: true }, true],
  [{ wildcard: "private", stack: "preview" }, false],
  [{ wildcard: "private" }, false],
  [{ wildcard: "internal" }, false],
  [{ wildcard: "staging" }, false],
  [{ wildcard: "staging", isStaged: true }, true],
  [{ wildcard: "staging", isStaged: true, own: "acme", ownDays: 5 }, false],
])("with %j, the name takes the wildcard's certificate", ([setting, expected]) => {
  expect(arrange(setting).isTaken()).toBe(expected);
});

test("no name takes it while a manager of an earlier release would replace the copy", () => {
  const { fixture, isTaken } = arrange({ wildcard: "acme" });
  const description = aDescription({ featureLevel: featureLevels.frontDoor - 1 });
  const manager = { raftId: "r", address: "192.0.2.2:2377" };
  fixture.proposer.commit([insertRow("nodes", aNode("old", { description, manager }))]);
  expect(isTaken()).toBe(false);
});

test("a staging server does not replace the public certificate of a secret unasked", () => {
  const { fixture, now } = arrange({ wildcard: "internal", own: "public" });
  const host = fixture.host("a.w.test");
  expect(decideHold(host, staging, now)?.changes.issuance?.reason).toContain("is a staging server");
  expect(decideHold(host, directory, now)).toBeNull();
  expect(decideHold({ ...host, renewalRequestedAt: now }, staging, now)).toBeNull();
});

test("a name of the swarm's CA uses its wildcard until its label chooses", async () => {
  const fixture = new IssuerFixture().start();
  for (const name of ["a.w.test", "*.w.test"]) fixture.addHost(name, { kind: "internal" });
  const { serial } = await fixture.certificate("*.w.test");
  const copy = await fixture.until(
    "a.w.test",
    ({ certificate: one }) => one?.serial === serial && one,
  );
  const spec = routedSpec("web", "a.w.test:80", { "shoal.http.tls": "internal" });
  fixture.proposer.commit([insertRow("services", testService("web", spec))]);
  expect((await fixture.certificate("a.w.test", copy)).wildcard).toBeUndefined();
});

describe.skipIf(!hasPebble)("with Pebble", () => {
  usePebble();

  test("a name waits for its wildcard, follows its renewal, and has a certificate after its removal", async () => {
    const fixture = createSwarm("a.follow.test");
    addJob(fixture);
    fixture.addHost("*.follow.test", dns);
    const first = await fixture.start().certificate("a.follow.test");
    fixture.store.watch(() => expect(fixture.host("a.follow.test").certificate).not.toBeNull());
    expect(first).toEqual({
      ...fixture.host("*.follow.test").certificate,
      wildcard: "*.follow.test",
    });
    fixture.update("*.follow.test", { renewalRequestedAt: fixture.clock.now() });
    const second = await fixture.certificate("a.follow.test", first);
    expect([second.wildcard, fixture.orderCount]).toEqual(["*.follow.test", 2]);
    fixture.proposer.commit([removeRow("httpHosts", fixture.host("*.follow.test"))]);
    expect((await fixture.certificate("a.follow.test", second)).wildcard).toBeUndefined();
  });

  test("the names of other stacks wait for a wildcard whose order is pending, and order nothing", async () => {
    const fixture = createSwarm();
    const names = [1, 2, 3].map((number) => `pr-${number}.wait.test`);
    for (const name of names) {
      sites.set(name, fixture);
      fixture.addHost(name, http, name);
    }
    addJob(fixture);
    fixture.addHost("*.wait.test", dns, "");
    fixture.start();
    for (const name of names)
      expect((await fixture.certificate(name)).wildcard).toBe("*.wait.test");
    expect(fixture.orderCount).toBe(1);
  });

  test("a name orders its own certificate if its wildcard gets none, or is about to expire", async () => {
    const fixture = createSwarm("a.late.test");
    fixture.addHost("*.late.test", dns);
    await fixture.start().certificate("a.late.test");
    let outcome: "complete" | "failed" = "complete";
    addJob(fixture, () => outcome);
    const { notAfter } = await fixture.certificate("*.late.test");
    sites.set("b.late.test", fixture);
    fixture.addHost("b.late.test", http, "preview");
    const copy = await fixture.certificate("b.late.test");
    expect([copy.wildcard, fixture.host("a.late.test").certificate?.wildcard]).toEqual([
      "*.late.test",
      undefined,
    ]);
    outcome = "failed";
    fixture.clock.jumpedMs = notAfter - dayMs - Date.now();
    fixture.clock.skip(minuteMs);
    expect((await fixture.certificate("b.late.test", copy)).wildcard).toBeUndefined();
  });
});
