/**
 * Checks that links and sessions are valid only for their purpose, their manager and their
 * lifetime. The tests use SignIns with a fake cluster row and a manual clock.
 */
import { EventEmitter } from "node:events";
import type { ServerResponse } from "node:http";
import { expect, test } from "vitest";
import type { InstantMs } from "../lib/clock.ts";
import { noSignIns, signInEntriesMax, withSignedOut, withUsedLink } from "../model/sign-ins.ts";
import { aCluster } from "../model/testing/rows.ts";
import { OpenResponses } from "./open-responses.ts";
import { linkLifetimeMs, SignIns, sessionLifetimeMs } from "./sign-in.ts";
import { fakeSignInStore } from "./testing/sign-in-store.ts";

function setUp() {
  const cluster = aCluster();
  const store = fakeSignInStore({ cluster });
  let now = 1_000;
  const timers: { at: number; callback: () => void }[] = [];
  const clock = {
    now: () => now as InstantMs,
    wakeAt(at: InstantMs, callback: () => void) {
      timers.push({ at, callback });
      return () => {};
    },
  };
  const advance = (ms: number) => {
    now += ms;
    for (const { at, callback } of timers) if (at <= now) callback();
  };
  return { cluster, store, clock, advance, signIns: new SignIns(store, clock) };
}
const refused = { code: "unauthorized" };

test("a link works once, only on the manager it was issued for, and only until it expires", async () => {
  const { cluster, store, clock, advance, signIns } = setUp();
  const [link, late] = [signIns.link(cluster, "m1"), signIns.link(cluster, "m1")];
  await expect(signIns.redeemLink(link, "m2")).rejects.toMatchObject(refused);
  await signIns.redeemLink(link, "m1");
  await expect(new SignIns(store, clock).redeemLink(link, "m1")).rejects.toMatchObject(refused);
  advance(linkLifetimeMs);
  await expect(signIns.redeemLink(late, "m1")).rejects.toMatchObject(refused);
});

test("a session requires both its cookie and its token", async () => {
  const { cluster, signIns } = setUp();
  const session = await signIns.redeemLink(signIns.link(cluster, "m1"), "m1");
  const other = await signIns.redeemLink(signIns.link(cluster, "m1"), "m1");
  expect(signIns.verifySession(cluster, session)).toEqual(session);
  const longer = session.cookie.replace(`.${session.until}.`, `.${session.until + 1}.`);
  for (const wrong of ["", ".", "ä.ö.ü.ß", longer, other.cookie, other.token]) {
    expect(signIns.verifySession(cluster, { ...session, cookie: wrong })).toBeNull();
    expect(signIns.verifySession(cluster, { ...session, token: wrong })).toBeNull();
  }
  await expect(signIns.redeemLink(session.cookie, "m1")).rejects.toMatchObject(refused);
});

test("an expired session closes its streams, and a renewed session stays valid", async () => {
  const { cluster, store, clock, advance, signIns } = setUp();
  const session = await signIns.redeemLink(signIns.link(cluster, "m1"), "m1");
  const stream = Object.assign(new EventEmitter(), {
    destroyed: false,
    destroy: () => Object.assign(stream, { destroyed: true }),
  });
  new OpenResponses(store, signIns, clock).add(stream as unknown as ServerResponse, session);
  advance(sessionLifetimeMs - 1);
  const renewed = await signIns.renew(session);
  expect(stream.destroyed).toBe(false);
  advance(1);
  expect(stream.destroyed).toBe(true);
  await expect(signIns.renew(session)).rejects.toMatchObject(refused);
  expect(await signIns.require(renewed)).toMatchObject({ id: session.id });
});

test("signing out revokes the session's failover links and renewed cookies, but not other sessions", async () => {
  const { cluster, advance, signIns } = setUp();
  const session = await signIns.redeemLink(signIns.link(cluster, "m1"), "m1");
  const other = await signIns.redeemLink(signIns.link(cluster, "m1"), "m1");
  advance(1);
  const renewed = await signIns.renew(session);
  const failover = signIns.link(cluster, "m2", session.id);
  await signIns.signOut(session);
  await expect(signIns.require(renewed)).rejects.toMatchObject(refused);
  await expect(signIns.redeemLink(failover, "m2")).rejects.toMatchObject(refused);
  expect(await signIns.require(other)).toEqual(other);
});

test("the record drops expired entries and never exceeds its limit", () => {
  const full = Array.from({ length: signInEntriesMax }, (_, at) => ({ id: `${at}`, until: 10 }));
  const record = { generation: 0, usedLinks: full, signedOut: full };
  const entry = { id: "new", until: 20 };
  expect(withUsedLink(record, entry, 9)).toBeNull();
  expect(withUsedLink(record, entry, 10)?.usedLinks).toEqual([entry]);
  expect(withSignedOut(record, entry, 9)).toEqual({ ...noSignIns, generation: 1 });
  expect(withSignedOut(record, entry, 10).signedOut).toEqual([entry]);
});
