/** Warns about routes that are valid, but probably do not do what their author wants. */
import { readRouting } from "../../../model/http-routes.ts";
import { labelText, shoalLabels } from "../../../model/labels.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { parseSubnet, toWildcard } from "../model/label-parsers.ts";
import { splitList } from "../model/list-parser.ts";
import { getOwner, listClaimants } from "./hosts.ts";

const warningsMax = 10;

export function warnAboutRoutes(spec: ServiceSpec, view: View): readonly string[] {
  const { routes } = readRouting(spec.labels);
  if (routes.length === 0) return [];
  return [...listWideSubnets(spec), ...listHiddenWildcards(spec, view)].slice(0, warningsMax);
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
