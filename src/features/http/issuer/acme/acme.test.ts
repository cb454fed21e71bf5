/** Tests the issuer against Pebble on the loopback interface. */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { describe, expect, test } from "vitest";
import { getHttpState } from "../../control/lookup.ts";
import { systemProbe } from "../adapters/name-probe.ts";
import { dayMs, hourMs, jobRunMs, minuteMs, ordersMax } from "../limits.ts";
import { IssuerFixture, respond } from "../testing/issuer-fixture.ts";
import { hasPebble } from "../testing/pebble.ts";
import {
  addJob,
  createSwarm,
  dns,
  getProxyPort,
  http,
  isNewOrder,
  pebble,
  problem,
  readPayload,
  sites,
  usePebble,
} from "../testing/pebble-swarm.ts";

const listActions = (runs: readonly Record<string, string>[]) =>
  runs.map((env) => env["ACME_ACTION"] ?? "none").join(" ");

describe.skipIf(!hasPebble)("with Pebble", () => {
  usePebble();

  test.each(["http", "dns"])(
    "there is one %s order, wherever the leader crashes",
    async (kind) => {
      const order = async (crashPoint: number) => {
        const name = `${kind}${crashPoint}.crash.test`;
        const fixture = kind === "http" ? createSwarm(name) : createSwarm();
        const runs = kind === "dns" ? addJob(fixture) : null;
        if (runs !== null) fixture.addHost(name, dns);
        fixture.crashPoint = crashPoint;
        await fixture.start().until(name, (host) => host.certificate && host.issuance === null);
        fixture.stop();
        expect(fixture.orderCount, `the orders after a crash at ${crashPoint}`).toBe(1);
        if (runs !== null) expect(listActions(runs)).toBe("none present cleanup");
        return fixture.pointCount;
      };
      const before = pebble.orderCount;
      const points = Array.from({ length: await order(-1) }, (_, point) => point);
      expect(points.length).toBeGreaterThan(25);
      await Promise.all(points.map(order));
      await expect.poll(() => pebble.orderCount - before).toBe(points.length + 1);
    },
    120_000,
  );

  test("an order is found on a later page of the account's list", async () => {
    const names = Array.from({ length: 7 }, (_, index) => `page${index}.test`);
    const fixture = createSwarm(...names).start();
    for (const name of names) await fixture.certificate(name);
    fixture.intercept = async (request, send) => {
      const response = await send();
      return isNewOrder(request) ? problem(500, "serverInternal") : response;
    };
    const before = pebble.orderCount;
    sites.set("last.test", fixture);
    fixture.addHost("last.test", http);
    await fixture.reason("last.test", /has failed: serverInternal$/);
    fixture.clock.skip(5_000);
    await fixture.certificate("last.test");
    expect(pebble.orderCount - before).toBe(1);
  });

  test("a request, a new source and the age each get a new certificate and key", async () => {
    const fixture = createSwarm("renew.test").start();
    const first = await fixture.certificate("renew.test");
    expect(new X509Certificate(first.chainPem).checkHost("renew.test")).toBe("renew.test");
    fixture.setAcme({ email: "ops@example.com" });
    fixture.update("renew.test", { renewalRequestedAt: fixture.clock.now() });
    const second = await fixture.certificate("renew.test", first);
    expect(second.keyPem).not.toBe(first.keyPem);
    expect(fixture.host("renew.test")).toMatchObject({ renewalRequestedAt: null, issuance: null });
    expect(getHttpState(fixture.store.view()).account?.registration?.email).toBe("ops@example.com");
    addJob(fixture);
    fixture.update("renew.test", { source: dns });
    const third = await fixture.certificate("renew.test", second);
    await fixture.until("renew.test", ({ issuance }) => issuance === null);
    fixture.clock.jumpedMs = (third.notAfter - third.notBefore) * 0.67;
    fixture.clock.skip(minuteMs);
    await fixture.certificate("renew.test", third);
    expect(fixture.orderCount).toBe(4);
  });

  test("a certificate outlasts its directory, until it is due or its renewal is requested", async () => {
    const names = ["asked.test", "due.test"];
    const fixture = createSwarm(...names).start();
    const [asked, due] = await Promise.all(names.map((name) => fixture.certificate(name)));
    const directory = `${pebble.directory}?second`;
    fixture.setAcme({ directory });
    fixture.update("asked.test", { renewalRequestedAt: fixture.clock.now() });
    expect((await fixture.certificate("asked.test", asked)).origin).toMatchObject({ directory });
    expect(fixture.host("due.test")).toMatchObject({ certificate: due, issuance: null });
    expect(fixture.orderCount).toBe(3);
    fixture.clock.jumpedMs = (Number(due?.notAfter) - Number(due?.notBefore)) * 0.67;
    fixture.clock.skip(minuteMs);
    expect((await fixture.certificate("due.test", due)).origin).toMatchObject({ directory });
  });

  test("a staging server replaces a trusted certificate only on request, and is replaced at once", async () => {
    const fixture = createSwarm("staged.test").start();
    const trusted = await fixture.certificate("staged.test");
    fixture.setAcme({ directory: `${pebble.directory}?staging` });
    fixture.clock.jumpedMs = (trusted.notAfter - trusted.notBefore) * 0.67;
    fixture.clock.skip(minuteMs);
    const { reason } = await fixture.reason("staged.test", /is a staging server/);
    expect(reason).toContain(
      `--acme-directory ${pebble.directory}\`, or accept one with \`shoal http renew staged.test\``,
    );
    expect(fixture.host("staged.test").certificate).toEqual(trusted);
    fixture.update("staged.test", { renewalRequestedAt: fixture.clock.now() });
    const staged = await fixture.certificate("staged.test", trusted);
    fixture.setAcme({ directory: pebble.directory });
    await fixture.certificate("staged.test", staged);
  });

  test("a certificate that is kept from a staging server is renewed when the directory is restored", async () => {
    const fixture = createSwarm("back.test").start();
    const first = await fixture.certificate("back.test");
    fixture.setAcme({ directory: `${pebble.directory}?staging` });
    fixture.clock.jumpedMs = (first.notAfter - first.notBefore) * 0.67;
    fixture.clock.skip(minuteMs);
    const { reason } = await fixture.reason("back.test", /is a staging server/);
    const [, directory = ""] = /--acme-directory ([^`]+)`/.exec(reason ?? "") ?? [];
    fixture.setAcme({ directory });
    const { origin } = await fixture.certificate("back.test", first);
    expect(origin).toMatchObject({ directory: pebble.directory });
    expect(fixture.host("back.test").issuance).toBeNull();
  });

  test("nothing is ordered until an entry node serves", async () => {
    const fixture = new IssuerFixture().start();
    fixture.setAcme({ directory: pebble.directory, caPem: pebble.caPem });
    sites.set("entry.test", fixture);
    fixture.addHost("entry.test", http);
    await fixture.reason("entry.test", /waiting for an entry node/);
    expect(fixture.requests).toEqual([]);
    fixture.addEntryNode();
    await fixture.certificate("entry.test");
  });

  test("a wrong record is explained, and its correction ends the wait", async () => {
    const fixture = createSwarm("wrong.test");
    sites.delete("wrong.test");
    fixture.probe = {
      resolve: async () => [sites.has("wrong.test") ? "127.0.0.1" : "127.0.0.9"],
      fetchToken: async (address, _, ...rest) =>
        sites.has("wrong.test")
          ? systemProbe.fetchToken(address, getProxyPort(), ...rest)
          : "answered",
    };
    const { reason } = await fixture.start().failure("wrong.test", 1);
    expect(reason).toMatch(
      /^wrong.test points to 127.0.0.9, which is not an entry node; .* could not validate/,
    );
    sites.set("wrong.test", fixture);
    fixture.clock.skip(10_000);
    await fixture.certificate("wrong.test");
    expect(fixture.orderCount).toBe(2);
  });

  test("requests for a renewal cannot cause a fifth failed validation in an hour", async () => {
    const fixture = createSwarm("fails.test").start();
    sites.delete("fails.test");
    for (let count = 1; count <= 4; count++) {
      await fixture.failure("fails.test", count);
      fixture.update("fails.test", { renewalRequestedAt: fixture.clock.now() });
    }
    const { nextAttemptAt } = await fixture.start().failure("fails.test", 4);
    expect(Number(nextAttemptAt) - fixture.clock.now()).toBeGreaterThan(hourMs - minuteMs);
    sites.set("fails.test", fixture);
    fixture.clock.skip(hourMs);
    await fixture.certificate("fails.test");
    expect(fixture.orderCount).toBe(5);
  });

  test("a rate limit is honored, also by a new leader", async () => {
    const fixture = createSwarm("limited.test");
    fixture.intercept = async (request, send) =>
      isNewOrder(request) ? problem(429, "rateLimited", { "retry-after": "7200" }) : send();
    const { reason, nextAttemptAt } = await fixture.start().failure("limited.test", 1);
    expect(reason).toMatch(/limits the rate: rateLimited$/);
    expect(Number(nextAttemptAt) - fixture.clock.now()).toBeGreaterThan(2 * hourMs - minuteMs);
    fixture.update("limited.test", { renewalRequestedAt: fixture.clock.now() });
    fixture.start().addHost("other.test", http);
    await fixture.failure("other.test", 1);
    expect(fixture.requests.filter(isNewOrder)).toHaveLength(2);
    fixture.intercept = (_, send) => send();
    fixture.clock.skip(2 * hourMs);
    await fixture.certificate("limited.test");
  });

  test("the account's limit of new orders holds back other names", async () => {
    const fixture = createSwarm("first.test");
    const detail = "too many new orders (300) from this account";
    fixture.intercept = async (request, send) =>
      isNewOrder(request) ? respond(429, { detail }, { "retry-after": "600" }) : send();
    await fixture.start().failure("first.test", 1);
    fixture.addHost("second.test", http);
    expect((await fixture.failure("second.test", 1)).reason).toContain(detail);
    expect(fixture.requests.filter(isNewOrder)).toHaveLength(1);
  });

  test("a maintenance page is not kept as the directory", async () => {
    const fixture = createSwarm("page.test");
    fixture.intercept = async () => respond(200, "<html>");
    await fixture.start().reason("page.test", /does not answer as an ACME server/);
    fixture.intercept = (_, send) => send();
    fixture.clock.skip(5_000);
    await fixture.certificate("page.test");
  });

  test("a renewal comes before new names", async () => {
    const fixture = createSwarm("z.test").start();
    await fixture.certificate("z.test");
    fixture.stop();
    for (let index = 0; index < 2 * ordersMax; index++) fixture.addHost(`new${index}.test`, http);
    fixture.update("z.test", { renewalRequestedAt: fixture.clock.now() });
    const first = new Promise((resolve) => {
      fixture.probe.resolve = async (name) => {
        resolve(name);
        return [];
      };
    });
    fixture.start();
    expect(await first).toBe("z.test");
  });

  test("an unknown root gets advice, and new settings end the wait", async () => {
    const fixture = createSwarm("trust.test");
    fixture.setAcme({ caPem: null });
    await fixture.start().reason("trust.test", /unknown authority; .*--acme-ca-cert/);
    fixture.setAcme({ caPem: pebble.caPem });
    await fixture.certificate("trust.test");
  });

  test("a request that gets no answer ends at its deadline", async () => {
    const fixture = createSwarm("silent.test");
    fixture.intercept = async ({ signal }) => {
      fixture.clock.skip(30_000);
      await once(signal, "abort");
      throw signal.reason;
    };
    const { reason } = await fixture.start().failure("silent.test", 1);
    expect(reason).toMatch(/is unreachable: no answer within 30s/);
  });

  test("ARI moves the renewal, which names the certificate that it replaces", async () => {
    const fixture = createSwarm("ari.test");
    const base = `${pebble.directory}/ari`;
    let start = Date.now() + 30 * dayMs;
    fixture.intercept = async (request, send) => {
      if (request.url.startsWith(base)) {
        const suggestedWindow = { start: new Date(start), end: new Date(start + hourMs) };
        return respond(200, { suggestedWindow }, { "retry-after": "3600" });
      }
      if (isNewOrder(request) && "replaces" in readPayload(request)) {
        return problem(409, "alreadyReplaced");
      }
      const response = await send();
      if (request.url !== pebble.directory) return response;
      const chunks: Uint8Array[] = [];
      for await (const chunk of response.body) chunks.push(chunk);
      return respond(200, { ...JSON.parse(Buffer.concat(chunks).toString()), renewalInfo: base });
    };
    const first = await fixture.start().certificate("ari.test");
    const renewAt = await fixture.until(
      "ari.test",
      ({ certificate }) => certificate?.origin.kind === "acme" && certificate.origin.renewAt,
    );
    expect(Math.floor((renewAt - start) / hourMs)).toBe(0);
    start = Date.now() - dayMs;
    fixture.clock.skip(hourMs);
    await fixture.certificate("ari.test", first);
    const [, refused, repeated] = fixture.requests.filter(isNewOrder).map(readPayload);
    expect(fixture.requests.map(({ url }) => url)).toContain(`${base}/${refused.replaces}`);
    const serial = Buffer.from(refused.replaces.split(".")[1], "base64url").toString("hex");
    expect(BigInt(`0x${serial}`)).toBe(BigInt(`0x${first.serial}`));
    expect(repeated.replaces).toBeUndefined();
  });

  test("a job serves a wildcard and its domain one after the other, and keeps its spec", async () => {
    const fixture = createSwarm().start();
    const names = ["*.job.test", "job.test"];
    for (const name of names) fixture.addHost(name, dns);
    await fixture.reason("job.test", /the DNS job hook does not exist/);
    const runs = addJob(fixture);
    for (const name of names) await fixture.until(name, (one) => one.certificate && !one.issuance);
    expect(listActions(runs)).toBe("none present cleanup present cleanup");
    expect(runs[1]).toMatchObject({
      ACME_DOMAIN: "job.test",
      ACME_RECORD: "_acme-challenge.job.test",
    });
    expect(runs[2]).toEqual({ ...runs[1], ACME_ACTION: "cleanup" });
    expect(fixture.store.view().table("services").get("j")?.spec.task.container.env).toEqual([]);
  });

  test("a job that fails or hangs gets a reason, and the order is continued", async () => {
    const fixture = createSwarm();
    const outcomes = ["failed", null, "complete"] as const;
    let count = 0;
    const runs = addJob(fixture, (action) =>
      action === "present"
        ? (outcomes[count++] ?? null)
        : action === "none"
          ? "failed"
          : "complete",
    );
    fixture.start().addHost("hook.test", dns);
    const cleaned = (failureCount: number) =>
      fixture.until(
        "hook.test",
        ({ issuance: one }) => one?.failureCount === failureCount && !one.record && one,
      );
    expect((await cleaned(1)).reason).toMatch(/the DNS job hook has failed: exit 3/);
    fixture.clock.skip(minuteMs);
    await fixture.until("hook.test", () => count === 2);
    fixture.clock.skip(jobRunMs);
    expect((await cleaned(2)).reason).toMatch(/has not ended within 10 minutes/);
    fixture.clock.skip(2 * minuteMs);
    await fixture.until("hook.test", (host) => host.certificate && !host.issuance);
    expect(listActions(runs)).toBe(`none${" present cleanup".repeat(3)}`);
    expect(fixture.orderCount).toBe(1);
  });

  test("a record is removed when its route is", async () => {
    const fixture = createSwarm();
    const runs = addJob(fixture, (action) => (action === "present" ? null : "complete"));
    fixture.start().addHost("gone.test", dns);
    await fixture.until("gone.test", () => runs.length === 2);
    fixture.update("gone.test", { stack: null });
    await fixture.until("gone.test", ({ issuance }) => issuance?.record === undefined);
    expect(listActions(runs)).toBe("none present cleanup");
  });

  test("a renewal survives an outage, a forgotten account and rejected nonces", async () => {
    const fixture = createSwarm("down.test").start();
    const first = await fixture.certificate("down.test");
    await pebble.stop();
    fixture.update("down.test", { renewalRequestedAt: fixture.clock.now() });
    expect((await fixture.failure("down.test", 1)).reason).toMatch(/is unreachable/);
    expect(fixture.host("down.test").certificate).toEqual(first);
    await pebble.start({ rejectedNoncePercent: 40 });
    fixture.clock.skip(5_000);
    await fixture.reason("down.test", /Account .* not found/);
    fixture.clock.skip(minuteMs);
    await fixture.certificate("down.test", first);
    expect(pebble.orderCount).toBe(1);
  });
});
