/** Computes the maps from which the proxy's rules read everything about a route. */
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { parseCidr } from "../../../lib/ipv4.ts";
import { parseCidr6 } from "../../../lib/ipv6.ts";
import type { ProxyHost, ProxyService, ProxySettings, RouteTarget } from "../../../wire/http.ts";
import { siteLoginPath } from "../../login/model/site-login.ts";
import { answersPreflights } from "../model/cors.ts";
import { toWildcard } from "../model/label-parsers.ts";
import { preflightEntry } from "../model/site-parsers.ts";
import { findStrippedPrefix } from "../model/site-rules.ts";
import { formatHopValue } from "./hop.ts";
import {
  formatRoute,
  formatSite,
  handoverRoutePrefix,
  loginRoutePrefix,
  type MapName,
  type RouteValue,
} from "./map-fields.ts";
import { listLoginTexts } from "./rules/login.ts";
import { type AuthRoute, listScriptInputs } from "./script.ts";
import type { Sleeper } from "./sleepers.ts";

export interface RouteTable {
  readonly settings: ProxySettings;
  readonly hosts: ReadonlyMap<string, ProxyHost>;
  readonly services: ReadonlyMap<string, ProxyService>;
  /** The services that can sleep, by ID. */
  readonly sleepers?: ReadonlyMap<string, Sleeper> | undefined;
}

/** Returns the fields of a route that depend on its tasks. */
type FindTasks = (serviceId: string, port: number) => RouteValue | undefined;

export function planMaps(
  table: RouteTable,
  findTasks: FindTasks,
  servedIds: ReadonlySet<string>,
): Record<MapName, ReadonlyMap<string, string>> {
  const { settings, services } = table;
  const index = indexRoutes(table);
  const hosts = new Map<string, string>();
  const routes = new Map<string, string>();
  for (const host of table.hosts.values()) {
    hosts.set(host.name, planSite(host, table));
    // The label of a stack can have any text, which must not become a field or a command.
    const stack = /^[\w.-]{1,63}$/.test(host.stack ?? "") ? host.stack : null;
    for (const { path, target, standby } of host.routes) {
      const add = (prefix: string, one: RouteTarget) => {
        const value =
          one.kind === "service"
            ? planServiceRoute(one, path, table, index, findTasks)
            : planOwnRoute(one, settings);
        if (value === null) return;
        routes.set(
          `${prefix}${host.name}${path}/`,
          formatRoute({ ...value, path: path || "/", stack }),
        );
      };
      for (const one of standby === undefined ? [] : [target, standby]) {
        if (one.kind === "service") add(`${handoverRoutePrefix}${one.serviceId}/`, one);
      }
      // A node can receive the route before the tasks that have become ready for it.
      const hasTasks = (one: RouteTarget) => one.kind !== "service" || servedIds.has(one.serviceId);
      add("", standby !== undefined && !hasTasks(target) && hasTasks(standby) ? standby : target);
    }
    const login = planLoginRoute(host, table);
    if (login !== null)
      routes.set(`${loginRoutePrefix}${host.name}/`, formatRoute({ ...login, stack }));
  }
  const texts = new Map<string, string>();
  for (const service of services.values()) {
    const { id, rules } = service;
    for (const [name, text] of listLoginTexts(service)) texts.set(`${id}/${name}`, text);
    if (rules === undefined) continue;
    const inputs = listScriptInputs(rules, findAuthRoute(service, index));
    for (const [name, text] of Object.entries(inputs)) {
      if (text) texts.set(`${id}/${name}`, toBase64(text));
    }
  }
  return {
    "flags.map": planFlags(settings),
    "clients.map": planClients(table),
    "texts.map": texts,
    "routes.map": routes,
    "hosts.map": hosts,
  };
}

/** The HTTP routes of each service, by its ID. */
type RouteIndex = ReadonlyMap<string, readonly { host: string; path: string; port: number }[]>;

