/** Refuses routes that the swarm could not serve, and changes that would break a route. */

import { command, named, say, withCode } from "../../../lib/advice.ts";
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { failure } from "../../../lib/errors.ts";
import { findLifetime } from "../../../manager/common/expiring-stacks.ts";
import { findHttpNetwork, hasRoutedServices } from "../../../manager/common/proxy-network.ts";
import { listCandidateNames } from "../../../model/depends-on.ts";
import {
  findTcpScheme,
  formatRoute,
  isHttpNetwork,
  isPlainHttp,
  isRouted,
  readRouting,
} from "../../../model/http-routes.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import { byObject, ownedByStack } from "../../../model/mentions.ts";
import type { Network, NetworkSpec } from "../../../model/network.ts";
import type { PublishedPort } from "../../../model/port.ts";
import type { Secret, SecretSpec } from "../../../model/secret.ts";
import { getServedSpec } from "../../../model/served-spec.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { hostsMax } from "../model/host.ts";
import {
  describeIgnoredLabel,
  type IgnoredLabel,
  listIgnoredLabels,
} from "../model/ignored-labels.ts";
import { parsePasswords } from "../model/passwords.ts";
import { listHttpSecrets } from "../model/secrets.ts";
import type { HttpSettings } from "../model/settings.ts";
import { checkCertificate, findReplacementProblem } from "./certificate-checks.ts";
import { chooseSource, getOwner, listClaimants } from "./hosts.ts";
import { describeLoginProblem } from "./login.ts";
import {
  decodeSecret,
  findBuiltInTarget,
  findHost,
  findPasswords,
  findSecret,
  getHttpSettings,
  isProxyNeeded,
} from "./lookup.ts";
import { findBudgetProblem, readPasswords } from "./password-budget.ts";
import { refuse } from "./refusal.ts";
import { checkSiteRules } from "./rule-checks.ts";

/**
 * Checks the spec that a service is about to get. `current` is null for a new service. Only what
 * changes is checked, so that a service can always be scaled.
 */
export function checkServiceRoutes(view: View, spec: ServiceSpec, current: Service | null): void {
  const settings = getHttpSettings(view);
  const hasRoutes = isRouted(spec.labels);
  const isNeeded = isProxyNeeded(view);
  if ((hasRoutes && settings.mode !== "off") || isNeeded) {
    const before = isNeeded ? (current?.spec.ports ?? []) : [];
    const port = findProxyPort(settings, spec.ports);
    if (port !== undefined && findProxyPort(settings, before) === undefined) {
      throw refuse(
        spec,
        `it cannot publish port ${port.published}, which the HTTP proxy uses; remove the port, and use the label shoal.http instead`,
      );
    }
  }
  if (!hasRoutes) return;
  const before = current?.spec.labels ?? {};
  const isMoved = current !== null && getOwner(current) !== getOwner({ spec });
  const differs = (
    key: "http" | "httpRedirect" | "httpTls" | "httpAuth" | "httpLogin" | "httpScheme",
  ) => isMoved || spec.labels[shoalLabels[key].key] !== before[shoalLabels[key].key];
  if (differs("http")) checkProxy(view, spec, current, isNeeded);
  if (differs("http") || differs("httpRedirect") || differs("httpTls") || differs("httpScheme")) {
    checkHosts(view, spec, current);
    checkCertificate(view, spec);
  }
  if (differs("httpAuth")) checkPasswords(view, spec, current);
  const loginProblem = differs("httpLogin") ? describeLoginProblem(view, spec.labels) : null;
  if (loginProblem !== null) throw refuse(spec, loginProblem);
  checkSiteRules(view, spec, current);
}

/** Any label is valid in Docker, but one that is meant for a route must not be ignored. */
export function checkRouteLabels(spec: ServiceSpec, current: Service | null): void {
  const identify = ({ target, key }: IgnoredLabel) => `${target} ${key}`;
  const stored = new Set(current && listIgnoredLabels(current.spec).map(identify));
  const label = listIgnoredLabels(spec).find((item) => !stored.has(identify(item)));
  if (label === undefined) return;
  const effect = label.closesRoutes ? "would be open to everyone" : "would ignore a label";
  throw refuse(spec, `its routes ${effect}, because ${describeIgnoredLabel(label)}`);
}

