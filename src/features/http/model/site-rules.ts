/** What the proxy does to the requests and responses of a service, besides passing them on. */
import {
  allLabels,
  type LabelDefinition,
  labelText,
  readLabel,
  shoalLabels,
} from "../../../model/labels.ts";
import type { Labels } from "../../../model/stored.ts";
import { type HttpRoute, isBelow, toWildcard } from "./label-parsers.ts";
import { findRedirect, formatSource, type PathRedirect } from "./redirects.ts";
import {
  asTcpScheme,
  type ForwardAuth,
  type Header,
  preflightEntry,
  type RateLimit,
  type Scheme,
  type Schemes,
} from "./site-parsers.ts";

export interface SiteRules {
  readonly requestHeaders?: readonly Header[];
  readonly responseHeaders?: readonly Header[];
  readonly hsts?: string;
  /** `true` stands for the path of each route. */
  readonly strippedPrefixes?: true | readonly string[];
  readonly publicPaths?: readonly string[];
  readonly redirects?: readonly PathRedirect[];
  readonly compresses?: true;
  readonly rateLimit?: RateLimit;
  readonly forwardAuth?: ForwardAuth;
  readonly needsLogin?: true;
  readonly unavailablePage?: string;
  readonly schemes?: Schemes;
}

/**
 * @limit HTTP routes: Headers, redirects and pages of all services together, in characters.
 *
 * Every entry node receives them in one message, and keeps them in memory.
 */
export const ruleTextsLengthMax: number = 4 * 1024 * 1024;

/** The labels that keep clients out of a route. */
export const restrictingLabels: readonly LabelDefinition[] = allLabels.filter(
  ({ restricts }) => restricts === "routes",
);

/** Their keys as a list in a sentence. */
export const restrictingKeys: string = restrictingLabels
  .map(({ key }) => key)
  .join(", ")
  .replace(/,(?=[^,]*$)/, " or");

export function hasRestriction(labels: Labels): boolean {
  return restrictingLabels.some((label) => labelText(label, labels) !== undefined);
}

const cache = new WeakMap<Labels, SiteRules | null>();

/** Returns null if the service has none, so that a proxy of an earlier release can serve it. */
export function readSiteRules(labels: Labels): SiteRules | null {
  if (!cache.has(labels)) cache.set(labels, parseSiteRules(labels));
  return cache.get(labels) ?? null;
}

function parseSiteRules(labels: Labels): SiteRules | null {
  const read = <T>(label: LabelDefinition<T>) => readLabel(label, labels);
  const redirects = read(shoalLabels.httpRedirect)?.paths ?? [];
  const schemes = read(shoalLabels.httpScheme);
  const rules: { readonly [K in keyof SiteRules]-?: SiteRules[K] | false | null } = {
    requestHeaders: read(shoalLabels.httpRequestHeaders),
    responseHeaders: read(shoalLabels.httpResponseHeaders),
    hsts: read(shoalLabels.httpHsts),
    strippedPrefixes: read(shoalLabels.httpStripPrefix),
    publicPaths: read(shoalLabels.httpPublic),
    redirects: redirects.length > 0 && redirects,
    compresses: read(shoalLabels.httpCompress),
    rateLimit: read(shoalLabels.httpRateLimit),
    forwardAuth: read(shoalLabels.httpForwardAuth),
    needsLogin: read(shoalLabels.httpLogin) !== null,
    unavailablePage: read(shoalLabels.httpUnavailablePage),
    schemes: schemes !== "http" && schemes,
  };
  const entries = Object.entries(rules).filter(([, value]) => value);
  return entries.length === 0 ? null : Object.fromEntries(entries);
}

export function readScheme(labels: Labels, port: number): Scheme {
  const schemes = readLabel(shoalLabels.httpScheme, labels);
  return typeof schemes === "string" ? schemes : (schemes[port] ?? "http");
}

