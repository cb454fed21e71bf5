/** Stands in for the HTTP proxy of a simulated node. It has the node's routes, but no TLS, and accepts no password. */
import { noTraffic } from "../../src/features/http/model/traffic.ts";
import type { AgentProxy } from "../../src/features/http/node/agent-part.ts";
import { RouteStore } from "../../src/features/http/node/route-store.ts";
import type { NetworkAssignment } from "../../src/overlay-net/node/networks.ts";
import { backendsByService } from "../../src/overlay-net/plan/backends.ts";
import type { HttpAssignment, TrafficSample } from "../../src/wire/http.ts";
import type { NetworkPeer } from "../../src/wire/session.ts";
import type { Page, Visit } from "../site.ts";

const toPage = (status: number, body = "", headers = {}): Page => ({
  status,
  body,
  headers,
  serial: null,
});

export class SimProxy implements AgentProxy {
  readonly #routes = new RouteStore();
  /** The number of requests for each service. */
  readonly #turns = new Map<string, number>();
  #send: (samples: readonly TrafficSample[]) => void = () => {};

  get hostNames(): readonly string[] {
    return [...(this.#routes.table?.hosts.keys() ?? [])];
  }

  receive(assignment: HttpAssignment): void {
    // The simulated proxy serves no certificates, so the time does not matter.
    this.#routes.receive(assignment, 0);
  }

  async apply(): Promise<void> {}

  onTraffic(send: (samples: readonly TrafficSample[]) => void): void {
    this.#send = send;
  }

  /** `forward` returns the status and the body of a task's response. */
  answer(
    { host, path, headers }: Visit,
    { peers = [], proxyAttachment }: Partial<NetworkAssignment>,
    forward: (peer: NetworkPeer) => readonly [number, string],
  ): Page {
    const table = this.#routes.table;
    if (table === null || proxyAttachment === undefined) throw new Error("no proxy is running");
    const [route] = (table.hosts.get(host)?.routes ?? [])
      .filter((item) => `${path}/`.startsWith(`${item.path}/`))
      .sort((a, b) => b.path.length - a.path.length);
    if (route === undefined || route.target.kind === "built-in") return toPage(404);
    if (route.target.kind === "redirect")
      return toPage(308, "", { location: `https://${route.target.host}${path}` });
    const { serviceId } = route.target;
    const { canaryShare = null, canaryHeader, passwords } = table.services.get(serviceId) ?? {};
    if (passwords != null) return toPage(401);
    const onNetwork = peers.filter(({ networkId }) => networkId === proxyAttachment.networkId);
    const all = backendsByService(onNetwork).get(serviceId) ?? [];
    const turn = this.#turns.get(serviceId) ?? 0;
    this.#turns.set(serviceId, turn + 1);
    const wantsCanary =
      (headers?.["x-canary"] ?? "") === canaryHeader ||
      (canaryShare === null ? null : (turn * canaryShare) % 100 < canaryShare);
    const group = all.filter(({ isCanary }) => (isCanary === true) === wantsCanary);
    const peer = group[turn % group.length] ?? all[turn % all.length];
    if (peer === undefined) return toPage(503);
    const [status, body] = forward(peer);
    this.#report(host + route.path, peer, status);
    return toPage(status, body);
  }

  #report(route: string, peer: NetworkPeer, status: number) {
    const { serviceId, taskId } = peer;
    const isCanary = peer.isCanary === true;
    const statuses = noTraffic.statuses.with(Math.floor(status / 100) - 1, 1);
    const counts = { ...noTraffic, statuses, latencies: noTraffic.latencies.with(0, 1) };
    this.#send([{ route, serviceId, isCanary, taskIds: isCanary ? [taskId] : [], counts }]);
  }
}
