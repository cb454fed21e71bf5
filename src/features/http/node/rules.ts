/**
 * The rules that HAProxy applies to each request. They read everything about a route from maps, so
 * that a route can change without a reload. No label's text appears here, apart from subnets.
 */
import type { ProxySettings } from "../../../wire/http.ts";
import { challengePathPrefix, healthPath } from "../model/proxy.ts";
import { latencyBoundsMs, statusClasses } from "../model/traffic.ts";
import { refuseRepeatedUploads } from "./aborted-uploads.ts";
import { unreachedIndex } from "./counters.ts";
import { answerFailures, chooseHopBackend, enterHop, findOtherSpellings, leaveHop } from "./hop.ts";
import { wrongPasswordsMax } from "./limits.ts";
import { portSuffix } from "./plan.ts";
import { field, has, is, reply, routeHas, routeLacks, set, when } from "./syntax.ts";

const stickyCookie = "shoal_task";
/** These headers describe the client, so only the proxy may set them. */
const clientHeaders = ["Forwarded", "X-Real-IP", "Proxy"];

/** `userLists` has the name of each service's list of users, by the service's ID. */
export function buildRules(
  settings: ProxySettings,
  userLists: ReadonlyMap<string, string>,
): string[] {
  return [
    ...relayToSuccessor(),
    ...identifyClient(settings),
    ...findRoute(),
    ...admitClient(userLists),
    ...chooseTasks(),
    `http-request track-sc0 var(txn.group),concat(,txn.counted,/),concat(,txn.domain),concat(,txn.prefix) table traffic`,
    ...answer(settings),
    ...refuseRepeatedUploads(),
    ...forward(settings),
    enterHop(),
    ...leaveHop(),
    ...setStickyCookie(),
    ...countResponses(),
    ...answerFailures(),
    when("use_backend %[var(txn.successor)]", has("successor")),
    ...chooseHopBackend(),
  ];
}

/**
 * A process that a reload has replaced cannot learn of new tasks, so it passes the last request of
 * each connection on to its successor. Each listener is named after its scheme.
 */
function relayToSuccessor(): string[] {
  return [
    set("successor", "so_name,concat(-successor)", "{ stopping }"),
    when("http-request set-log-level silent", has("successor")),
    when("http-request allow", has("successor")),
  ];
}

function identifyClient({ trustedProxies, usesProxyProtocol }: ProxySettings): string[] {
  const direct = [set("start", "date(0,ms)"), set("client", "src"), set("scheme", "so_name")];
  if (trustedProxies.length === 0) return direct;
  const acl = trustedProxies.map((subnet) => `acl trusted src ${subnet}`);
  if (usesProxyProtocol) {
    return [...acl, "tcp-request connection expect-proxy layer4 if trusted", ...direct];
  }
  return [
    ...acl,
    ...trustedProxies.map((subnet) => `acl relayed var(txn.client) -m ip ${subnet}`),
    ...direct,
    // Each trusted proxy has appended the address of its own client.
    ...[-1, -2, -3].map((hop) => set("client", `req.hdr_ip(X-Forwarded-For,${hop})`, "relayed")),
    set("scheme", "str(https)", "trusted", "{ req.hdr(X-Forwarded-Proto) -m str https }"),
  ];
}

function findRoute(): string[] {
  const hasPaths = "{ var(txn.site),field(4,|) -m str paths }";
  const isHealthCheck = `{ path ${healthPath} }`;
  return [
    when("http-request set-log-level silent", isHealthCheck),
    reply(
      503,
      "This node is drained, or cannot serve.",
      isHealthCheck,
      "{ str(draining),map_str(flags.map) -m found }",
    ),
    reply(200, "OK", isHealthCheck),
    set("host", "req.fhdr(host),field(1,:),lower,rtrim(.)"),
    set("path", "path"),
    set("uri", "pathq"),
    set("site", "var(txn.host),map_str(hosts.map)"),
    set("site", "var(txn.host),regsub(^[^.]+,*),map_str(hosts.map)", `!${has("site")}`),
    set("domain", "var(txn.site),field(1,|)"),
    // The answer to a challenge is its token and the account's thumbprint, so any proxy can give it.
    when(
      'http-request return status 200 content-type text/plain lf-string "%[path,word(-1,/)].%[str(thumbprint),map_str(flags.map)]"',
      `{ path_beg ${challengePathPrefix} }`,
      `{ path_reg '^${challengePathPrefix}[A-Za-z0-9_-]{1,128}$' }`,
      "{ var(txn.site),field(3,|) -m str acme }",
      "{ str(thumbprint),map_str(flags.map) -m found }",
    ),
    // Tasks read other spellings as the same path, so those must not lead to another route.
    reply(
      400,
      "The path has a % that is not followed by two hexadecimal digits, or has %00.",
      hasPaths,
      "{ var(txn.path) -m reg '%(00|[0-9A-Fa-f]?([^0-9A-Fa-f]|$))' }",
    ),
    set("path", "var(txn.path),url_dec,regsub(//+,/,g)", hasPaths),
    reply(
      400,
      "The path must not contain . or .. as a segment.",
      hasPaths,
      "{ var(txn.path) -m reg '/[.][.]?(/|$)' }",
    ),
    set("route", "var(txn.domain),concat(,txn.path,/),map_beg(routes.map)"),
    reply(404, "No route has this host name and path.", `!${has("route")}`),
    set("kind", field("kind")),
    set("name", field("name")),
    set("service", field("service")),
    set("prefix", field("path")),
  ];
}

