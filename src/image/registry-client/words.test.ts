/**
 * Table tests verifying that challenges, proxy settings and registry errors are parsed as in
 * Docker.
 */
import { describe, expect, test } from "vitest";
import { isInCidr, proxyFor } from "../../io/http-client/proxy.ts";
import { parseChallenges } from "./challenge.ts";
import { retryAfterMs, toPullError } from "./errors.ts";

describe("challenges", () => {
  const cases: readonly (readonly [string, readonly string[], readonly object[]])[] = [
    [
      "a token's",
      ['Bearer realm="https://auth/token",service="reg",scope="repository:a/b:pull,push"'],
      [
        {
          bearer: {
            realm: "https://auth/token",
            service: "reg",
            scope: "repository:a/b:pull,push",
          },
        },
      ],
    ],
    ["any case and spaces", ['BASIC Realm = "x y"'], [{ basic: { realm: "x y" } }]],
    ["escapes", ['Basic realm="a \\"b\\" \\\\"'], [{ basic: { realm: 'a "b" \\' } }]],
    [
      "no quotes",
      ["Bearer realm=https://a/b,service=c"],
      [{ bearer: { realm: "https://a/b", service: "c" } }],
    ],
    [
      "two in one header",
      ['Basic realm="a", Bearer realm="b",error="invalid_token"'],
      [{ basic: { realm: "a" } }, { bearer: { realm: "b", error: "invalid_token" } }],
    ],
    [
      "two headers",
      ["Negotiate", 'Basic realm="a"'],
      [{ negotiate: {} }, { basic: { realm: "a" } }],
    ],
    ["nothing", ["", ", ,"], []],
    ["rubbish behind a challenge", ['Basic realm="a" "'], [{ basic: { realm: "a" } }]],
  ];
  test.each(cases)("%s", (_name, headers, expected) => {
    const found = parseChallenges(headers).map(({ scheme, parameters }) => ({
      [scheme]: Object.fromEntries(parameters),
    }));
    expect(found).toEqual(expected);
  });
});

describe("proxies", () => {
  const environment = {
    HTTPS_PROXY: "http://proxy:3128",
    http_proxy: "plain:80",
    NO_PROXY: "corp.example, .below.example,10.0.0.0/8,port.example:5000,192.168.1.1",
  };
  test.each([
    ["https://registry-1.docker.io/v2/", "http://proxy:3128"],
    ["http://reg.example/v2/", "http://plain:80"],
    ["https://localhost:5000/", null],
    ["https://127.3.2.1/", null],
    ["https://[::1]:5000/", null],
    ["https://corp.example/", null],
    ["https://a.corp.example/", null],
    ["https://notcorp.example/", "http://proxy:3128"],
    ["https://below.example/", "http://proxy:3128"],
    ["https://a.below.example/", null],
    ["https://10.9.8.7:5000/", null],
    ["https://11.9.8.7:5000/", "http://proxy:3128"],
    ["https://192.168.1.1/", null],
    ["https://port.example:5000/", null],
    ["https://port.example/", "http://proxy:3128"],
  ])("%s goes through %s", (url, proxy) => {
    expect(proxyFor(new URL(url), environment)).toBe(proxy);
  });
  test("uses no proxy if none is set or all hosts are excluded", () => {
    expect(proxyFor(new URL("https://a.example"), {})).toBeNull();
    expect(proxyFor(new URL("https://a.example"), { ...environment, NO_PROXY: "*" })).toBeNull();
  });
  test.each([
    ["::1", "::/64", true],
    ["::1", "127.0.0.0/8", false],
    ["127.0.0.1", "127.0.0.0/33", false],
    ["name", "127.0.0.0/8", false],
  ])("%s is in %s: %s", (address, block, expected) => {
    expect(isInCidr(address, block)).toBe(expected);
  });
});

describe("registry errors", () => {
  const errors = (code: string, message: string) => JSON.stringify({ errors: [{ code, message }] });
  const asked = { domain: "docker.io", name: "a/b", reference: "a/b:1" };
  test.each([
    [
      404,
      errors("MANIFEST_UNKNOWN", "manifest unknown"),
      "",
      "not-found",
      "manifest for a/b:1 not found: manifest unknown: manifest unknown",
    ],
    [
      404,
      errors("NAME_UNKNOWN", "x"),
      "",
      "not-found",
      "repository a/b not found: name unknown: x",
    ],
    [
      401,
      errors("UNAUTHORIZED", "authentication required"),
      'Bearer realm="r",error="insufficient_scope"',
      "not-found",
      "pull access denied for a/b, repository does not exist or may require 'docker login': denied: requested access to the resource is denied",
    ],
    [401, errors("UNAUTHORIZED", ""), "", "unauthorized", "unauthorized: authentication required"],
    [
      429,
      errors("TOOMANYREQUESTS", "slow down"),
      "",
      "unavailable",
      expect.stringMatching(
        /^toomanyrequests: slow down; docker.io limits .* registry login docker.io /,
      ),
    ],
    [
      401,
      '{"details":"incorrect username or password"}',
      "",
      "unauthorized",
      "unauthorized: incorrect username or password",
    ],
    [502, "<html>", "", "unavailable", "received unexpected HTTP status: 502"],
    [500, "null", "", "unavailable", "received unexpected HTTP status: 500"],
    [400, '{"errors":[null]}', "", "invalid", "received unexpected HTTP status: 400"],
  ])("%i %s %s", (status, body, header, code, message) => {
    const error = toPullError(status, body, parseChallenges([header]), asked);
    expect({ code: error.code, message: error.message }).toEqual({ code, message });
  });

  const now = Date.UTC(2026, 0, 1);
  test.each([
    ["3", 3_000],
    ["61", null],
    ["Thu, 01 Jan 2026 00:00:10 GMT", 10_000],
    ["Wed, 31 Dec 2025 00:00:10 GMT", 0],
    ["soon", null],
    [null, null],
  ])("Retry-After %s is %s ms", (header, expected) => {
    expect(retryAfterMs(header, now)).toBe(expected);
  });
});