function indexRoutes({ hosts }: RouteTable): RouteIndex {
  const index = new Map<string, { host: string; path: string; port: number }[]>();
  for (const { name: host, routes } of hosts.values()) {
    for (const { path, target, standby } of routes) {
      for (const one of [target, standby]) {
        if (one?.kind !== "service" || one.tcp !== undefined) continue;
        const list = index.get(one.serviceId) ?? [];
        list.push({ host, path, port: one.port });
        index.set(one.serviceId, list);
      }
    }
  }
  return index;
}

function findAuthRoute(
  { rules, authServiceId = "" }: ProxyService,
  index: RouteIndex,
): AuthRoute | null {
  const route = index.get(authServiceId)?.find(({ port }) => port === rules?.forwardAuth?.port);
  if (route === undefined) return null;
  const hopValue = formatHopValue(route.host, route.path || "/", authServiceId);
  return { host: route.host.replace(/^\*\./, ""), hopValue };
}

/** Returns the wildcard that gets the paths which the host does not route. */
function findFallback({ name, stack, routes }: ProxyHost, { hosts }: RouteTable): ProxyHost | null {
  const isWhole = routes.some(({ path }) => path === "");
  const wildcard = isWhole || toWildcard(name) === name ? undefined : hosts.get(toWildcard(name));
  return stack !== undefined && wildcard?.stack === stack ? wildcard : null;
}

function planSite(host: ProxyHost, table: RouteTable): string {
  const { name, routes } = host;
  const { services } = table;
  const fallback = findFallback(host, table)?.name ?? null;
  const readsPaths = ({ target }: ProxyHost["routes"][number]) => {
    const rules = target.kind === "service" ? services.get(target.serviceId)?.rules : undefined;
    return (rules?.strippedPrefixes ?? rules?.redirects ?? rules?.publicPaths) !== undefined;
  };
  return formatSite({
    name,
    https: host.isHttps,
    acme: host.answersChallenges,
    paths: routes.length > 1 || fallback !== null || routes.some(readsPaths),
    shares: host.sharesChallenges === true,
    fallback,
  });
}

/** Returns the route of the login path, or null if the host has no route to which anyone can sign in. */
function planLoginRoute(host: ProxyHost, table: RouteTable): RouteValue | null {
  const [first, ...others] = [...host.routes, ...(findFallback(host, table)?.routes ?? [])]
    .flatMap(
      ({ target }) => (target.kind === "service" && table.services.get(target.serviceId)) || [],
    )
    .filter(({ login }) => login?.site);
  if (first === undefined) return null;
  const subnets = getAllowedSubnets(first);
  // The services share the path, so the subnets of one must not keep out the visitors of another.
  const allow =
    subnets !== null && others.every((other) => isDeepEqual(getAllowedSubnets(other), subnets));
  return { kind: "login", path: siteLoginPath, name: first.name, service: first.id, allow };
}

function getAllowedSubnets(service: ProxyService): readonly string[] | null {
  return (service.login ?? service).allowedSubnets;
}

/** A worker of an earlier release refuses all requests for a value that it does not know. */
function chooseAuth({ login, passwords, rules }: ProxyService): string | null {
  if (login !== undefined) return "login";
  if (passwords !== null) return passwords.length > 0 ? "auth" : "nobody";
  return rules?.forwardAuth ? "forward" : null;
}

function planOwnRoute(
  target: Exclude<RouteTarget, { kind: "service" }>,
  { httpPort, httpsPort }: ProxySettings,
): RouteValue {
  const { kind } = target;
  if (kind === "built-in") return { kind, name: target.name, stable: target.name };
  const [scheme, port, usual] = target.isHttps ? ["https", httpsPort, 443] : ["http", httpPort, 80];
  // Only a worker of an earlier release reads the port.
  const stable = `${scheme}://${target.host}${port === usual ? "" : `:${port}`}`;
  return { kind, stable, hsts: target.hsts && toBase64(target.hsts) };
}

