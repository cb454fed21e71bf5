/** Computes what the proxy must have, apart from its configuration file: maps, servers and certificates. */
import { createHash } from "node:crypto";
import {
  backendsByService,
  equalCanaryShare,
  findOrigin,
  selectNearest,
} from "../../../overlay-net/plan/backends.ts";
import type { ProxyHost, ProxyService } from "../../../wire/http.ts";
import type { NetworkPeer } from "../../../wire/session.ts";
import type { MapName, RouteValue } from "./map-fields.ts";
import { planMaps, type RouteTable } from "./maps.ts";
import { planSleep } from "./sleepers.ts";
import {
  assignSlots,
  backendName,
  chooseServerOptions,
  listBackendSuffixes,
  type Slots,
} from "./slots.ts";

export type { RouteTable };

export interface ProxyPlan {
  readonly maps: Readonly<Record<MapName, ReadonlyMap<string, string>>>;
  /** Maps `BACKEND/SERVER` to `ADDRESS:PORT`, followed by the options of the server. */
  readonly servers: ReadonlyMap<string, string>;
  /** The servers that get only the requests of sticky clients, because other tasks are nearer. */
  readonly distantServers: ReadonlySet<string>;
  /** The hosts that have a certificate, by the name of its file. */
  readonly certificates: ReadonlyMap<string, ProxyHost>;
  readonly slots: Slots;
  /** The services that have a task to route to. */
  readonly servedIds: ReadonlySet<string>;
  /** True if a route carries TCP, which needs another configuration. */
  readonly routesTcp: boolean;
}

export interface PlanInput extends RouteTable {
  /** This node. */
  readonly nodeId: string;
  /** The endpoints on the proxies' network. */
  readonly peers: readonly NetworkPeer[];
  readonly slots: Slots;
  /** Returns true if the requests for a service without tasks should wait for one. */
  readonly awaitsTask: (serviceId: string) => boolean;
}

/** The server of a backend without tasks. It refuses connections, so the proxy tries again each second. */
const waitingServer: Server = { name: "waiting", address: "127.0.0.1:1", scheme: null };

interface Server {
  readonly name: string;
  readonly address: string;
  /** Null for a server that belongs in every backend of its slot. */
  readonly scheme: string | null;
  readonly isDistant?: boolean;
}
interface Group {
  readonly service: ProxyService;
  readonly stable: readonly Server[];
  readonly canaries: readonly Server[];
  /** The fields of its routes, if the service can sleep. */
  readonly sleep: RouteValue | undefined;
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
  const routesTcp = [...input.hosts.values()].some(({ routes }) =>
    routes.some(({ target }) => target.kind === "service" && target.tcp !== undefined),
  );
  for (const [key, list] of members) {
    for (const suffix of listBackendSuffixes(routesTcp)) {
      for (const { name, address, scheme, isDistant } of list) {
        const options = chooseServerOptions(suffix, scheme);
        if (options === null) continue;
        const id = `${backendName(slots.assigned[key] ?? 0)}${suffix}/${name}`;
        servers.set(id, `${address} ${options}`);
        if (isDistant) distantServers.add(id);
      }
    }
  }
  const certificates = new Map<string, ProxyHost>();
  for (const host of input.hosts.values()) {
    if (host.pem !== null) certificates.set(certificateFile(host), host);
  }
  const findTasks = (serviceId: string, port: number) => {
    const key = groupKey(serviceId, port);
    const [group, canarySlot] = [groups.get(key), slots.assigned[canaryKey(key)]];
    return (
      group && {
        stable: backendName(slots.assigned[key] ?? 0),
        canary: canarySlot === undefined ? null : backendName(canarySlot),
        share: chooseShare(group),
        ...group.sleep,
      }
    );
  };
  const maps = planMaps(input, findTasks, servedIds);
  return { maps, servers, distantServers, certificates, slots, servedIds, routesTcp };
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
            return {
              name: `${peer.taskId}.${taskPort}`,
              address: `${peer.address}:${taskPort}`,
              scheme: peer.routedSchemes?.[peer.routedPorts?.indexOf(taskPort ?? 0) ?? 0] ?? "http",
              isDistant: !preferred.has(peer),
            };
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
        sleep: sleeper && planSleep(sleeper, port, isServed),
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

/** Returns the canaries' percentage of the requests. */
function chooseShare({ service: { canaryShare }, stable, canaries }: Group): number {
  if (canaries.length === 0 || canaryShare === 0) return 0;
  if (stable.length === 0) return 100;
  return canaryShare ?? equalCanaryShare(canaries.length, canaries.length + stable.length);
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