function checkPasswords(view: View, spec: ServiceSpec, current: Service | null): void {
  const passwords = findPasswords(view, spec.labels);
  if (passwords === null) return;
  const problem =
    typeof passwords === "string"
      ? passwords
      : findBudgetProblem(view, (id, own) => (id === current?.id ? [] : own), passwords);
  if (problem !== null) throw refuse(spec, `label shoal.http.auth: ${problem}`);
}

/** Returns a service that publishes a port of the proxy, with that port. */
export function findPortConflict(
  view: View,
  settings: HttpSettings,
  ignoredId: string | null = null,
): { readonly service: Service; readonly port: number } | undefined {
  for (const service of view.table("services").all()) {
    const port = findProxyPort(settings, service.spec.ports);
    if (port !== undefined && service.id !== ignoredId) return { service, port: port.published };
  }
  return undefined;
}

/** With constraints, a port in host mode may be on a node without a proxy. */
function findProxyPort(
  { httpPort, httpsPort, constraints }: HttpSettings,
  ports: readonly PublishedPort[],
): PublishedPort | undefined {
  return ports.find(
    ({ protocol, published, mode }) =>
      protocol === "tcp" &&
      (published === httpPort || published === httpsPort) &&
      (mode === "ingress" || constraints.length === 0),
  );
}

function checkProxy(view: View, spec: ServiceSpec, current: Service | null, isNeeded: boolean) {
  const settings = getHttpSettings(view);
  if (settings.mode === "off") {
    throw refuse(
      spec,
      say`the label shoal.http needs the HTTP proxy, which is off; an admin can run ${command("swarm update", null, { flags: ["--http", "auto"] })}`,
    );
  }
  const conflict = isNeeded ? undefined : findPortConflict(view, settings, current?.id);
  if (conflict === undefined) return;
  throw refuse(
    spec,
    say`the label shoal.http needs port ${conflict.port} for the HTTP proxy, but it is published ${byObject("service", conflict.service.spec.name)}; remove that port, or move the proxy with ${command("swarm update", null, { flags: ["--http-port", "8080", "--https-port", "8443"] })}`,
  );
}

function checkHosts(view: View, spec: ServiceSpec, current: Service | null): void {
  const settings = getHttpSettings(view);
  const { hosts } = readRouting(spec.labels);
  const own = listRouteNames(spec);
  let addedCount = 0;
  for (const host of hosts) {
    const target = findBuiltInTarget(settings, host);
    if (target !== undefined) throw refuse(spec, `${host} is the name of the swarm's ${target}`);
    const claimants = listClaimants(view, host);
    if (claimants.length === 0) addedCount++;
    const others = claimants.filter(({ id }) => id !== current?.id);
    const isOwner = findHost(view, host)?.stack === getOwner({ spec });
    if (!isOwner) checkReservation(view, spec, current, host);
    for (const other of others) {
      if (getOwner(other) === getOwner({ spec })) checkNeighbor(spec, own, host, other, settings);
      else if (!isOwner) {
        const [stack, owner] = [getOwner({ spec }), getOwner(other)];
        // A preview must not be advised to replace production.
        const mayBeRenamed = stack !== "" && owner !== "" && !findLifetime(view, stack);
        const advice = mayBeRenamed ? ownedByStack(other.spec.name, owner) : "";
        throw refuse(
          spec,
          say`the host name ${host} belongs to another stack, and a name can have only one${advice}; to move the name, remove its routes there first, or choose another name (an admin can find them with ${command("http ls")})`,
        );
      }
    }
  }
  if (addedCount === 0 || view.table("httpHosts").size + addedCount <= hostsMax) return;
  const used = [...view.table("httpHosts").all()].filter(({ stack }) => stack !== null);
  if (used.length + addedCount <= hostsMax) return;
  throw refuse(spec, `a swarm can route at most ${hostsMax} host names; use a wildcard instead`);
}

function checkReservation(view: View, spec: ServiceSpec, current: Service | null, host: string) {
  for (const other of view.table("services").by("http-restorable-host", host)) {
    const hasName = readRouting(other.spec.labels).hosts.includes(host);
    if (hasName || other.id === current?.id || getOwner(other) === getOwner({ spec })) continue;
    throw refuse(
      spec,
      `the host name ${host} is reserved for another stack, whose update can still be aborted or rolled back; try again when that update has ended`,
    );
  }
}