/** Sets `txn.answer` if the proxy must answer the request itself. */
function admitClient(userLists: ReadonlyMap<string, string>): string[] {
  const isOpen = `!${has("answer")}`;
  const isChecked = `${has("credentials")} !${has("admitted")} ${isOpen}`;
  return [
    set("hex", "var(txn.client),hex", routeHas("allow")),
    set("digits", "var(txn.hex),length", has("hex")),
    set(
      "answer",
      "str(forbidden)",
      routeHas("allow"),
      "!{ var(txn.service),concat(/,txn.digits,/),concat(,txn.hex),map_beg(clients.map) -m found }",
    ),
    set("answer", "str(redirect)", is("kind", "redirect")),
    set(
      "answer",
      "str(upgrade)",
      is("scheme", "http"),
      isOpen,
      "{ var(txn.site),field(2,|) -m str https }",
      routeLacks("plain"),
    ),
    // The users arrive with a reload. Until then, a correct password must not count as a wrong one.
    ...[...userLists.keys()].map((id) => `acl has-users var(txn.service) -m str ${id}`),
    set(
      "answer",
      "str(loading)",
      `{ ${field("auth")} -m str auth }`,
      isOpen,
      ...(userLists.size > 0 ? ["!has-users"] : []),
    ),
    set(
      "credentials",
      "req.fhdr(authorization),concat(/,txn.service),sha2(256)",
      routeHas("auth"),
      isOpen,
    ),
    set(
      "admitted",
      "bool(1)",
      has("credentials"),
      "{ var(txn.credentials),table_gpt0(passwords) eq 1 }",
    ),
    set(
      "answer",
      "str(limited)",
      isChecked,
      `{ var(txn.client),ipmask(32,64),table_gpc0_rate(failures) ge ${wrongPasswordsMax} }`,
    ),
    set("checked", "var(txn.service)", isChecked),
    ...[...userLists].map(([id, list]) =>
      set("admitted", "bool(1)", is("checked", id), `{ http_auth(${list}) }`),
    ),
    when(
      "http-request track-sc1 var(txn.credentials) table passwords",
      has("checked"),
      has("admitted"),
    ),
    when("http-request sc-set-gpt0(1) 1", has("checked"), has("admitted")),
    when("http-request track-sc1 var(txn.client),ipmask(32,64) table failures", isChecked),
    when("http-request sc-inc-gpc0(1)", isChecked),
    set("answer", "str(unauthorized)", routeHas("auth"), `!${has("admitted")}`, isOpen),
  ];
}

/** Sets `txn.group` to `s` for the stable tasks, or to `c` for the canaries. */
function chooseTasks(): string[] {
  const isUndecided = `${has("share")} !${has("group")}`;
  const cookiePattern = `^(.*?; *)??${stickyCookie}=([sc][a-z0-9.]+).*$`;
  return [
    set("counted", "var(txn.service)", is("kind", "service"), `!${has("answer")}`),
    set("sticky", "bool(1)", has("counted"), routeHas("sticky")),
    // A browser sends the cookie with the longest path first.
    set(
      "cookie",
      `'req.fhdr(cookie),regsub("${cookiePattern}","\\2")'`,
      has("sticky"),
      `{ req.cook(${stickyCookie}) -m found }`,
    ),
    set("task", "var(txn.cookie),bytes(1)", has("cookie")),
    set("share", field("share"), has("counted"), routeHas("canary")),
    set("header", field("header"), has("share"), routeHas("header")),
    set("group", "str(c)", has("header"), "{ req.fhdr(X-Canary),strcmp(txn.header) eq 0 }"),
    set("group", "str(s)", isUndecided, "{ var(txn.share) -m int 0 }"),
    set("group", "str(c)", isUndecided, "{ var(txn.share) -m int 100 }"),
    set("group", "var(txn.cookie),bytes(0,1)", isUndecided, "{ var(txn.cookie) -m beg s c }"),
    // A counter spreads the canaries' requests evenly, so that any 100 requests have the exact share.
    when(`http-request track-sc2 ${field("stable")} table turns`, isUndecided),
    set(
      "group",
      "str(c)",
      isUndecided,
      "{ sc_inc_gpc0(2),mul(txn.share),mod(100),sub(txn.share) lt 0 }",
    ),
    set("group", "str(s)", `!${has("group")}`),
  ];
}

