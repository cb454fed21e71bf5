/** Computes what the proxy must have, apart from its configuration file: maps, servers and certificates. */
import { createHash } from "node:crypto";
import { parseCidr } from "../../../lib/ipv4.ts";
import { parseCidr6 } from "../../../lib/ipv6.ts";
import {
  backendsByService,
  equalCanaryShare,
  findOrigin,
  selectNearest,
} from "../../../overlay-net/plan/backends.ts";
import type { ProxyHost, ProxyService, ProxySettings, RouteTarget } from "../../../wire/http.ts";
import type { NetworkPeer } from "../../../wire/session.ts";
import { assignSlots, backendName, type Slots } from "./slots.ts";

export interface RouteTable {
  readonly settings: ProxySettings;
  readonly hosts: ReadonlyMap<string, ProxyHost>;
  readonly services: ReadonlyMap<string, ProxyService>;
}

/** Entries are added in this order and removed in the reverse order, so that none refers to a missing one. */
export const mapNames = ["flags.map", "clients.map", "routes.map", "hosts.map"] as const;
export type MapName = (typeof mapNames)[number];

/** The fields of a value in routes.map, which are separated by `|`. `-` stands for none. */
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
] as const;
export type RouteField = (typeof routeFields)[number];
type RouteValue = { readonly [F in RouteField]?: string | number | null };

export interface ProxyPlan {
  readonly maps: Readonly<Record<MapName, ReadonlyMap<string, string>>>;
  /** Maps `BACKEND/SERVER` to `ADDRESS:PORT`. */
  readonly servers: ReadonlyMap<string, string>;
  /** The servers that get only the requests of sticky clients, because other tasks are nearer. */
  readonly distantServers: ReadonlySet<string>;
  /** The hosts that have a certificate, by the name of its file. */
  readonly certificates: ReadonlyMap<string, ProxyHost>;
  readonly slots: Slots;
  /** The services that have a task to route to. */
  readonly servedIds: ReadonlySet<string>;
}

export interface PlanInput extends RouteTable {
  /** This node. */
  readonly nodeId: string;
  /** The endpoints on the proxies' network. */
  readonly peers: readonly NetworkPeer[];
  /** The services that can sleep, by ID, each with its virtual IP on that network. */
  readonly sleepers?:
    | ReadonlyMap<string, { readonly address: string; readonly isAwake: boolean }>
    | undefined;
  readonly slots: Slots;
  /** Returns true if the requests for a service without tasks should wait for one. */
  readonly awaitsTask: (serviceId: string) => boolean;
}

/** The server of a backend without tasks. It refuses connections, so the proxy tries again each second. */
const waitingServer = ["waiting", "127.0.0.1:1"] as const;

type Server = readonly [name: string, address: string, isDistant?: boolean];
interface Group {
  readonly service: ProxyService;
  readonly stable: readonly Server[];
  readonly canaries: readonly Server[];
  /** The `ADDRESS:PORT` at which the node holds new connections, while requests must wait there. */
  readonly wakeAddress: string | null;
}

export function planProxy(input: PlanInput): ProxyPlan {
  const { groups, servedIds } = planGroups(input);
  const members = [...groups].flatMap(([key, { stable, canaries }]) => [
    [key, stable] as const,
    ...(canaries.length > 0 ? [[canaryKey(key), canaries] as const] : []),
  ]);
  const slots = assignSlots(
    input.slots,
    members.map(([key]) => key),
  );
  const servers = new Map<string, string>();
  const distantServers = new Set<string>();
  for (const [key, list] of members) {
    for (const backend of [false, true].map((g) => backendName(slots.assigned[key] ?? 0, g))) {
      for (const [name, address, isDistant] of list) {
        servers.set(`${backend}/${name}`, address);
        if (isDistant) distantServers.add(`${backend}/${name}`);
      }
    }
  }
  const hosts = new Map<string, string>();
  const routes = new Map<string, string>();
  const certificates = new Map<string, ProxyHost>();
  for (const host of input.hosts.values()) {
    const { name, isHttps, answersChallenges } = host;
    hosts.set(
      name,
      [
        name,
        isHttps ? "https" : "-",
        answersChallenges ? "acme" : "-",
        host.routes.length > 1 ? "paths" : "-",
      ].join("|"),
    );
    if (host.pem !== null) certificates.set(certificateFile(host), host);
    for (const { path, target } of host.routes) {
      const value = planRoute(target, groups, slots, input.settings);
      if (value !== null)
        routes.set(`${name}${path}/`, formatRoute({ ...value, path: path || "/" }));
    }
  }
  const maps = {
    "flags.map": planFlags(input.settings),
    "clients.map": planClients(input.services.values()),
    "routes.map": routes,
    "hosts.map": hosts,
  };
  return { maps, servers, distantServers, certificates, slots, servedIds };
}

const groupKey = (serviceId: string, port: number) => `${serviceId}:${port}`;
const canaryKey = (key: string) => `${key}:canary`;

