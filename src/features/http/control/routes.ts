/** Resolves the routes of a host name, and converts them to what the proxies receive. */

import { present } from "../../../lib/assert.ts";
import { hasNeverStarted } from "../../../manager/control/rollback-target.ts";
import { canaryShare } from "../../../model/canary.ts";
import { findTcpScheme, isPlainHttp, readRouting } from "../../../model/http-routes.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import { readScalePolicy } from "../../../model/scale-policy.ts";
import { asServed } from "../../../model/served-spec.ts";
import type { Service } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import type { ProxyHost, ProxyService, ProxySettings, RouteTarget } from "../../../wire/http.ts";
import { prefersNearest } from "../../distance/model/zones.ts";
import { findClosingLabel } from "../model/ignored-labels.ts";
import { isBelow } from "../model/label-parsers.ts";
import { readSiteRules } from "../model/site-rules.ts";
import { findAuthService } from "./forward-auth.ts";
import { findHandover } from "./handovers.ts";
import { decideClaim, getOwner, listClaimants } from "./hosts.ts";
import { findLoginState } from "./login.ts";
import { findBuiltInTarget, findPasswords, getHttpSettings, getHttpState } from "./lookup.ts";
import { describeTls } from "./served-certificate.ts";

export interface ResolvedRoute {
  readonly host: string;
  readonly path: string;
  readonly target: RouteTarget;
  /** The other service, while a deployment hands the route over. */
  readonly standby?: RouteTarget;
  /** The service whose label has the route. Null for Shoal's own routes. */
  readonly service: Service | null;
  /** Why the route is not served although its service has it, or null. */
  readonly conflict: string | null;
}

/** Returns every route that names the host, including those that another route displaces. */
export function resolveRoutes(view: View, host: string): readonly ResolvedRoute[] {
  const name = findBuiltInTarget(getHttpSettings(view), host);
  const routes: ResolvedRoute[] = [];
  if (name !== undefined) {
    routes.push({
      host,
      path: "",
      target: { kind: "built-in", name },
      service: null,
      conflict: null,
    });
  }
  const owner = decideClaim(view, host)?.stack;
  const claimants = listClaimants(view, host).map(asServed);
  const own = claimants.filter((service) => getOwner(service) === owner);
  const { leaving, unready, starting } = findHandover(view, owner ?? "", own);
  const listPaths = (services: readonly Service[]) =>
    services
      .filter((service) => !hasNeverStarted(service))
      .flatMap((service) => listTargets(service, host).map(({ path }) => path));
  const answeredPaths = listPaths(own.filter((service) => !starting.has(service)));
  const leavingPaths = listPaths([...leaving]);
  // The first service that has a path gets it, so those that leave come between the others.
  const rank = (one: Service) => (unready.has(one) ? 2 : leaving.has(one) ? 1 : 0);
  const served = new Map<string, { readonly index: number; readonly service: Service }>();
  for (const service of claimants.toSorted((a, b) => rank(a) - rank(b))) {
    const isOwner = name === undefined && getOwner(service) === owner;
    // A service that may not start yet, or is not ready, takes no requests from one that answers them.
    const taken =
      hasNeverStarted(service) || starting.has(service)
        ? answeredPaths
        : unready.has(service)
          ? leavingPaths
          : [];
    for (const { path, target } of listTargets(service, host)) {
      const first = served.get(path);
      if (isOwner && first && leaving.has(first.service) !== leaving.has(service)) {
        routes[first.index] = {
          ...present(routes[first.index], "a served route"),
          standby: target,
        };
        continue;
      }
      if (taken.some((one) => isBelow(path, one))) continue;
      const duplicate = first ? "an older service of its stack has this route" : null;
      const conflict = isOwner ? duplicate : `${host} belongs to another stack`;
      if (conflict === null) served.set(path, { index: routes.length, service });
      routes.push({ host, path, target, service, conflict });
    }
  }
  return routes;
}