function answer({ httpsPort }: ProxySettings): string[] {
  const redirect = (origin: string, reason: string) =>
    when(`http-request redirect code 308 location ${origin}%[var(txn.uri)]`, is("answer", reason));
  return [
    reply(403, "This address may not use this site.", is("answer", "forbidden")),
    redirect(`%[${field("stable")}]`, "redirect"),
    redirect(`https://%[var(txn.host)]${portSuffix(httpsPort, 443)}`, "upgrade"),
    reply(429, "Too many wrong passwords. Try again in a minute.", is("answer", "limited")),
    when(
      'http-request return status 503 content-type text/plain string "The passwords of this site are not loaded yet.\\n" hdr Retry-After 5',
      is("answer", "loading"),
    ),
    when("http-request auth realm Restricted", has("answer")),
  ];
}

function forward({ httpPort, httpsPort }: ProxySettings): string[] {
  return [
    "http-request del-header X-Forwarded- -m beg",
    ...clientHeaders.map((name) => `http-request del-header ${name}`),
    findOtherSpellings(),
    "http-request add-header X-Forwarded-For %[var(txn.client)]",
    "http-request add-header X-Real-IP %[var(txn.client)]",
    "http-request add-header X-Forwarded-Proto %[var(txn.scheme)]",
    "http-request add-header X-Forwarded-Host %[req.fhdr(host)]",
    when(`http-request add-header X-Forwarded-Port ${httpsPort}`, is("scheme", "https")),
    when(`http-request add-header X-Forwarded-Port ${httpPort}`, is("scheme", "http")),
    // gRPC-Web has another content type, and works over HTTP/1.1.
    set(
      "grpc",
      "bool(1)",
      has("counted"),
      "{ fc_http_major eq 2 }",
      "{ req.fhdr(content-type) -m reg '^application/grpc([+;]|$)' }",
    ),
  ];
}

function setStickyCookie(): string[] {
  const isNew = `${has("chosen")} !{ var(txn.cookie),strcmp(txn.chosen) eq 0 }`;
  const rule = (suffix: string, scheme: string) =>
    when(
      `http-response add-header Set-Cookie "${stickyCookie}=%[var(txn.chosen)]; Path=%[var(txn.prefix)]; HttpOnly; SameSite=Lax${suffix}"`,
      isNew,
      is("scheme", scheme),
    );
  return [
    when(
      "http-response set-var-fmt(txn.chosen) %[var(txn.group)]%[var(txn.server)]",
      has("sticky"),
      is("failure", "-- -"),
    ),
    rule("; Secure", "https"),
    rule("", "http"),
  ];
}

/** Increments the counters of the table `traffic`. */
function countResponses(): string[] {
  const count = (index: number, condition: string) =>
    when(`http-after-response set-var(txn.count) sc_inc_gpc(${index},0)`, condition);
  const lowerBounds = [0, ...latencyBoundsMs.map((bound) => bound + 1)];
  return [
    "http-response set-var(txn.ms) date(0,ms),sub(txn.start)",
    "http-response sc-set-gpt(0,0) sc_get_gpt(0,0),add(txn.ms)",
    // Unlike the rules above, these also apply to the proxy's own responses.
    count(unreachedIndex, `${is("failure", "SC")} { var(txn.server) -m sub . }`),
    "http-after-response set-var(txn.ms) date(0,ms),sub(txn.start)",
    ...statusClasses.map((_, index) => count(index, `{ status ${index + 1}00:${index + 1}99 }`)),
    ...lowerBounds.map((lower, index) =>
      count(
        statusClasses.length + index,
        `{ var(txn.ms) -m int ${lower || ""}:${latencyBoundsMs[index] ?? ""} }`,
      ),
    ),
  ];
}