/** Checks a service against another one of its stack that has the same host name. */
function checkNeighbor(
  spec: ServiceSpec,
  routeNames: ReadonlySet<string>,
  host: string,
  { spec: other }: Service,
  { acme }: HttpSettings,
): void {
  const shared = [...listRouteNames(other)].find((route) => routeNames.has(route));
  if (shared !== undefined) {
    const renaming =
      getOwner({ spec }) === ""
        ? ""
        : "; if the service was renamed, deploy the stack with --prune";
    throw refuse(
      spec,
      withCode(
        "route-in-use",
        say`service ${named("service", other.name)} already has the route ${shared}; remove it there first, or choose another path${renaming}`,
      ),
    );
  }
  const specs = [spec, other];
  if (specs.some(({ labels }) => findTcpScheme(labels, host) !== null)) {
    throw refuse(
      spec,
      `service ${other.name} also has ${host}, and a TCP route cannot share its name; choose another name`,
    );
  }
  const hasNoChoice = ({ labels }: ServiceSpec) =>
    readLabel(shoalLabels.httpTls, labels) === null || isPlainHttp(labels);
  if (specs.some(hasNoChoice)) return;
  const [mine, theirs] = specs.map(({ labels }) => chooseSource(host, labels, acme));
  if (isDeepEqual(mine, theirs)) return;
  throw refuse(
    spec,
    `service ${other.name} also has ${host}, with another value of shoal.http.tls; a name has one certificate, so set the label on only one of them`,
  );
}

function listRouteNames({ labels }: ServiceSpec): ReadonlySet<string> {
  const { routes, redirects } = readRouting(labels);
  return new Set([...routes.map(formatRoute), ...redirects]);
}

/** Refuses new content for a secret that a route could not use. */
export function checkSecretRenewal(view: View, secret: Secret, spec: SecretSpec): void {
  const text = decodeSecret({ ...secret, spec });
  let isBudgetChecked = false;
  for (const { spec: user } of listSecretUsers(view, secret)) {
    const isNamed = (name: string | null) =>
      name !== null && findSecret(view, listCandidateNames(name, user.labels)) === secret;
    const reject = (label: string, reason: string) =>
      failure(
        "invalid",
        `secret ${spec.name} keeps its content, because service ${user.name} names it in ${label}: ${reason}`,
      );
    const passwords = isNamed(readLabel(shoalLabels.httpAuth, user.labels)) && parsePasswords(text);
    if (typeof passwords === "string") {
      throw reject("shoal.http.auth", `the new content is not a valid password file: ${passwords}`);
    }
    if (passwords && !isBudgetChecked) {
      const before = readPasswords(view, user.labels);
      const problem = findBudgetProblem(view, (_, own) => (own === before ? passwords : own));
      if (problem !== null) throw reject("shoal.http.auth", problem);
      isBudgetChecked = true;
    }
    const tls = readLabel(shoalLabels.httpTls, user.labels);
    const isCertificate = tls?.kind === "secret" && isNamed(tls.name);
    const problem = isCertificate ? findReplacementProblem(secret, spec) : null;
    if (problem !== null) throw reject("shoal.http.tls", problem);
  }
}

/** Returns the services whose HTTP labels name the secret. */
export function listSecretUsers(view: View, secret: Secret): readonly Service[] {
  return [...view.table("services").by("http-secret", secret.spec.name.toLowerCase())].filter(
    (service) =>
      [service.spec, getServedSpec(service)]
        .flatMap(({ labels }) => listHttpSecrets(labels))
        .some((names) => findSecret(view, names) === secret),
  );
}

export function checkHttpNetwork(view: View, spec: NetworkSpec): void {
  if (!isHttpNetwork({ spec })) return;
  const subject = `network ${spec.name} with the label shoal.policy=http`;
  if (!spec.internal || spec.attachable || spec.ingress || spec.ipv6 !== undefined) {
    throw failure(
      "invalid",
      `${subject} needs --internal, and cannot have --attachable, --ingress or --ipv6`,
    );
  }
  const existing = findHttpNetwork(view);
  if (existing === undefined) return;
  throw failure("conflict", `${subject} cannot be created: ${existing.spec.name} has that role`);
}

export function checkNetworkRemoval(view: View, network: Network): void {
  if (!isHttpNetwork(network) || !(hasRoutedServices(view) || isProxyNeeded(view))) return;
  const advice =
    getHttpSettings(view).mode === "on" && !hasRoutedServices(view)
      ? say`run ${command("swarm update", null, { flags: ["--http", "auto"] })} first`
      : say`${command("http ls")} lists its routes`;
  throw failure(
    "failed-precondition",
    say`network ${network.spec.name} is in use by the HTTP proxy; ${advice}`,
  );
}