function listTargets({ id, spec }: Service, host: string): ProxyHost["routes"] {
  const { routes, redirects } = readRouting(spec.labels);
  const [first] = routes;
  if (first !== undefined && redirects.includes(host)) {
    const isHttps = !isPlainHttp(spec.labels);
    const hsts = readSiteRules(spec.labels)?.hsts;
    return [
      { path: "", target: { kind: "redirect", host: first.host, isHttps, ...(hsts && { hsts }) } },
    ];
  }
  const tcp = findTcpScheme(spec.labels, host);
  return routes
    .filter((route) => route.host === host)
    .map(({ path, port }) => ({
      path,
      target: { kind: "service", serviceId: id, port, ...(tcp && { tcp }) },
    }));
}

/** Returns null if no route uses the name yet. */
export function toProxyHost(view: View, name: string): ProxyHost | null {
  const claim = decideClaim(view, name);
  if (claim === null) return null;
  const routes = resolveRoutes(view, name)
    .filter(({ conflict }) => conflict === null)
    .map(({ path, target, standby }) => ({ path, target, ...(standby && { standby }) }));
  if (routes.length === 0) return null;
  return { name, stack: claim.stack, ...describeTls(view, name, claim.source), routes };
}

/** Returns null if the service has no route. */
export function toProxyService(view: View, id: string): ProxyService | null {
  const row = view.table("services").get(id);
  const service = row && asServed(row);
  const { ports } = readRouting(service?.spec.labels ?? {});
  if (service === undefined || ports.length === 0) return null;
  const { name, labels } = service.spec;
  const passwords = findPasswords(view, labels);
  const rules = readSiteRules(labels);
  const authService = findAuthService(view, service.spec, asServed);
  const login = findLoginState(view, labels);
  const allowedSubnets = findClosingLabel(service.spec)
    ? []
    : readLabel(shoalLabels.httpAllow, labels);
  return {
    id,
    name,
    ports,
    canaryShare: canaryShare(service),
    canaryHeader: readLabel(shoalLabels.canaryHeader, labels),
    ...(isPlainHttp(labels) && { isPlainHttp: true }),
    ...(prefersNearest(labels) && { prefersNearest: true }),
    ...(readScalePolicy(service.spec) !== null && { isMeasured: true }),
    isSticky: readLabel(shoalLabels.httpSticky, labels),
    timeoutMs: Math.ceil(readLabel(shoalLabels.httpTimeout, labels)),
    allowedSubnets: login === null ? allowedSubnets : [],
    ...(login !== null && { login: { site: login.site, allowedSubnets } }),
    passwords: typeof passwords === "string" ? [] : passwords,
    ...(rules !== null && { rules }),
    ...(authService !== null &&
      typeof authService !== "string" && { authServiceId: authService.id }),
  };
}

/** A proxy of an earlier release would ignore the rules, so it must refuse the service's requests. */
export function closeIfRuled(service: ProxyService): ProxyService {
  const { login: _, ...known } = service;
  return service.rules === undefined ? service : { ...known, allowedSubnets: [] };
}

/** `hasActiveEntry` is true if some entry node serves and is not drained. */
export function toProxySettings(
  view: View,
  nodeId: string,
  hasActiveEntry: boolean,
): ProxySettings {
  const { settings, account, addressHolder } = getHttpState(view);
  const { httpPort, httpsPort, trustedProxies, usesProxyProtocol, address: ip } = settings;
  const isHolder = addressHolder?.ip === ip && addressHolder.nodeId === nodeId;
  return {
    httpPort,
    httpsPort,
    trustedProxies,
    usesProxyProtocol,
    thumbprint: account?.thumbprint ?? null,
    isDraining: hasActiveEntry && view.table("nodes").get(nodeId)?.spec.availability === "drain",
    address: isHolder ? { ip, isTakeover: addressHolder.isTakeover } : null,
  };
}
