import * as fc from "fast-check";
import { expect, test } from "vitest";
import { readRouting } from "../../../model/http-routes.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { aServiceSpec, aTaskSpec } from "../../../model/testing/rows.ts";
import { validateServiceSpec } from "../../../model/validate.ts";
import {
  allowedSubnets,
  canaryHeaderValue,
  httpRoutes,
  parseHostName,
  passwordSecret,
  tlsChoice,
} from "./label-parsers.ts";
import { redirects } from "./redirects.ts";

const runs = { numRuns: 500 };
const route = (host: string, path: string, port: number) => ({ host, path, port });

test.each([
  ["Shop.Example.com.:8000", [route("shop.example.com", "", 8000)]],
  ["a.test/api/v1/:80", [route("a.test", "/api/v1", 80)]],
  ["a.test:80/api", [route("a.test", "/api", 80)]],
  ["a.test/:65535", [route("a.test", "", 65_535)]],
  ["xn--bcher-kva.test/.well-known:1", [route("xn--bcher-kva.test", "/.well-known", 1)]],
  [" *.a.test:80 ,  b.test/Api:81 ", [route("*.a.test", "", 80), route("b.test", "/Api", 81)]],
])("the routes %j are accepted", (text, expected) => {
  expect(httpRoutes.parse(text)).toEqual(expected);
});

test.each([
  ...["", "a.test", "a.test:0", "a.test:65536", "a.test:8e1", "a.test:80,", "https://a.test:80"],
  ...["a..test:80", "-a.test:80", "a_b.test:80", "*:80", "*.:80", "a.*.test:80", "*a.test:80"],
  ...[
    "192.0.2.1:80",
    "[::1]:80",
    "a.test/a:80/b",
    "a.test//:80",
    "a.test/../b:80",
    "a.test/%2f:80",
  ],
  ...["a.test:80\n", "a.test:80,\nb.test:80", "a.test:80\r", "\ta.test:80", "a.test:80 b.test:80"],
  ...[
    '"a.test":80',
    "a.test/'a':80",
    "a.test/a|b:80",
    "a.test/a#b:80",
    "a.test/$A:80",
    "a.test/\\:80",
  ],
  // A Cyrillic a, the Kelvin sign, a full-width dot, a zero-width space and Arabic digits.
  ...[
    "\u0430.test:80",
    "\u212a.test:80",
    "a\uff0etest:80",
    "a\u200b.test:80",
    "a.test:\u0668\u0660",
  ],
])("the routes %j are refused", (text) => {
  expect(httpRoutes.parse(text)).toBeUndefined();
});

test("names and paths are accepted up to their limits", () => {
  const name = (length: number) => `${"a.".repeat(124)}${"b".repeat(length - 248)}`;
  const accepts = (text: string) => httpRoutes.parse(`${text}:80`) !== undefined;
  expect([name(253), name(254)].map(accepts)).toEqual([true, false]);
  expect([63, 64].map((n) => accepts(`${"a".repeat(n)}.test`))).toEqual([true, false]);
  expect([127, 128].map((n) => accepts(`a.test/${"a".repeat(n)}`))).toEqual([true, false]);
});

test("a long run of spaces is refused in linear time", () => {
  expect(httpRoutes.parse(`${" ".repeat(400_000)}a b`)).toBeUndefined();
});

test.each([
  ["192.0.2.7, 2001:DB8::1", ["192.0.2.7/32", "2001:db8::1/128"]],
  ["192.0.2.7/24,0.0.0.0/0,::/0", ["192.0.2.0/24", "0.0.0.0/0", "::/0"]],
  ...["", "192.0.2", "192.0.2.0/33", "::/129", "fe80::1%eth0", "a.test", "192.0.2.0/24\n"].map(
    (text): [string, undefined] => [text, undefined],
  ),
  [Array(101).fill("::1").join(), undefined],
])("the subnets %j are parsed", (text, expected) => {
  expect(allowedSubnets.parse(text)).toEqual(expected);
});

test.each([
  ["on", { kind: "auto" }],
  ["false", { kind: "off" }],
  ["internal", { kind: "internal" }],
  ["dns", { kind: "dns", job: null }],
  ["dns:hook", { kind: "dns", job: "hook" }],
  ["site.pem", { kind: "secret", name: "site.pem" }],
  ["secret:off", { kind: "secret", name: "off" }],
  ["dns:", undefined],
  ["file:a", undefined],
  ["", undefined],
])("the certificate choice %j is parsed", (text, expected) => {
  expect(tlsChoice.parse(text)).toEqual(expected);
});

test.each([
  ["a.test/api:80, b.test:81", httpRoutes],
  ["www.a.test, b.test", redirects],
  ["192.0.2.0/24, 2001:db8::/32", allowedSubnets],
  ["secret:site", tlsChoice],
  ["users", passwordSecret],
  ["beta", canaryHeaderValue],
])("%j is refused with a special character at any position", (text, parser) => {
  expect(parser.parse(text)).toBeDefined();
  for (const character of "\n\r\t\0\"'`\\#$%|;{}()<>\u00a0\u2028\u017f\u212a") {
    for (let at = 0; at <= text.length; at++) {
      const changed = text.slice(0, at) + character + text.slice(at);
      expect(parser.parse(changed), JSON.stringify(changed)).toBeUndefined();
    }
  }
});

test("an accepted host name is canonical", async () => {
  const unit = fc.constantFrom("a", "B", "0", ".", ".", "-", "_", "*", "*.", "test");
  await fc.assert(
    fc.property(fc.string({ unit, maxLength: 6 }), (text) => {
      const name = parseHostName(text);
      if (name === undefined) return;
      expect(name).toMatch(/^(\*\.)?[a-z0-9-]+(\.[a-z0-9-]+)*$/);
      expect(parseHostName(name)).toBe(name);
    }),
    runs,
  );
});

test("the routing lists each host name and port once", () => {
  const labels = {
    "shoal.http": "a.test:81,a.test/x:80,b.test:81",
    "shoal.http.redirect": "c.test",
  };
  expect(readRouting(labels)).toMatchObject({
    hosts: ["a.test", "b.test", "c.test"],
    ports: [80, 81],
  });
  expect(readRouting({ "shoal.http": "invalid" }).routes).toEqual([]);
});

const http = { "shoal.http": "a.test:80" };
const job = { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 1 } as const;

test.each<[string, Partial<ServiceSpec>]>([
  ["requires shoal.http", { labels: { "shoal.http.auth": "users" } }],
  ["requires shoal.http", { labels: { "shoal.canary": "1", "shoal.canary.header": "beta" } }],
  ["shoal.canary", { labels: { ...http, "shoal.canary.requests": "5" } }],
  [
    "automatic promotion",
    { labels: { ...http, "shoal.canary": "1", "shoal.canary.requests": "5" } },
  ],
  ["a job cannot serve", { labels: http, mode: job }],
  [
    "host network",
    { labels: http, task: aTaskSpec({ networks: [{ target: "host", aliases: [] }] }) },
  ],
  ["a.test/x twice", { labels: { "shoal.http": "a.test/x:80,A.test:81/x/" } }],
  ["is also a route", { labels: { ...http, "shoal.http.redirect": "a.test" } }],
  ["is a wildcard", { labels: { "shoal.http": "*.a.test:80", "shoal.http.redirect": "a.test" } }],
  ["8192", { labels: { "shoal.http": "a.test:80,".repeat(1_000) } }],
])("a spec is refused with the words %j", (words, spec) => {
  expect(() => validateServiceSpec(aServiceSpec("web", spec))).toThrow(words);
});
