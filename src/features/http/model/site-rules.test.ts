import { expect, test } from "vitest";
import { aServiceSpec } from "../../../model/testing/rows.ts";
import { validateServiceSpec } from "../../../model/validate.ts";
import { readSiteRules } from "./site-rules.ts";

/** The key `routes` is `shoal.http`, and the others lack that prefix. */
function toLabels({ routes = "a.test:80", ...others }: Record<string, string>) {
  const entries = Object.entries(others).map(([key, text]) => [`shoal.http.${key}`, text]);
  return { "shoal.http": routes, ...Object.fromEntries(entries) };
}
const validate = (values: Record<string, string>) =>
  validateServiceSpec(aServiceSpec("web", { labels: toLabels(values) }));

test.each<[Record<string, string>, object | null]>([
  [
    { hsts: "false", compress: "off", "strip-prefix": "false", scheme: "http", redirect: "b.test" },
    null,
  ],
  [{ hsts: "true" }, { hsts: "max-age=31536000" }],
  [
    { "response-headers": 'Server: ""\nCSP: img-src data: chrome-extension: https:' },
    {
      responseHeaders: [
        { name: "server", value: "" },
        { name: "csp", value: "img-src data: chrome-extension: https:" },
      ],
    },
  ],
  [{ hsts: "0s" }, { hsts: "max-age=0" }],
  [{ hsts: "15552000, includesubdomains" }, { hsts: "max-age=15552000; includeSubDomains" }],
  [
    { hsts: "preload, includeSubDomains" },
    { hsts: "max-age=31536000; includeSubDomains; preload" },
  ],
  [
    { "response-headers": "\ufeffA-b: c, d \r\n\r\nServer:\n" },
    {
      responseHeaders: [
        { name: "a-b", value: "c, d" },
        { name: "server", value: "" },
      ],
    },
  ],
  [{ rate_limit: "10r/s" }, { rateLimit: { requests: 10, period: "s" } }],
  [{ "rate-limit": "600/min" }, { rateLimit: { requests: 600, period: "m" } }],
  [{ routes: "a.test/a/b:80", "strip-prefix": "/a/" }, { strippedPrefixes: ["/a"] }],
  [
    { "forward-auth": "http://sso:9091/api/verify?rd=https://sso.test/, X-User" },
    {
      forwardAuth: {
        service: "sso",
        port: 9091,
        path: "/api/verify",
        uri: "/api/verify?rd=https://sso.test/",
        headers: ["x-user"],
      },
    },
  ],
  [
    { routes: "a.test:80, b.test:81", scheme: "81=tcp", hsts: "1s" },
    { schemes: { 81: "tcp" }, hsts: "max-age=1" },
  ],
  [
    { routes: "*.a.test:80", redirect: "b.a.test/* -> 404, /a->/a/ 301" },
    {
      redirects: [
        { host: "b.a.test", path: "", isPrefix: true, target: "", status: 404 },
        { host: null, path: "/a", isPrefix: false, target: "/a/", status: 301 },
      ],
    },
  ],
])("the labels %j are accepted", (values, rules) => {
  validate(values);
  expect(readSiteRules(toLabels(values))).toEqual(rules);
});

