/** Validates changes to the HTTP settings. Their values become part of the proxy's configuration. */

import { command, type Message, say } from "../../../lib/advice.ts";
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { errorMessage, failure, type ShoalError } from "../../../lib/errors.ts";
import { getHost, getPort } from "../../../lib/host-port.ts";
import { parseIpv4 } from "../../../lib/ipv4.ts";
import { requireLevel } from "../../../manager/common/feature-levels.ts";
import { hasRoutedServices } from "../../../manager/common/proxy-network.ts";
import { parseConstraints } from "../../../model/constraint.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { isJob } from "../../../model/service.ts";
import { tableDefinitions } from "../../../store/definitions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import { defaultUserPort } from "../../access/model/user.ts";
import { outlastsDirectory } from "../model/host.ts";
import { isWildcard, parseHostName, parseSubnet, tlsChoice } from "../model/label-parsers.ts";
import {
  type AccountBinding,
  type AcmeSettings,
  builtInTargets,
  defaultHttpSettings as defaults,
  type HttpSettings,
  isLetsEncrypt,
  isStagingDirectory,
} from "../model/settings.ts";
import type { HttpSettingsChange, HttpSettingsJson } from "../model/status.ts";
import { findPortConflict } from "./checks.ts";
import { listSelectedNodes } from "./entry-nodes.ts";
import { followsDirectory, listClaimants } from "./hosts.ts";
import { getHttpSettings, isProxyNeeded, writeHttpState } from "./lookup.ts";

/**
 * @limit HTTP settings and access logs: Constraints for entry nodes, and trusted proxies. Each kind
 * counts separately.
 */
export const settingEntriesMax = 100;
const textLengthMax = 1_024;
/** @limit HTTP settings and access logs: File of `--acme-ca-cert`, in bytes. */
export const acmeCaBytesMax: number = 64 * 1024;

export function describeSettings(settings: HttpSettings): HttpSettingsJson {
  const { acme, builtInHosts } = settings;
  return {
    Mode: settings.mode,
    Constraints: settings.constraints,
    HTTPPort: settings.httpPort,
    HTTPSPort: settings.httpsPort,
    TrustedProxies: settings.trustedProxies,
    ProxyProtocol: settings.usesProxyProtocol,
    Address: settings.address ?? "",
    DashboardHost: builtInHosts.dashboard ?? "",
    RegistryHost: builtInHosts.registry ?? "",
    ACMEDirectory: acme.directory,
    ACMEEmail: acme.email ?? "",
    ACMECACert: acme.caPem ?? "",
    ACMEDNSJob: acme.dnsJob ?? "",
    ACMEEABKeyID: acme.binding?.keyId ?? "",
  };
}

/** Only what changes is checked against the swarm, so that one setting never blocks another. */
export function updateHttpSettings(
  view: View,
  change: HttpSettingsChange,
): { readonly group: ActionGroup; readonly warnings: readonly string[] } {
  requireLevel(view, featureLevels.http, tableDefinitions.http.feature);
  const before = getHttpSettings(view);
  const settings = applyChange(before, change);
  if (change.ACMEEABKeyID) requireLevel(view, featureLevels.frontDoor, "external account binding");
  checkPorts(view, before, settings);
  if (!isDeepEqual(before.constraints, settings.constraints)) checkConstraints(view, settings);
  if (settings.usesProxyProtocol && settings.trustedProxies.length === 0) {
    throw refuse(
      "the PROXY protocol is accepted only from trusted proxies, and there would be none; add --http-trusted-proxy-add SUBNET or --http-proxy-protocol=false",
    );
  }
  const isMoved = before.address !== settings.address;
  if (isMoved && settings.address !== null) checkAddress(view, settings.address);
  checkBuiltInHosts(view, before, settings);
  return {
    group: [writeHttpState(view, { settings, ...(isMoved && { addressHolder: null }) })],
    warnings: [
      ...listWarnings(view, before, settings),
      ...(change.ACMEEABKeyID === undefined ? describeLostBinding(before.acme, settings.acme) : []),
    ],
  };
}

