/** Decides to which addresses a login may send a browser. */
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import { asServed } from "../../../model/served-spec.ts";
import type { Service } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { decideClaim } from "../../http/control/hosts.ts";
import { getHttpSettings } from "../../http/control/lookup.ts";
import { resolveRoutes } from "../../http/control/routes.ts";
import { parseHostName, toWildcard } from "../../http/model/label-parsers.ts";
import type { LoginRule } from "../model/rule.ts";

export interface ProtectedSite {
  readonly origin: string;
  readonly service: Service;
  readonly rules: readonly LoginRule[];
}

/** Returns the origin of the dashboard's host name, which has the pages of all logins, or null. */
export function findLoginOrigin(view: View): string | null {
  const { mode, builtInHosts } = getHttpSettings(view);
  const host = builtInHosts.dashboard;
  return mode === "off" || host === null ? null : toOrigin(view, host);
}

/** Returns null unless the proxies send requests for `host` to this service, behind a login. */
export function findProtectedSite(
  view: View,
  host: string,
  serviceId: string,
): ProtectedSite | null {
  if (parseHostName(host) !== host || host.includes("*")) return null;
  const wildcard = toWildcard(host);
  const owner = decideClaim(view, host)?.stack;
  const usesWildcard = owner === undefined || owner === decideClaim(view, wildcard)?.stack;
  const service = [host, ...(usesWildcard ? [wildcard] : [])]
    .flatMap((name) => resolveRoutes(view, name))
    .find(
      (route) =>
        route.conflict === null &&
        route.target.kind === "service" &&
        route.service?.id === serviceId,
    )?.service;
  const rules = service && readLabel(shoalLabels.httpLogin, asServed(service).spec.labels);
  return service && rules ? { origin: toOrigin(view, host), service, rules } : null;
}

function toOrigin(view: View, host: string): string {
  return new URL(`https://${host}:${getHttpSettings(view).httpsPort}`).origin;
}
