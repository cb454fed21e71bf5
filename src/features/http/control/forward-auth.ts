/** Finds the service that decides who may use a route with `shoal.http.forward-auth`. */
import { listCandidateNames } from "../../../model/depends-on.ts";
import { readRouting } from "../../../model/http-routes.ts";
import { labelText, readLabel, shoalLabels } from "../../../model/labels.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { findClosingLabel } from "../model/ignored-labels.ts";
import { isBelow } from "../model/label-parsers.ts";
import { findRedirect } from "../model/redirects.ts";
import { asTcpScheme, type ForwardAuth } from "../model/site-parsers.ts";
import { findStrippedPrefix, readScheme, readSiteRules } from "../model/site-rules.ts";
import { getOwner } from "./hosts.ts";
import { refuse } from "./refusal.ts";

/**
 * Returns the service, the reason why the routes admit no client, or null without the label.
 * `select` chooses which spec of the other service counts.
 */
export function findAuthService(
  view: View,
  spec: ServiceSpec,
  select: (service: Service) => Service = (service) => service,
): Service | string | null {
  const address = readSiteRules(spec.labels)?.forwardAuth;
  if (address === undefined) return null;
  const find = (name: string) => [...view.table("services").by("name", name)].map(select);
  const own = listCandidateNames(address.service, spec.labels)
    .flatMap(find)
    .find((other) => getOwner(other) === getOwner({ spec }));
  const service = own ?? find(address.service.toLowerCase())[0];
  const { port, path } = address;
  if (own === undefined) {
    // A deployer must not learn from this message what another stack has.
    return service !== undefined && isPublic(service.spec, address)
      ? service
      : `service ${address.service} does not exist, or is in another stack and does not serve the path ${path || "/"} on port ${port} to everyone; correct the label, or deploy that service with such a route, which has no password or login and strips no prefix`;
  }
  const { name, labels } = own.spec;
  if (name === spec.name) return "a service cannot decide about its own requests; name another one";
  return servesHttp(own.spec, port) && readRouting(labels).ports.includes(port)
    ? own
    : `service ${name} has no HTTP route to port ${port}, so the proxy cannot reach it; add one to its label shoal.http`;
}

/** `written` has all services of the deployment. Single commands only warn, because their order is free. */
export function checkAuthService(
  written: View,
  spec: ServiceSpec,
  before: ServiceSpec | null,
): void {
  const [text, earlier] = [spec, before].map((one) =>
    labelText(shoalLabels.httpForwardAuth, one?.labels ?? {}),
  );
  const found = text === earlier ? null : findAuthService(written, spec);
  if (typeof found === "string") throw refuse(spec, describeClosure(found));
}

export function describeClosure(reason: string): string {
  return `its routes would refuse all requests, because of the label shoal.http.forward-auth: ${reason}`;
}

function servesHttp({ labels }: ServiceSpec, port: number): boolean {
  return asTcpScheme(readScheme(labels, port)) === null;
}

/**
 * Returns true if any client could send this request, so that another stack gains nothing by it. The
 * proxy applies the service's allowed subnets to each client.
 */
function isPublic(spec: ServiceSpec, { port, path }: ForwardAuth): boolean {
  const rules = readSiteRules(spec.labels) ?? {};
  const isRestricted =
    readLabel(shoalLabels.httpAuth, spec.labels) !== null ||
    rules.forwardAuth !== undefined ||
    rules.needsLogin === true ||
    findClosingLabel(spec) !== undefined;
  if (isRestricted || !servesHttp(spec, port)) return false;
  return readRouting(spec.labels).routes.some(
    (route) =>
      route.port === port &&
      findRedirect(rules.redirects ?? [], route.host, path || "/")?.target !== "" &&
      isBelow(path, route.path) &&
      findStrippedPrefix(rules, route.path) === "",
  );
}