function applyChange(before: HttpSettings, change: HttpSettingsChange): HttpSettings {
  const { dashboard, registry } = before.builtInHosts;
  return {
    mode: choose(change.Mode, before.mode, defaults.mode, parseMode),
    constraints: editList(
      "constraint",
      before.constraints,
      change.AddConstraints,
      change.RemoveConstraints,
      parseConstraint,
    ),
    httpPort: choose(change.HTTPPort, before.httpPort, defaults.httpPort, parsePort),
    httpsPort: choose(change.HTTPSPort, before.httpsPort, defaults.httpsPort, parsePort),
    trustedProxies: editList(
      "trusted proxy",
      before.trustedProxies,
      change.AddTrustedProxies,
      change.RemoveTrustedProxies,
      parseTrustedProxy,
    ),
    usesProxyProtocol: change.ProxyProtocol ?? before.usesProxyProtocol,
    address: choose(change.Address, before.address, null, parseAddress),
    builtInHosts: {
      dashboard: choose(change.DashboardHost, dashboard, null, parseBuiltInHost),
      registry: choose(change.RegistryHost, registry, null, parseBuiltInHost),
    },
    acme: applyAcmeChange(before.acme, change),
  };
}

function applyAcmeChange(acme: AcmeSettings, change: HttpSettingsChange): AcmeSettings {
  const directory = choose(change.ACMEDirectory, acme.directory, defaults.acme.directory, parseUrl);
  // The credentials of one server must not reach another.
  const kept = directory === acme.directory ? acme.binding : undefined;
  const binding = chooseBinding(change, kept, directory);
  return {
    directory,
    ...(binding !== undefined && { binding }),
    email: choose(change.ACMEEmail, acme.email, null, parseEmail),
    caPem: choose(change.ACMECACert, acme.caPem, null, (text) => splitCertificates(text).join("")),
    dnsJob: choose(change.ACMEDNSJob, acme.dnsJob, null, parseJobName),
  };
}

function chooseBinding(
  { ACMEEABKeyID: keyId, ACMEEABHMACKey: key }: HttpSettingsChange,
  current: AccountBinding | undefined,
  directory: string,
): AccountBinding | undefined {
  if (keyId === undefined && key === undefined) return current;
  if (keyId === "" && !key) return undefined;
  if (!keyId || !key) {
    throw refuse(
      'an external account binding needs both --acme-eab-kid and --acme-eab-hmac-key-file; to remove it, pass --acme-eab-kid ""',
    );
  }
  if (isLetsEncrypt(directory)) {
    throw refuse(
      "the ACME server is Let's Encrypt, which has no external account binding; add --acme-directory with the URL of the server that issued the credentials",
    );
  }
  if (keyId.length > textLengthMax || !/^[!-~]+$/.test(keyId)) {
    throw invalid("EAB key ID", keyId, `expected up to ${textLengthMax} characters without spaces`);
  }
  const text = key.trim();
  if (text.length > textLengthMax || !/^[\w+/-]{16,}={0,2}$/.test(text)) {
    throw refuse(
      `invalid EAB HMAC key: expected only the key that the certificate authority has issued, as 16 to ${textLengthMax} characters of base64url`,
    );
  }
  return { keyId, hmacKey: Buffer.from(text, "base64").toString("base64url") };
}

function describeLostBinding(before: AcmeSettings, after: AcmeSettings): readonly string[] {
  if (before.binding === undefined || after.binding !== undefined) return [];
  return [
    "The external account binding of the earlier ACME server is removed. If the new server requires one, set --acme-eab-kid and --acme-eab-hmac-key-file.",
  ];
}

function choose<V, T>(value: V | undefined, current: T, initial: T, parse: (value: V) => T): T {
  if (value === undefined) return current;
  return value === "" || value === 0 ? initial : parse(value);
}

/** Removes entries before it adds others, as `docker service update` does. */
function editList(
  noun: string,
  current: readonly string[],
  added: readonly string[] = [],
  removed: readonly string[] = [],
  parse: (text: string) => string,
): readonly string[] {
  const tooMany = () => refuse(`at most ${settingEntriesMax} values of ${noun} are allowed`);
  if (Math.max(added.length, removed.length) > settingEntriesMax) throw tooMany();
  const entries = new Set(current);
  for (const entry of new Set(removed.map(parse))) {
    if (entries.delete(entry)) continue;
    throw refuse(say`${noun} ${entry} is not set; ${command("http nodes")} shows the settings`);
  }
  for (const text of added) entries.add(parse(text));
  if (entries.size > settingEntriesMax) throw tooMany();
  return [...entries];
}