/** Returns the part of a route's path that is removed from its requests. */
export function findStrippedPrefix({ strippedPrefixes = [] }: SiteRules, path: string): string {
  if (strippedPrefixes === true) return path;
  const matches = strippedPrefixes.filter((prefix) => isBelow(path, prefix));
  return matches.sort((a, b) => b.length - a.length)[0] ?? "";
}

/** Returns the share of a service in `ruleTextsLengthMax`. */
export function measureRuleTexts(labels: Labels): number {
  if (readSiteRules(labels) === null) return 0;
  const { httpRequestHeaders, httpResponseHeaders, httpRedirect } = shoalLabels;
  const { httpForwardAuth, httpLogin, httpPublic, httpUnavailablePage } = shoalLabels;
  return [
    httpRequestHeaders,
    httpResponseHeaders,
    httpRedirect,
    httpForwardAuth,
    httpLogin,
    httpPublic,
    httpUnavailablePage,
  ]
    .map((label) => labelText(label, labels)?.length ?? 0)
    .reduce((sum, length) => sum + length);
}

type Conflict = readonly [label: LabelDefinition, reason: string] | null;

/** Returns a label that could have no effect on these routes, with the reason. */
export function findRuleConflict(labels: Labels, routes: readonly HttpRoute[]): Conflict {
  const rules = readSiteRules(labels);
  if (rules === null) return null;
  const isPlain = readLabel(shoalLabels.httpTls, labels)?.kind === "off";
  if (isPlain && rules.hsts !== undefined) {
    return [shoalLabels.httpHsts, "browsers ignore it without HTTPS, and shoal.http.tls is off"];
  }
  const loginConflict = rules.needsLogin ? findLoginConflict(labels, routes) : null;
  if (loginConflict !== null) return [shoalLabels.httpLogin, loginConflict];
  const httpRoutes = routes.filter(({ port }) => asTcpScheme(readScheme(labels, port)) === null);
  return (
    findSchemeConflict(labels, routes) ??
    findPrefixConflict(rules, httpRoutes) ??
    findPublicConflict(labels, httpRoutes) ??
    findRedirectConflict(rules.redirects ?? [], httpRoutes)
  );
}

/** Returns why these routes cannot have `shoal.http.login`, or null. */
export function findLoginConflict(labels: Labels, routes: readonly HttpRoute[]): string | null {
  const { httpTls, httpAuth, httpForwardAuth } = shoalLabels;
  if (readLabel(httpTls, labels)?.kind === "off") {
    return `a login needs HTTPS, and ${httpTls.key} is off; remove one of the two labels`;
  }
  const tcpRoute = routes.find(({ port }) => asTcpScheme(readScheme(labels, port)) !== null);
  if (tcpRoute !== undefined) {
    return `it applies to HTTP requests, and ${tcpRoute.host} is a TCP route`;
  }
  const other = [httpAuth, httpForwardAuth].find((item) => labelText(item, labels) !== undefined);
  return other === undefined
    ? null
    : `${other.key} also decides who may use the routes; remove one of the two labels`;
}

function findSchemeConflict(labels: Labels, routes: readonly HttpRoute[]): Conflict {
  const { httpScheme, httpAllow, httpTls, httpRedirect } = shoalLabels;
  const schemes = readLabel(httpScheme, labels);
  const unused = Object.keys(typeof schemes === "string" ? {} : schemes).find(
    (key) => !routes.some(({ port }) => port === Number(key)),
  );
  if (unused !== undefined) return [httpScheme, `no route in shoal.http has the port ${unused}`];
  const tcpRoutes = routes.filter(({ port }) => asTcpScheme(readScheme(labels, port)) !== null);
  const [first] = tcpRoutes;
  if (first === undefined) return null;
  const shared = routes.find(
    ({ host, path }) => path !== "" && tcpRoutes.some((r) => r.host === host),
  );
  if (shared !== undefined) {
    return [httpScheme, `a TCP route takes all of ${shared.host}, so that name cannot have a path`];
  }
  const tls = readLabel(httpTls, labels);
  if (tls?.kind === "off") return [httpTls, "a TCP route needs TLS, which carries its name"];
  if (tls !== null && routes.every(({ port }) => readScheme(labels, port) === "passthrough")) {
    return [httpTls, "with the scheme passthrough, the tasks present their own certificate"];
  }
  const { httpAuth, httpForwardAuth, httpRateLimit, canaryHeader } = shoalLabels;
  const forRequests =
    tcpRoutes.length < routes.length
      ? [httpAuth, httpForwardAuth, httpRateLimit]
      : [canaryHeader, ...allLabels.filter(({ key }) => key.startsWith("shoal.http."))];
  const forConnections: readonly LabelDefinition[] = [httpScheme, httpAllow, httpTls, httpRedirect];
  const label = forRequests.find(
    (item) => !forConnections.includes(item) && labelText(item, labels) !== undefined,
  );
  return label === undefined
    ? null
    : [label, `it applies to HTTP requests, and ${first.host} is a TCP route`];
}