function planGroups({ services, peers, nodeId, sleepers, awaitsTask }: PlanInput) {
  const backends = backendsByService(peers);
  const origin = findOrigin(peers, nodeId);
  const groups = new Map<string, Group>();
  const servedIds = new Set<string>();
  for (const service of services.values()) {
    for (const port of service.ports) {
      const serving = (backends.get(service.id) ?? []).filter(
        (peer) => findTaskPort(peer, port, service) !== null,
      );
      const preferred = new Set(service.prefersNearest ? selectNearest(serving, origin) : serving);
      const listServers = (isCanary: boolean) =>
        serving
          .filter((peer) => (peer.isCanary === true) === isCanary)
          .map((peer): Server => {
            const taskPort = findTaskPort(peer, port, service);
            return [
              `${peer.taskId}.${taskPort}`,
              `${peer.address}:${taskPort}`,
              !preferred.has(peer),
            ];
          });
      const [stable, canaries] = [listServers(false), listServers(true)];
      // Canaries without a share get no requests even if they are the only tasks.
      const isServed = stable.length > 0 || (canaries.length > 0 && service.canaryShare !== 0);
      if (isServed) servedIds.add(service.id);
      const waits = !isServed && awaitsTask(service.id);
      const sleeper = sleepers?.get(service.id);
      groups.set(groupKey(service.id, port), {
        service,
        stable: waits ? [waitingServer] : stable,
        canaries,
        wakeAddress:
          sleeper && !(sleeper.isAwake && isServed) ? `${sleeper.address}:${port}` : null,
      });
    }
  }
  return { groups, servedIds };
}

/** While an update changes a service's only port, the old tasks serve on the old one. */
function findTaskPort(peer: NetworkPeer, port: number, { ports }: ProxyService): number | null {
  const { routedPorts = [] } = peer;
  const [ownPort] = ports.length === 1 && routedPorts.length === 1 ? routedPorts : [port];
  return ownPort !== undefined && routedPorts.includes(ownPort) ? ownPort : null;
}

function planRoute(
  target: RouteTarget,
  groups: ReadonlyMap<string, Group>,
  { assigned }: Slots,
  { httpPort, httpsPort }: ProxySettings,
): RouteValue | null {
  if (target.kind === "built-in") {
    return { kind: target.kind, name: target.name, stable: target.name };
  }
  if (target.kind === "redirect") {
    const port = target.isHttps ? portSuffix(httpsPort, 443) : portSuffix(httpPort, 80);
    return { kind: "redirect", stable: `http${target.isHttps ? "s" : ""}://${target.host}${port}` };
  }
  const key = groupKey(target.serviceId, target.port);
  const group = groups.get(key);
  if (group === undefined) return null;
  const { service } = group;
  const canarySlot = assigned[canaryKey(key)];
  return {
    kind: target.kind,
    name: service.name,
    service: service.id,
    stable: backendName(assigned[key] ?? 0),
    wake: group.wakeAddress,
    canary: canarySlot === undefined ? null : backendName(canarySlot),
    share: chooseShare(group),
    header: service.canaryHeader,
    sticky: service.isSticky ? "sticky" : null,
    timeout: service.timeoutMs,
    plain: service.isPlainHttp ? "plain" : null,
    auth: service.passwords && (service.passwords.length > 0 ? "auth" : "nobody"),
    allow: service.allowedSubnets === null ? null : "allow",
  };
}

/** Returns the canaries' percentage of the requests. */
function chooseShare({ service: { canaryShare }, stable, canaries }: Group): number {
  if (canaries.length === 0 || canaryShare === 0) return 0;
  if (stable.length === 0) return 100;
  return canaryShare ?? equalCanaryShare(canaries.length, canaries.length + stable.length);
}

export function portSuffix(port: number, defaultPort: number): string {
  return port === defaultPort ? "" : `:${port}`;
}

function formatRoute(value: RouteValue): string {
  return routeFields.map((field) => value[field] ?? "-").join("|");
}

function planFlags({ thumbprint, isDraining }: ProxySettings): ReadonlyMap<string, string> {
  const flags = new Map<string, string>();
  if (thumbprint !== null) flags.set("thumbprint", thumbprint);
  if (isDraining) flags.set("draining", "yes");
  return flags;
}

/** A map has one type of key, so the allowed subnets of all services become text prefixes. */
function planClients(services: Iterable<ProxyService>): ReadonlyMap<string, string> {
  const clients = new Map<string, string>();
  for (const { id, allowedSubnets } of services) {
    for (const prefix of (allowedSubnets ?? []).flatMap(listHexPrefixes)) {
      clients.set(`${id}/${prefix}`, "yes");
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

const fileNames = new WeakMap<ProxyHost, string>();

/** The name changes with the content, so a new certificate is added before the old one is removed. */
function certificateFile(host: ProxyHost): string {
  const name =
    fileNames.get(host) ??
    `certificates/${createHash("sha256").update(`${host.name}\n${host.pem}`).digest("hex").slice(0, 32)}.pem`;
  fileNames.set(host, name);
  return name;
}