function parseMode(text: string): HttpSettings["mode"] {
  if (text === "auto" || text === "on" || text === "off") return text;
  throw invalid("mode", text, "expected on, off or auto");
}

function parseConstraint(text: string): string {
  if (text.length > textLengthMax || /\p{Cc}/u.test(text)) {
    throw invalid("constraint", text, `expected one line of at most ${textLengthMax} characters`);
  }
  try {
    return parseConstraints([text])
      .map(({ key, operator, value }) => `${key}${operator}${value}`)
      .join("");
  } catch (error) {
    throw invalid("constraint", text, errorMessage(error));
  }
}

function parsePort(port: number): number {
  if (Number.isInteger(port) && port >= 1 && port <= 65_535) return port;
  throw invalid("port", String(port), "expected a number between 1 and 65535");
}

function parseTrustedProxy(text: string): string {
  const subnet = parseSubnet(text);
  if (subnet !== undefined) return subnet;
  throw invalid("trusted proxy", text, "expected an IP address or a subnet, such as 192.0.2.0/24");
}

function parseAddress(text: string): string {
  const [first = 0, second] = text.split(".").map(Number);
  const isSpecial =
    first === 0 || first === 127 || first >= 224 || (first === 169 && second === 254);
  if (parseIpv4(text) !== null && !isSpecial) return text;
  const expected =
    "an unused unicast IPv4 address of the entry nodes' LAN, without a prefix length";
  throw invalid("address", text, `expected ${expected}`);
}

function parseBuiltInHost(text: string): string {
  const name = parseHostName(text);
  if (name !== undefined && !isWildcard(name)) return name;
  throw invalid("host name", text, "expected a DNS name without a wildcard, a port or a path");
}

function parseUrl(text: string): string {
  const isPlain = text.length <= textLengthMax && /^https:\/\/[!-~]+$/i.test(text);
  const url = isPlain && URL.canParse(text) ? new URL(text) : null;
  if (url !== null && url.username + url.password + url.hash === "") return url.href;
  // The text is not quoted, because it may contain a password.
  throw refuse("invalid ACME directory: expected an https URL without credentials or a fragment");
}