test.each<[Record<string, string>, string]>([
  [{ routes: `a.test/${"a".repeat(129)}:80` }, "the path has 130 characters, and the limit is 128"],
  [{ routes: "bücher.test:80" }, "write it in Punycode as xn--bcher-kva.test"],
  [
    { routes: "a.test:80, t_x.test:80" },
    'in "t_x.test:80", a host name cannot have the character "_"',
  ],
  [{ routes: "t.test/*:80" }, "the path is a prefix already"],
  [{ routes: "a.test" }, "the port is missing"],
  [{ routes: "https://a.test:80" }, "must not begin with a scheme"],
  [{ allow: "192.0.2.0/24, 192.0.2" }, 'in "192.0.2", there is no valid IP address'],
  [{ allow: Array(101).fill("::1").join() }, "it has 101 entries, and the limit is 100"],
  [{ "response-headers": "X-Frame-Options=DENY" }, "the colon after the name is missing"],
  [{ "response-headers": "A: b\rC: d" }, 'value cannot have the character "\\r"'],
  [{ "response-headers": "A b: c" }, 'name cannot have the character " "'],
  [{ "response-headers": "Content-Length: 0" }, "only the proxy can set Content-Length"],
  [{ "request-headers": "X-Shoal-Hop: a" }, "only the proxy can set"],
  [{ "response-headers": "Access-Control-Allow-Origin: https://a.test/" }, "is no origin"],
  [
    { "response-headers": "X-Frame-Options: DENY X-Robots-Tag: none" },
    "X-Robots-Tag seems to begin another",
  ],
  [{ "response-headers": "Server: X-Frame-Options: DENY" }, "use | instead of >"],
  [
    { "response-headers": "Access-Control-Allow-Origin: *\nAccess-Control-Allow-Origin: *" },
    "has two lines",
  ],
  [
    {
      "response-headers": "Access-Control-Allow-Origin: *\nAccess-Control-Allow-Credentials: true",
    },
    "list the origins",
  ],
  [{ "request-headers": "Host:" }, "Host needs a host name"],
  [{ hsts: "1h, preload" }, "preload needs includeSubDomains and at least 365d"],
  [{ hsts: "true", tls: "off" }, "browsers ignore it without HTTPS"],
  [{ "strip-prefix": "true" }, "no route in shoal.http has a path"],
  [{ routes: "a.test/apis:80", "strip-prefix": "/api" }, "no route in shoal.http begins with /api"],
  [{ "rate-limit": "100" }, "such as 20/s"],
  [{ "rate-limit": "0/s" }, "1 to 999999 requests"],
  [{ "forward-auth": "https://sso.example.com/verify" }, "the name of a service of the swarm"],
  [{ "forward-auth": "sso:80/a?b c" }, 'the query cannot have the character " "'],
  [{ "forward-auth": "sso:80/a/../b" }, "has only dots"],
  [{ public: "/static" }, "all paths are public without"],
  [
    { routes: "a.test/app:80", allow: "::1", public: "/static" },
    "no route in shoal.http receives /static",
  ],
  [{ allow: "::1", public: "/" }, "the path is empty"],
  [{ "unavailable-page": "maintenance.html" }, "it must begin with < or {"],
  [{ "unavailable-page": `<${"ü".repeat(5_000)}` }, "it has 10001 bytes, and the limit is 8192"],
  [{ redirect: "/old" }, "a path needs -> and a target"],
  [{ redirect: "b.test -> https://c.test" }, "HOST/* stands for all paths"],
  [{ redirect: "/a -> //b.test" }, "the target must be a path"],
  [{ redirect: "/a -> /b/*" }, "only if the path does"],
  [{ redirect: "/a -> /b\nc" }, 'cannot have the character "\\n"'],
  [{ redirect: "/a -> /b 200" }, "the status must be one of"],
  [{ redirect: "/a -> /b, /a -> /c" }, "it lists /a twice"],
  [{ redirect: "/* -> /app/*" }, "/* would redirect without end"],
  [{ redirect: "/a -> /b, /b -> https://a.test/a" }, "would redirect without end"],
  [{ routes: "a.test/app:80", redirect: "/ -> /app" }, "no HTTP route of this service receives /;"],
  [{ redirect: "b.test/a -> /b" }, "no HTTP route of this service receives b.test/a"],
  [{ scheme: "grpc" }, "the scheme is unknown"],
  [{ scheme: "443=https" }, "no route in shoal.http has the port 443"],
  [{ routes: "a.test/db:80", scheme: "tcp" }, "cannot have a path"],
  [{ scheme: "tcp", tls: "off" }, "a TCP route needs TLS"],
  [{ scheme: "passthrough", tls: "internal" }, "present their own certificate"],
  [{ scheme: "tcp", compress: "true" }, "a.test is a TCP route"],
  [{ routes: "a.test:80, b.test:81", scheme: "81=tcp", auth: "users" }, "b.test is a TCP route"],
])("the labels %j are refused with the words %j", (values, words) => {
  expect(() => validate(values)).toThrow(words);
});
