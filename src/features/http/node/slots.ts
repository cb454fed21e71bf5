/**
 * Assigns groups of tasks to backend slots. HAProxy cannot add a backend without a reload, so its
 * configuration has a pool of empty ones.
 */
import { keepAlive, retriesMax, slotsMin } from "./limits.ts";

export interface Slots {
  readonly count: number;
  /** The slot that was assigned last. A freed slot is reused as late as possible. */
  readonly cursor: number;
  readonly assigned: Readonly<Record<string, number>>;
}

export const noSlots: Slots = { count: slotsMin, cursor: 0, assigned: {} };

/** Returns `before` itself if it already has exactly these groups. */
export function assignSlots(before: Slots, groups: readonly string[]): Slots {
  const added = groups.filter((group) => before.assigned[group] === undefined);
  // A slot that this change frees is still the target of its route, until the change is applied.
  const taken = new Set(Object.values(before.assigned));
  if (added.length === 0 && groups.length === taken.size) return before;
  let { count, cursor } = before;
  while (taken.size + added.length > 0.75 * count) count *= 2;
  const next = () => {
    do cursor = (cursor + 1) % count;
    while (taken.has(cursor));
    taken.add(cursor);
    return cursor;
  };
  const assigned = groups.map((group) => [group, before.assigned[group] ?? next()] as const);
  return { count, cursor, assigned: Object.fromEntries(assigned) };
}

export function backendName(slot: number): string {
  return `b${slot}`;
}

export const grpcSuffix = "g";
export const tcpSuffix = "t";

/** Each slot has a backend for requests, one that always speaks HTTP/2 for gRPC, and one for TCP routes. */
export function listBackendSuffixes(routesTcp: boolean): readonly string[] {
  return routesTcp ? ["", grpcSuffix, tcpSuffix] : ["", grpcSuffix];
}

/** Returns the options that make a server speak a task's scheme in a backend, or null if it cannot. */
export function chooseSchemeOptions(suffix: string, scheme: string): string | null {
  const isGrpc = suffix === grpcSuffix;
  const isTcp = scheme === "tcp" || scheme === "passthrough";
  if (isTcp || suffix === tcpSuffix) return isTcp && suffix === tcpSuffix ? "" : null;
  // Tasks have no names that a certificate could prove, and the network admits only them.
  const tls = "ssl verify none sni req.hdr(host),field(1,:)";
  if (scheme === "https") return `${tls} alpn ${isGrpc ? "h2" : "http/1.1"}`;
  if (scheme === "h2c") return "proto h2";
  return scheme === "http" ? (isGrpc ? "proto h2" : "") : null;
}

/**
 * Idle connections are closed soon. Otherwise they would keep a stopping task waiting, or the task
 * would close one just as the proxy sends a request. A server without a scheme fits every backend.
 */
export function chooseServerOptions(suffix: string, scheme: string | null): string | null {
  const options = scheme === null ? "" : chooseSchemeOptions(suffix, scheme);
  // HAProxy 2.6 keeps no idle connections to a server that was added at run time, unless it is told to.
  return options === null ? null : `pool-max-conn -1 pool-purge-delay 500ms ${options}`.trimEnd();
}

/** The backend for the requests that wake a service, and wait for its task. */
export const wakingBackend = "waking";

/** How every backend of a slot connects to its tasks. */
export const taskConnections: readonly string[] = [
  "balance roundrobin",
  `retries ${retriesMax}`,
  "option redispatch 1",
  // A connection that only waits for a response would not notice that the task's node is lost.
  "option srvtcpka",
  `srvtcpka-idle ${keepAlive.idleSeconds}s`,
  `srvtcpka-intvl ${keepAlive.intervalSeconds}s`,
  `srvtcpka-cnt ${keepAlive.probes}`,
];
