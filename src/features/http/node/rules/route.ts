/** Finds the route of a request. */
import { healthPath } from "../../model/proxy.ts";
import { field, has, reply, routeHas, set, siteField, siteHas, when } from "../syntax.ts";
import { findLoginRoute } from "./login.ts";

export function answerHealthCheck(): string[] {
  return [
    set("health", "bool(1)", `{ path ${healthPath} }`),
    when("http-request set-log-level silent", has("health")),
    reply(
      503,
      "This node is drained, or cannot serve.",
      has("health"),
      "{ str(draining),map_str(flags.map) -m found }",
    ),
    reply(200, "OK", has("health")),
  ];
}

export function findSite(): string[] {
  return [
    set("host", "req.fhdr(host),field(1,:),lower,rtrim(.)"),
    set("path", "path"),
    set("uri", "pathq"),
    set("site", "var(txn.host),map_str(hosts.map)"),
    set("site", "var(txn.host),regsub(^[^.]+,*),map_str(hosts.map)", `!${has("site")}`),
    set("domain", siteField("name")),
  ];
}

export function findRoute(): string[] {
  const lookUp = "var(txn.domain),concat(,txn.path,/),map_beg(routes.map)";
  return [
    set("paths", "bool(1)", siteHas("paths")),
    // Tasks read other spellings as the same path, so those must not lead to another route.
    reply(
      400,
      "The path has a % that is not followed by two hexadecimal digits, or has %00.",
      has("paths"),
      "{ var(txn.path) -m reg '%(00|[0-9A-Fa-f]?([^0-9A-Fa-f]|$))' }",
    ),
    set("path", "var(txn.path),url_dec,regsub(//+,/,g)", has("paths")),
    reply(
      400,
      "The path must not contain . or .. as a segment.",
      has("paths"),
      "{ var(txn.path) -m reg '/[.][.]?(/|$)' }",
    ),
    set("route", lookUp),
    findLoginRoute(),
    // The paths that a name does not route belong to the wildcard of its stack.
    set(
      "fallback",
      siteField("fallback"),
      `!${has("route")}`,
      `{ ${siteField("fallback")} -m beg * }`,
    ),
    set("domain", "var(txn.fallback)", has("fallback")),
    set("route", lookUp, has("fallback")),
    set("kind", field("kind")),
    set("name", field("name")),
    set("stack", field("stack")),
    set("service", field("service")),
    set("prefix", field("path")),
    set("rules", "bool(1)", has("route"), routeHas("rules")),
  ];
}

/** Follows the answer to a challenge, which depends on the exact name. */
export function refuseUnknownRoute(): string[] {
  return [
    reply(404, "No route has this host name and path.", `!${has("route")}`),
    set("site", "var(txn.fallback),map_str(hosts.map)", has("fallback")),
  ];
}