function findPrefixConflict(
  { strippedPrefixes = [] }: SiteRules,
  routes: readonly HttpRoute[],
): Conflict {
  const label = shoalLabels.httpStripPrefix;
  if (strippedPrefixes === true) {
    return routes.some(({ path }) => path !== "")
      ? null
      : [label, "no route in shoal.http has a path; add one, such as example.com/api:8000"];
  }
  const unused = strippedPrefixes.find(
    (prefix) => !routes.some(({ path }) => isBelow(path, prefix)),
  );
  return unused === undefined
    ? null
    : [
        label,
        `no route in shoal.http begins with ${unused}; add one, such as example.com${unused}:8000`,
      ];
}

function findPublicConflict(labels: Labels, routes: readonly HttpRoute[]): Conflict {
  const { httpPublic } = shoalLabels;
  const paths = readLabel(httpPublic, labels);
  if (paths === null) return null;
  if (!hasRestriction(labels)) {
    return [
      httpPublic,
      `all paths are public without ${restrictingKeys}; add one of those, or remove this label`,
    ];
  }
  const unused = paths.find(
    (prefix) =>
      prefix !== preflightEntry &&
      !routes.some(({ path }) => isBelow(prefix, path) || isBelow(path, prefix)),
  );
  return unused === undefined
    ? null
    : [
        httpPublic,
        `no route in shoal.http receives ${unused}; write the path as clients request it`,
      ];
}

function findRedirectConflict(
  list: readonly PathRedirect[],
  routes: readonly HttpRoute[],
): Conflict {
  const label = shoalLabels.httpRedirect;
  const sources = list.map(formatSource);
  for (const [index, redirect] of list.entries()) {
    const source = formatSource(redirect);
    if (sources.indexOf(source) < index) return [label, `it lists ${source} twice`];
    const names = redirect.host === null ? null : [redirect.host, toWildcard(redirect.host)];
    const hosts = routes
      .filter(({ host, path }) => (names?.includes(host) ?? true) && isBelow(redirect.path, path))
      .map(({ host }) => host);
    if (hosts.length === 0) {
      return [label, `no HTTP route of this service receives ${source}; add one to shoal.http`];
    }
    // The redirects that name no host behave alike on all the others.
    const host = redirect.host ?? hosts[0] ?? "";
    if (isLoop(list, host, redirect)) return [label, `${source} would redirect without end`];
  }
  return null;
}

/** Browsers give up after about this many redirects. */
const redirectsInRowMax = 20;

function isLoop(list: readonly PathRedirect[], host: string, first: PathRedirect): boolean {
  let path = first.path;
  let redirect: PathRedirect | undefined = first;
  for (let count = 0; count < redirectsInRowMax; count++) {
    const [, targetHost = host, target = ""] =
      /^(?:https?:\/\/([^/?#]*))?([^?#]*)/.exec(redirect.target) ?? [];
    if (targetHost !== host || redirect.target === "") return false;
    path = target.replace(/\/\*$/, path.slice(redirect.path.length)) || "/";
    redirect = findRedirect(list, host, path);
    if (redirect === undefined) return false;
  }
  return true;
}
