/**
 * Applies `shoal.http.login`: verifies the visitor's cookie, hides it from the tasks, and sends the
 * others to a manager. ../login-cookie.ts describes the cookie.
 */
import type { ProxyService } from "../../../../wire/http.ts";
import { loginCookiePrefix, siteLoginPath } from "../../../login/model/site-login.ts";
import { hopHeader } from "../hop.ts";
import { loginReturnLengthMax } from "../limits.ts";
import { deriveCookieKey } from "../login-cookie.ts";
import { loginRoutePrefix } from "../map-fields.ts";
import { identityPrefixes } from "../script.ts";
import { field, has, is, reply, section, set, when } from "../syntax.ts";

const isAnonymous = is("answer", "anonymous");
const isForManager = is("kind", "login");

type Text = "login-cookie" | "login-key";
const texts = new WeakMap<ProxyService, readonly (readonly [Text, string])[]>();

/** Returns the entries of a service in texts.map. In routes.map, they would slow down every rule. */
export function listLoginTexts(service: ProxyService): readonly (readonly [Text, string])[] {
  const site = service.login?.site;
  if (site && !texts.has(service)) {
    const { name, key } = deriveCookieKey(site);
    texts.set(service, [
      ["login-cookie", name],
      ["login-key", key.toString("base64")],
    ]);
  }
  return texts.get(service) ?? [];
}

function readText(name: Text): string {
  return `var(txn.service),concat(/${name}),map_str(texts.map)`;
}

/** Must follow the search for the route of the path. Other spellings of the path keep that route. */
export function findLoginRoute(): string {
  const lookUp = `str(${loginRoutePrefix}),concat(,txn.domain,/),map_beg(routes.map)`;
  return set("route", lookUp, `{ path ${siteLoginPath} }`);
}

/** Sets `txn.email` if the cookie is valid. It is empty if the visitor has no verified address. */
export function checkLogin(isOpen: string, isPrivate: string): string[] {
  // The text is `NAME;COOKIES`, and the result is empty without a cookie of this name and form.
  const pattern = "^([^;]++).*?; *\\1=([0-9]{1,12}[.][\\w-]*[.][0-9A-F]{64})(?:;.*)?$|.+";
  const cookie = `'${readText("login-cookie")},concat(;,txn.jar),regsub("${pattern}","\\2")'`;
  return [
    set("login", "bool(1)", has("rules"), `{ ${field("auth")} -m str login }`),
    ...readCookies(),
    set("key", readText("login-key"), has("jar"), has("login")),
    set("session", cookie, has("key")),
    set("signature", "var(txn.session),field(3,.)", has("session")),
    set(
      "email",
      "var(txn.session),field(2,.)",
      has("signature"),
      "{ var(txn.session),field(1,.),mul(1000),sub(txn.start) gt 0 }",
      "{ var(txn.session),field(1,.,2),concat(.,txn.host),hmac(sha256,txn.key),hex,secure_memcmp(txn.signature) -m bool }",
    ),
    set("answer", "str(anonymous)", has("login"), `!${has("email")}`, isPrivate, isOpen),
    ...removeCookies(),
  ];
}

/** Sets `txn.jar` to all cookies of a request for a task, if one of them belongs to a login. */
function readCookies(): string[] {
  const cookieLines = String.raw`regsub("(?:cookie:([^\r]*)|[^\r]*)\r\n",";\1",g)`;
  return [
    set(
      "jar",
      "req.fhdr(cookie)",
      `{ req.fhdr(cookie) -m sub ${loginCookiePrefix} }`,
      is("kind", "service"),
    ),
    // A client of HTTP/1.1 can repeat the header.
    set(
      "jar",
      `'req.hdrs,${cookieLines},regsub(";+",";",g),rtrim(;)'`,
      has("jar"),
      "{ req.fhdr_cnt(cookie) gt 1 }",
    ),
  ];
}

/** It applies to every route, because a cookie outlasts the label, and covers all paths of its host. */
function removeCookies(): string[] {
  const others = String.raw`regsub("(^|;)\s*${loginCookiePrefix}[^;]*","",g),ltrim("; ")`;
  return [
    when(`http-request set-header Cookie '%[var(txn.jar),${others}]'`, has("jar")),
    when("http-request del-header Cookie", has("jar"), "{ req.fhdr(cookie) -m len 0 }"),
  ];
}

/** Must precede the other refusals. The backend `anonymous` answers. */
export function divertAnonymous(): string {
  return when("http-request allow", isAnonymous);
}

/** Must follow the removal of `X-Forwarded-*`, and precede the script's changes to the request. */
export function describeVisitor(): string[] {
  const names = identityPrefixes.map((prefix) => prefix.replaceAll("-", "[^a-z0-9,]")).join("|");
  return [
    // Only the script can remove every spelling, and only a request that has such a header needs it.
    set("unedited", "bool(1)", has("login"), `{ req.hdr_names -m reg '(^|,)(${names})' }`),
    when(
      "http-request add-header X-Forwarded-Email %[var(txn.email),ub64dec]",
      "{ var(txn.email) -m len 1: }",
    ),
  ];
}

export function chooseLoginBackend(): string[] {
  return [when("use_backend anonymous", isAnonymous), when("use_backend login", isForManager)];
}

export function renderLoginBackends(): string {
  const uncached = (rule: string) => `${rule} hdr Cache-Control no-store`;
  const location = `${siteLoginPath}?service=%[var(txn.service)]&return=%[var(txn.return)]`;
  const redirect = uncached(`http-request return status 302 hdr Location "${location}"`);
  const uri = "var(txn.uri),url_enc";
  return [
    section("backend anonymous from common", [
      when(
        uncached(reply(503, "Nobody can sign in to this site.")),
        `!{ ${readText("login-key")} -m found }`,
      ),
      set("return", "var(txn.prefix),url_enc"),
      set("return", uri, `{ ${uri},length le ${loginReturnLengthMax} }`),
      when(redirect, "{ method GET } { req.fhdr(sec-fetch-mode) -m str navigate }"),
      when(
        redirect,
        "{ method GET } !{ req.fhdr(sec-fetch-mode) -m found } { req.fhdr(accept) -m sub -i text/html }",
      ),
      uncached(reply(401, "This site needs a login; open one of its pages in a browser.")),
    ]),
    section("backend login from common", [
      "option http-server-close",
      // The manager must read the same path as the proxy, and nothing else on this connection.
      "http-request set-uri %[pathq]",
      "http-request del-header Upgrade",
      `http-request del-header ${hopHeader}`,
      // The query can have a code, which does not belong in the access log.
      set("uri", "path"),
      "server shoald unix@dashboard.sock",
    ]),
  ].join("");
}
