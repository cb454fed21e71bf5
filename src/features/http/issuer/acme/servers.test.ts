/** Tests what other ACME servers do differently from Let's Encrypt, with Pebble in their place. */
import { describe, expect, test } from "vitest";
import { getHttpState } from "../../control/lookup.ts";
import { describeTls } from "../../control/served-certificate.ts";
import { hourMs, orderStepMs } from "../limits.ts";
import { type IssuerFixture, readBody, respond } from "../testing/issuer-fixture.ts";
import { hasPebble } from "../testing/pebble.ts";
import {
  createSwarm,
  http,
  pebble,
  problem,
  readPayload,
  sites,
  usePebble,
} from "../testing/pebble-swarm.ts";

const getAccount = ({ store }: IssuerFixture) => getHttpState(store.view()).account;
const error = { type: "urn:ietf:params:acme:error:connection", detail: "no route to host" };

describe.skipIf(!hasPebble)("with Pebble", () => {
  usePebble();

  test("a challenge that stays pending with an error is a failed validation", async () => {
    const fixture = createSwarm("step.test");
    fixture.probe.resolve = async () => ["127.0.0.9"];
    fixture.intercept = async ({ url }, send) =>
      url.includes("/chalZ/") ? respond(200, { status: "pending", error }) : send();
    expect(await fixture.start().failure("step.test", 1)).toMatchObject({
      reason: expect.stringMatching(/not an entry node; .* validate the name: no route to host$/),
      failure: { kind: "validation" },
    });
  });

  test("the error of a challenge that the server keeps retrying is reported at the deadline", async () => {
    const fixture = createSwarm("retry.test");
    let isAnswered = false;
    fixture.intercept = async ({ url }, send) => {
      if (url.includes("/chalZ/")) {
        isAnswered = true;
        return respond(200, { status: "processing" });
      }
      if (isAnswered && url.includes("/my-order/")) {
        const order = JSON.parse(await readBody(await send()));
        return respond(200, order, { "retry-after": String(orderStepMs / 1000 + 1) });
      }
      const challenges = [{ status: "processing", error }];
      const isAuthorization = isAnswered && url.includes("/authZ/");
      return isAuthorization ? respond(200, { status: "pending", challenges }) : send();
    };
    expect((await fixture.start().failure("retry.test", 1)).reason).toMatch(/no route to host$/);
  });

  test("an address that the server refuses is left out, of a new account and of a known one", async () => {
    const fixture = createSwarm("mail.test");
    fixture.setAcme({ email: "ops@example.com" });
    fixture.intercept = async (request, send) => {
      const isAccount = /sign-me-up|my-account/.test(request.url);
      const isRefused = isAccount && /example/.test(readPayload(request).contact ?? "");
      return isRefused ? problem(400, "invalidContact") : send();
    };
    let certificate = await fixture.start().certificate("mail.test");
    const refusal = expect.stringMatching(/invalidContact$/);
    expect(getAccount(fixture)?.registration?.emailRefusal).toEqual(refusal);
    for (const [email, expected] of [
      ["a@mail.test", undefined],
      ["b@example.org", refusal],
    ]) {
      fixture.setAcme({ email });
      fixture.update("mail.test", { renewalRequestedAt: fixture.clock.now() });
      certificate = await fixture.certificate("mail.test", certificate);
      expect(getAccount(fixture)?.registration?.emailRefusal).toEqual(expected);
    }
  });

  test("tasks are offered challenges only while neither the server nor the leader checks the name", async () => {
    const fixture = createSwarm("share.test");
    const isShared = () => describeTls(fixture.store.view(), "share.test", http).sharesChallenges;
    const seen = new Set([isShared()]);
    fixture.probe.fetchToken = async () => {
      seen.add(isShared());
      return "answered";
    };
    fixture.intercept = ({ url }, send) => {
      if (url.includes("/chalZ/")) seen.add(isShared());
      return send();
    };
    const first = await fixture.start().certificate("share.test");
    expect(isShared()).toBe(true);
    sites.delete("share.test");
    fixture.probe.resolve = async () => ["127.0.0.9"];
    fixture.update("share.test", { renewalRequestedAt: fixture.clock.now() });
    await fixture.failure("share.test", 1);
    expect(isShared()).toBeUndefined();
    sites.set("share.test", fixture);
    fixture.probe.resolve = async () => ["127.0.0.1"];
    fixture.clock.skip(10_000);
    await fixture.certificate("share.test", first);
    expect([isShared(), ...seen]).toEqual([true, undefined]);
  });

  test.for([
    ["is not valid before", -hourMs, 2],
    ["expired on", 24 * 365 * 20 * hourMs, 3],
  ] as const)(
    "a certificate that %s a date does not replace a working one",
    async ([words, offsetMs, orders]) => {
      const fixture = createSwarm("dates.test").start();
      const first = await fixture.certificate("dates.test");
      fixture.intercept = async ({ url }, send) => {
        const response = await send();
        if (!url.includes("/certZ/")) return response;
        const date = new Date(Date.now() + offsetMs).toUTCString();
        return respond(200, await readBody(response), { date });
      };
      fixture.update("dates.test", { renewalRequestedAt: fixture.clock.now() });
      expect((await fixture.failure("dates.test", 1)).reason).toContain(words);
      expect(fixture.host("dates.test").certificate).toEqual(first);
      fixture.intercept = (_, send) => send();
      fixture.clock.skip(hourMs + 5_000);
      await fixture.certificate("dates.test", first);
      expect(fixture.orderCount).toBe(orders);
    },
  );

  test("a missing or wrong external account binding is explained, and a new one gets a new account", async () => {
    const [one, two] = ["A".repeat(43), "_".repeat(42).concat("8")];
    await pebble.start({ bindings: { one, two } });
    const fixture = createSwarm("eab.test").start();
    await fixture.reason("eab.test", /requires external account binding .*--acme-eab-kid/);
    fixture.setAcme({ binding: { keyId: "one", hmacKey: two } });
    await fixture.reason("eab.test", /has refused .*; check the external account binding/);
    fixture.setAcme({ binding: { keyId: "one", hmacKey: one } });
    const first = await fixture.certificate("eab.test");
    const account = getAccount(fixture);
    fixture.setAcme({ binding: { keyId: "two", hmacKey: one } });
    fixture.update("eab.test", { renewalRequestedAt: fixture.clock.now() });
    await fixture.failure("eab.test", 1);
    expect(getAccount(fixture)).toEqual(account);
    fixture.setAcme({ binding: { keyId: "two", hmacKey: two } });
    await fixture.certificate("eab.test", first);
    expect(getAccount(fixture)?.registration?.url).not.toBe(account?.registration?.url);
  });
});