function planServiceRoute(
  { serviceId, port, tcp }: Extract<RouteTarget, { kind: "service" }>,
  path: string,
  { services }: RouteTable,
  index: RouteIndex,
  findTasks: FindTasks,
): RouteValue | null {
  const [service, tasks] = [services.get(serviceId), findTasks(serviceId, port)];
  if (service === undefined || tasks === undefined) return null;
  const { rules = {} } = service;
  const allowedSubnets = getAllowedSubnets(service);
  const hasOtherPath = index.get(serviceId)?.some((route) => route.path !== path) === true;
  const authService = services.get(service.authServiceId ?? "");
  const stripped = findStrippedPrefix(rules, path);
  const editsRequest = stripped !== "" || rules.requestHeaders || rules.forwardAuth;
  const scheme = typeof rules.schemes === "object" ? rules.schemes[port] : rules.schemes;
  return {
    ...tasks,
    kind: tcp ?? "service",
    name: service.name,
    service: serviceId,
    header: service.canaryHeader,
    sticky: service.isSticky && (hasOtherPath ? "shared" : "sticky"),
    port: service.isSticky && service.ports.length > 1 && port,
    timeout: service.timeoutMs,
    plain: service.isPlainHttp,
    auth: chooseAuth(service) ?? tcp,
    allow: allowedSubnets !== null,
    rules: service.rules !== undefined,
    // A route that was closed has no public path.
    public: rules.publicPaths !== undefined && allowedSubnets?.length !== 0,
    gate: rules.forwardAuth !== undefined,
    gateAllow: authService && getAllowedSubnets(authService) ? authService.id : null,
    rate: rules.rateLimit?.requests,
    period: rules.rateLimit?.period,
    moves: rules.redirects !== undefined,
    preflight: answersPreflights(rules.responseHeaders),
    strip: stripped || null,
    request: Boolean(editsRequest),
    response: Boolean(rules.responseHeaders ?? rules.forwardAuth),
    hsts: rules.hsts && toBase64(rules.hsts),
    compress: rules.compresses,
    page: rules.unavailablePage !== undefined,
    scheme: scheme === "https" || scheme === "h2c" ? scheme : null,
  };
}

/** A label's text can then be neither a line of a file nor a command. */
function toBase64(text: string): string {
  return Buffer.from(text).toString("base64");
}

function planFlags({ thumbprint, isDraining }: ProxySettings): ReadonlyMap<string, string> {
  const flags = new Map<string, string>();
  if (thumbprint !== null) flags.set("thumbprint", thumbprint);
  if (isDraining) flags.set("draining", "yes");
  return flags;
}

/** A map has one type of key, so the subnets and the paths of all services become text prefixes. */
function planClients({ services, sleepers }: RouteTable): ReadonlyMap<string, string> {
  const clients = new Map<string, string>();
  for (const service of services.values()) {
    const { id, rules } = service;
    const { ignore = [], ignoredRequests } = sleepers?.get(id) ?? {};
    for (const prefix of ignore.flatMap(listHexPrefixes))
      clients.set(`${id}/ignore/${prefix}`, "yes");
    for (const path of ignoredRequests?.paths ?? [])
      clients.set(`${id}/ignore-path${path}/`, "yes");
    for (const prefix of (getAllowedSubnets(service) ?? []).flatMap(listHexPrefixes)) {
      clients.set(`${id}/${prefix}`, "yes");
    }
    for (const path of rules?.publicPaths ?? []) {
      clients.set(path === preflightEntry ? `${id}/preflight` : `${id}/public${path}/`, "yes");
    }
  }
  return clients;
}

/** Returns prefixes of the form `DIGIT_COUNT/HEXADECIMAL_DIGITS` that cover exactly the subnet. */
export function listHexPrefixes(subnet: string): readonly string[] {
  const ipv4 = parseCidr(subnet)?.block;
  const block = ipv4 ?? parseCidr6(subnet)?.block;
  if (block === undefined) return [];
  const digitCount = ipv4 === undefined ? 32 : 8;
  const length = Math.ceil(block.prefixLength / 4);
  const first = BigInt(block.base) >> BigInt(4 * (digitCount - length));
  return Array.from({ length: 2 ** (4 * length - block.prefixLength) }, (_, offset) => {
    const digits = (first + BigInt(offset)).toString(16).toUpperCase().padStart(length, "0");
    return `${digitCount}/${digits.slice(0, length)}`;
  });
}
