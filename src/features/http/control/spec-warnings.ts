/** Warns about routes that are valid, but probably do not do what their author wants. */
import { readRouting } from "../../../model/http-routes.ts";
import { labelText, readLabel, shoalLabels } from "../../../model/labels.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { parseSubnet, toWildcard } from "../model/label-parsers.ts";
import { quote, splitList } from "../model/list-parser.ts";
import { hasRestriction, restrictingKeys } from "../model/site-rules.ts";
import { describeClosure, findAuthService } from "./forward-auth.ts";
import { getOwner, listClaimants } from "./hosts.ts";
import { describeLoginProblem } from "./login.ts";

const warningsMax = 10;

export function warnAboutRoutes(spec: ServiceSpec, view: View): readonly string[] {
  const { routes } = readRouting(spec.labels);
  if (routes.length === 0) return [];
  const authService = findAuthService(view, spec);
  const loginProblem = describeLoginProblem(view, spec.labels);
  return [
    ...(loginProblem === null ? [] : [loginProblem]),
    ...(typeof authService === "string" ? [describeClosure(authService)] : []),
    ...listOpenPorts(spec),
    ...listForeignRestrictions(spec),
    ...listWideSubnets(spec),
    ...listQuotedHeaders(spec),
    ...listShortHsts(spec),
    ...listHiddenWildcards(spec, view),
  ].slice(0, warningsMax);
}

/** A project often keeps the port that it publishes during development. */
function listOpenPorts({ labels, ports }: ServiceSpec): readonly string[] {
  if (!hasRestriction(labels)) return [];
  return ports
    .filter(
      ({ protocol, target }) => protocol === "tcp" && readRouting(labels).ports.includes(target),
    )
    .map(
      ({ published, target }) =>
        `its published port ${published || `for ${target}`} reaches the site without the HTTP proxy, so no login, password or allowed subnet applies there; remove the port, which the routes do not need`,
    );
}

const foreignRestriction = /auth(?!or)|allowlist|whitelist|remote_ip/i;

/** A service that moves from Traefik or Caddy easily keeps the labels that protected it there. */
function listForeignRestrictions({ labels }: ServiceSpec): readonly string[] {
  if (hasRestriction(labels)) return [];
  const [key] =
    Object.entries(labels).find(([key, text]) => {
      const [, setting = ""] = /^(?:traefik\.\w+\.\w+\.[^.]+|caddy\w*)\.(.*)/.exec(key) ?? [];
      return foreignRestriction.test(setting === "middlewares" ? text : setting);
    }) ?? [];
  return key === undefined
    ? []
    : [
        `its routes in shoal.http are open to everyone, because Shoal's proxy ignores the label ${quote(key)}; to restrict them, set ${restrictingKeys}`,
      ];
}

/** The values of these headers have quotes. */
const quotedHeaders = /^(etag|clear-site-data|if-(none-)?match)$/;

function listQuotedHeaders({ labels }: ServiceSpec): readonly string[] {
  return [shoalLabels.httpResponseHeaders, shoalLabels.httpRequestHeaders].flatMap((label) =>
    (readLabel(label, labels) ?? [])
      .filter(({ name, value }) => /^("[^"]*"|'[^']*')$/.test(value) && !quotedHeaders.test(name))
      .map(
        ({ name }) =>
          `${label.key} sends the quotes around the value of ${name}; remove them unless they belong to it`,
      ),
  );
}

/** In `shoal.backup.keep`, `6m` means six months. */
function listShortHsts({ labels }: ServiceSpec): readonly string[] {
  const { httpHsts } = shoalLabels;
  return splitList(labelText(httpHsts, labels) ?? "").flatMap((entry) => {
    const count = Number(/^(\d+)m$/.exec(entry)?.[1]);
    return count > 0
      ? `${httpHsts.key} has ${entry}, in which m means minutes; for months, write ${count * 30}d, and for minutes, write ${count * 60}s`
      : [];
  });
}

/** An address with a short prefix length is often a slip for a single host. */
function listWideSubnets({ labels }: ServiceSpec): readonly string[] {
  const { httpAllow } = shoalLabels;
  return splitList(labelText(httpAllow, labels) ?? "").flatMap((entry) => {
    const subnet = parseSubnet(entry);
    const [written, base] = [entry, subnet ?? entry].map((text) => text.split("/")[0] ?? "");
    return subnet === undefined || parseSubnet(written ?? "") === parseSubnet(base ?? "")
      ? []
      : `${httpAllow.key} has ${entry}, which admits all of ${subnet}; write that subnet, or ${written} for one address`;
  });
}

/** The other paths of a name fall back to a wildcard only within one stack. */
function listHiddenWildcards(spec: ServiceSpec, view: View): readonly string[] {
  const { routes } = readRouting(spec.labels);
  const isWhole = (host: string, { labels }: ServiceSpec) =>
    readRouting(labels).routes.some((route) => route.host === host && route.path === "");
  return [...new Set(routes.map(({ host }) => host))].flatMap((host) => {
    const wildcard = toWildcard(host);
    if (wildcard === host || isWhole(host, spec)) return [];
    const [other] = listClaimants(view, wildcard);
    if (other === undefined || getOwner(other) === getOwner({ spec })) return [];
    return listClaimants(view, host).some((service) => isWhole(host, service.spec))
      ? []
      : `the other paths of ${host} answer 404, because the name no longer belongs to the route ${wildcard} of another stack; route all of ${host}, or use another name`;
  });
}