function parseEmail(text: string): string {
  const [, domain = ""] = /^[\w.+'=-]{1,64}@([^*]+\.[^.]+)$/.exec(text.slice(0, 400)) ?? [];
  if (parseHostName(domain) !== undefined) return text;
  throw invalid("email address", text, "expected one address of the form NAME@DOMAIN");
}

function parseJobName(text: string): string {
  if (tlsChoice.parse(`dns:${text}`) !== undefined) return text;
  throw invalid("DNS job", text, "expected the name of a service");
}

/** Returns the certificates of a PEM file. The text between them is dropped. */
export function splitCertificates(text: string): readonly string[] {
  const fail = (reason: string) => refuse(`invalid CA certificate of the ACME server: ${reason}`);
  if (text.length > acmeCaBytesMax) throw fail(`it is larger than ${acmeCaBytesMax} bytes`);
  if (text.includes("PRIVATE KEY")) throw fail("the file contains a private key; remove it");
  const blocks =
    text.match(/-----BEGIN CERTIFICATE-----[\w+/=\s]+-----END CERTIFICATE-----/g) ?? [];
  if (blocks.length === 0 || blocks.length !== text.split("-----BEGIN ").length - 1) {
    throw fail("expected only certificates in PEM format");
  }
  return blocks.map((block) => `${block.replaceAll("\r", "")}\n`);
}

function checkPorts(view: View, before: HttpSettings, settings: HttpSettings): void {
  const ports = [settings.httpPort, settings.httpsPort];
  if (ports[0] === ports[1]) throw refuse(`HTTP and HTTPS cannot both use port ${ports[0]}`);
  const isChanged = before.httpPort !== ports[0] || before.httpsPort !== ports[1];
  const isStarting = isProxyNeeded(view, settings) && !isProxyNeeded(view, before);
  const isWidened =
    isProxyNeeded(view, settings) && before.constraints.length > settings.constraints.length;
  if (!isChanged && !isStarting && !isWidened) return;
  const conflict = findPortConflict(view, settings);
  if (conflict !== undefined) {
    throw refuse(
      `service ${conflict.service.spec.name} publishes port ${conflict.port}, which the proxy would use; remove that port, or choose others with --http-port and --https-port`,
    );
  }
  if (ports.includes(defaultUserPort)) {
    throw refuse(`the managers accept users on port ${defaultUserPort}; choose another one`);
  }
  for (const { clusterAddress } of view.table("nodes").all()) {
    const port = getPort(clusterAddress) ?? 0;
    if (ports.includes(port)) throw refuse(`the nodes use port ${port} to reach each other`);
  }
}

function checkConstraints(view: View, settings: HttpSettings): void {
  if (settings.constraints.length === 0 || listSelectedNodes(view, settings).length > 0) return;
  throw refuse(
    `no node meets the constraints ${settings.constraints.join(", ")}, so no route would be served; label the nodes first`,
  );
}

function checkAddress(view: View, address: string): void {
  for (const node of view.table("nodes").all()) {
    const { description, clusterAddress } = node;
    const own = [
      node.address,
      description?.dataPathAddress,
      getHost(clusterAddress),
      ...(description?.otherAddresses ?? []),
    ];
    if (!own.includes(address)) continue;
    throw refuse(
      `${address} is the address of node ${description?.hostname ?? node.id}; the shared address moves between nodes, so choose an unused one`,
    );
  }
}

function checkBuiltInHosts(view: View, before: HttpSettings, { builtInHosts }: HttpSettings): void {
  if (builtInHosts.dashboard !== null && builtInHosts.dashboard === builtInHosts.registry) {
    throw refuse(`the dashboard and the registry cannot both have ${builtInHosts.dashboard}`);
  }
  for (const target of builtInTargets) {
    const host = builtInHosts[target];
    if (host === null || host === before.builtInHosts[target]) continue;
    const [service] = listClaimants(view, host);
    if (service === undefined) continue;
    throw refuse(
      `service ${service.spec.name} uses the host name ${host}; remove its route first, or choose another name for the ${target}`,
    );
  }
}

function listWarnings(view: View, before: HttpSettings, settings: HttpSettings): string[] {
  const warnings: string[] = [];
  const hasRoutes = hasRoutedServices(view) || Object.values(settings.builtInHosts).some(Boolean);
  if (settings.mode === "off" && hasRoutes) {
    warnings.push(
      "The HTTP proxy is off, so the routes that `shoal http ls` lists are not served.",
    );
  }
  const added = settings.trustedProxies.filter((subnet) => !before.trustedProxies.includes(subnet));
  for (const subnet of added.filter((entry) => entry.endsWith("/0"))) {
    warnings.push(
      `With the trusted proxy ${subnet}, every client can choose the address that shoal.http.allow and the access log see.`,
    );
  }
  const { dnsJob, directory } = settings.acme;
  if (directory !== before.acme.directory) warnings.push(...describeNewDirectory(view, directory));
  if (dnsJob !== null && dnsJob !== before.acme.dnsJob) {
    const [service] = view.table("services").by("name", dnsJob.toLowerCase());
    if (service === undefined || !isJob(service.spec)) {
      warnings.push(`There is no job ${dnsJob} yet. DNS challenges wait until it is created.`);
    }
  }
  return warnings;
}

function describeNewDirectory(view: View, directory: string): readonly string[] {
  const warnings = isStagingDirectory(directory)
    ? ["No client trusts the certificates of a staging server, which new host names now get."]
    : [];
  const { length } = [...view.table("httpHosts").all()].filter(
    (host) => followsDirectory(view, host) && outlastsDirectory(host.certificate, directory),
  );
  if (length === 0) return warnings;
  const subject =
    length === 1
      ? "1 host name keeps its certificate"
      : `${length} host names keep their certificates`;
  const end = isStagingDirectory(directory) ? "expiry" : "renewal";
  return [
    ...warnings,
    `${subject} from the earlier ACME server until ${end}. To replace one now, run \`shoal http renew HOST\`.`,
  ];
}

function invalid(what: string, text: string, reason: Message): ShoalError {
  return refuse(say`invalid ${what} ${JSON.stringify(text.slice(0, 100))}: ${reason}`);
}

function refuse(reason: Message): ShoalError {
  return failure("invalid", say`updating the HTTP settings: ${reason}`);
}
