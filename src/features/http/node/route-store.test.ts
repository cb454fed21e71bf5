import { expect, test } from "vitest";
import type { InstantMs } from "../../../lib/clock.ts";
import type { HttpAssignment, ProxySettings } from "../../../wire/http.ts";
import { createAuthority, signSite } from "../issuer/adapters/site-authority.ts";
import { RouteStore } from "./route-store.ts";

const dayMs = 86_400_000;
const day = (count: number) => (Date.UTC(2030, 0) + count * dayMs) as InstantMs;
const authority = await createAuthority(day(0));

async function sign(onDay: number): Promise<string> {
  const { keyPem, chainPem } = await signSite(authority, "a.test", day(onDay));
  return `${keyPem.trim()}\n${chainPem}`;
}

function assign(pem: string | null, isComplete = false): HttpAssignment {
  const hosts = [{ name: "a.test", isHttps: true, answersChallenges: false, pem, routes: [] }];
  const settings = {} as ProxySettings;
  return { isComplete, settings, hosts, services: [], removedHosts: [], removedServices: [] };
}

const served = (store: RouteStore) => store.table?.hosts.get("a.test")?.pem;

test.for<[string, number | null, number, "old" | "new"]>([
  ["valid", 10, 10, "new"],
  ["not valid yet", 100, 10, "old"],
  ["expired", -100, 10, "old"],
  ["as invalid as the old one", 200, 100, "new"],
  ["absent", null, 10, "new"],
])("a node that receives a certificate that is %s", async ([, signedOn, today, expected]) => {
  const pems = { old: await sign(0), new: signedOn === null ? null : await sign(signedOn) };
  const store = new RouteStore();
  store.receive(assign(pems.old), day(0));
  store.receive(assign(pems.new), day(today));
  expect(served(store)).toBe(pems[expected]);
});

test("a kept certificate outlasts a restart and a new session, until its successor is valid", async () => {
  const [old, next] = [await sign(0), await sign(5)];
  const [before, store] = [new RouteStore(), new RouteStore()];
  before.receive(assign(old), day(0));
  before.receive(assign(next), day(1));
  store.restore(before.toRecords());
  store.receive(assign(next, true), day(2));
  expect([store.releaseCertificates(day(3)), served(store)]).toEqual([false, old]);
  expect([store.releaseCertificates(day(5)), served(store)]).toEqual([true, next]);
});
