/** Chooses between the stable tasks and the canaries, and keeps a sticky client on its task. */
import { field, has, is, routeHas, set, when } from "../syntax.ts";

const stickyCookie = "shoal_task";
const cookieValue = "([sc][a-z0-9.]+)";

/** Sets `txn.group` to `s` for the stable tasks, or to `c` for the canaries. */
export function chooseTasks(): string[] {
  const isUndecided = `${has("share")} !${has("group")}`;
  return [
    set("counted", "var(txn.service)", is("kind", "service"), `!${has("answer")}`),
    ...readStickyCookie(),
    set("share", field("share"), has("counted"), routeHas("canary")),
    set("header", field("header"), has("share"), routeHas("header")),
    set("group", "str(c)", has("header"), "{ req.fhdr(X-Canary),strcmp(txn.header) eq 0 }"),
    set("group", "str(s)", isUndecided, "{ var(txn.share) -m int 0 }"),
    set("group", "str(c)", isUndecided, "{ var(txn.share) -m int 100 }"),
    set("group", "var(txn.cookie),bytes(0,1)", isUndecided, "{ var(txn.cookie) -m beg s c }"),
    // A counter spreads the canaries' requests evenly, so that any 100 requests have the exact share.
    // A request can track only three tables, so the slot's number stands in as its source address.
    when(`http-request set-src ${field("stable")},ltrim(b),add(1)`, isUndecided),
    set(
      "group",
      "str(c)",
      isUndecided,
      "{ src_inc_gpc0(turns),mul(txn.share),mod(100),sub(txn.share) lt 0 }",
    ),
    set("group", "str(s)", `!${has("group")}`),
  ];
}

/** A service with one path has a cookie for that path. One with several has a cookie of its own name. */
function readStickyCookie(): string[] {
  const shared = String.raw`^([a-z0-9]+);(.*; *)?${stickyCookie}_\1=${cookieValue}.*$`;
  return [
    set("sticky", field("sticky"), has("counted"), routeHas("sticky")),
    set("cookies", "req.fhdr(cookie)", has("sticky")),
    // A browser sends the cookie with the longest path first.
    set(
      "cookie",
      String.raw`'var(txn.cookies),regsub("^(.*?; *)??${stickyCookie}=${cookieValue}.*$","\2")'`,
      has("cookies"),
      `{ req.cook(${stickyCookie}) -m found }`,
    ),
    set("kept", "var(txn.cookie)", is("sticky", "sticky")),
    set(
      "kept",
      String.raw`'var(txn.service),concat(;,txn.cookies),regsub("${shared}","\3")'`,
      is("sticky", "shared"),
    ),
    set("cookie", "var(txn.kept)", has("kept"), `{ var(txn.kept) -m reg '^${cookieValue}$' }`),
    set(
      "task",
      "var(txn.cookie),bytes(1)",
      has("cookie"),
      `{ var(txn.cookie) -m reg '^${cookieValue}$' }`,
    ),
    // The name of a server ends with its port, and the cookie may come from a route to another one.
    set("taskport", field("port"), has("task"), routeHas("port")),
    set("task", "var(txn.task),field(1,.),concat(.,txn.taskport)", has("taskport")),
  ];
}

export function setStickyCookie(): string[] {
  const rule = (action: string, ...conditions: string[]) =>
    when(`http-response ${action}`, has("chosen"), ...conditions);
  const send = (attributes: string, scheme: string) =>
    rule(
      `add-header Set-Cookie "%[var(txn.cookiename)]=%[var(txn.group)]%[var(txn.server)]; Path=%[var(txn.cookiepath)]; HttpOnly; ${attributes}"`,
      is("scheme", scheme),
    );
  return [
    when(
      "http-response set-var-fmt(txn.chosen) %[var(txn.group)]%[var(txn.server),field(1,.)]",
      has("sticky"),
      is("failure", "-- -"),
    ),
    rule("unset-var(txn.chosen)", "{ var(txn.kept),field(1,.),strcmp(txn.chosen) eq 0 }"),
    rule(`set-var(txn.cookiename) str(${stickyCookie})`),
    rule("set-var(txn.cookiepath) var(txn.prefix)"),
    rule(
      `set-var(txn.cookiename) str(${stickyCookie}_),concat(,txn.service)`,
      is("sticky", "shared"),
    ),
    rule("set-var(txn.cookiepath) str(/)", is("sticky", "shared")),
    // The cookie grants nothing, so a frame on another site may send it too.
    send("SameSite=None; Secure", "https"),
    send("SameSite=Lax", "http"),
    // A shared cache must not give one cookie to all visitors.
    rule("replace-value Cache-Control '^(public|s-maxage=.*)$' private"),
    rule(
      "add-header Cache-Control private",
      "!{ res.hdr(Cache-Control) -m str -i private no-store }",
    ),
  ];
}

/** gRPC-Web has another content type, and works over HTTP/1.1. */
export function detectGrpc(): string {
  return set(
    "grpc",
    "bool(1)",
    has("counted"),
    "{ fc_http_major eq 2 }",
    "{ req.fhdr(content-type) -m reg '^application/grpc([+;]|$)' }",
  );
}
