/**
 * The maps of the proxy, and the fields of their values. Fields are separated by `|`, and `-` stands
 * for none. New fields go to the end, because a worker of an earlier release reads the same maps.
 */

/** Entries are added in this order and removed in the reverse order, so that none refers to a missing one. */
export const mapNames = [
  "flags.map",
  "clients.map",
  "texts.map",
  "routes.map",
  "hosts.map",
] as const;
export type MapName = (typeof mapNames)[number];

/** With a host name and a slash, it is the key of that host's login path in routes.map. No request has such a host. */
export const loginRoutePrefix = "?login/";

/**
 * With a service's ID, a slash and the key of a route that is being handed over, it is the key of that
 * service's version of the route.
 */
export const handoverRoutePrefix = "?handover/";

export const siteFields = ["name", "https", "acme", "paths", "shares", "fallback"] as const;
export type SiteField = (typeof siteFields)[number];

export const routeFields = [
  "kind",
  "path",
  "name",
  "service",
  "stable",
  "canary",
  "share",
  "header",
  "sticky",
  "timeout",
  "auth",
  "allow",
  "plain",
  "wake",
  "port",
  "hsts",
  "rules",
  // These apply only if `rules` is set.
  "public",
  "gate",
  "gateAllow",
  "rate",
  "period",
  "moves",
  "strip",
  "request",
  "response",
  "compress",
  "page",
  "scheme",
  "preflight",
  // These apply to a service that can sleep.
  "sleep",
  "ignores",
  "agents",
  // It is only written to the access log.
  "stack",
] as const;
export type RouteField = (typeof routeFields)[number];

/** `true` becomes the name of the field. */
type Fields<F extends string> = {
  readonly [K in F]?: string | number | boolean | null | undefined;
};
export type RouteValue = Fields<RouteField>;

export function formatRoute(value: RouteValue): string {
  return format(routeFields, value);
}

export function formatSite(value: Fields<SiteField>): string {
  return format(siteFields, value);
}

function format<F extends string>(fields: readonly F[], values: Fields<F>): string {
  return fields
    .map((field) => {
      const value = values[field] ?? false;
      return value === true ? field : value === false ? "-" : value;
    })
    .join("|");
}
