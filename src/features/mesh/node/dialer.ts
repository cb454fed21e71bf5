/**
 * Finds the endpoint at which a peer answers directly. Only a handshake proves an endpoint, because
 * private addresses repeat between sites. Attempts disturb no traffic, which a relay carries meanwhile.
 */
import { splitAddress } from "../../../lib/host-port.ts";
import type { Random } from "../../../lib/random.ts";
import type { MeshPeer } from "../../../wire/mesh.ts";
import type { NativeMeshPeer } from "../../../wire/native-mesh.ts";
import { fastDialMs, fastDials, missesToRedial, slowDialMs } from "./limits.ts";

/** Returns the endpoints of `peer` that `self` can try, the most promising first. */
export function listEndpoints(self: MeshPeer, peer: MeshPeer): readonly string[] {
  const [preferred, ...others] = peer.endpoints;
  const outside = ({ seenAt, endpoints }: MeshPeer) => hostOf(seenAt[0] ?? endpoints[0] ?? "");
  const isSameSite = outside(self) === outside(peer);
  const ordered = isSameSite
    ? [...others, preferred, ...peer.seenAt]
    : [preferred, ...peer.seenAt, ...others];
  const families = new Set(self.endpoints.map(isIpv6));
  return [...new Set(ordered)].filter(
    (endpoint): endpoint is string =>
      endpoint !== undefined &&
      !self.endpoints.includes(endpoint) &&
      // A node that reports only IPv6 can have a route for IPv4, as with 464XLAT.
      (families.has(isIpv6(endpoint)) || ordered.every((item = "") => !families.has(isIpv6(item)))),
  );
}

export class Dialer {
  /** The endpoint that answered last. */
  #working: string | null = null;
  #endpoints: readonly string[] = [];
  #attempts = 0;
  #nextAt = 0;
  #receivedBytes = 0;

  get working(): string | null {
    return this.#working;
  }

  /** A changed list is tried at once, because a relay may have seen the peer's new address. */
  setEndpoints(endpoints: readonly string[]): void {
    const fresh = endpoints.findIndex((endpoint) => !this.#endpoints.includes(endpoint));
    const isFirst = this.#endpoints.length === 0;
    if (fresh < 0) {
      this.#endpoints = this.#endpoints.filter((endpoint) => endpoints.includes(endpoint));
      return;
    }
    this.#endpoints = isFirst
      ? endpoints
      : [...endpoints.slice(fresh), ...endpoints.slice(0, fresh)];
    this.#working = isFirst ? this.#working : null;
    this.#attempts = 0;
    this.#nextAt = 0;
  }

  /**
   * Returns the endpoint with which to create the peer again, or null to leave it. WireGuard then
   * starts a handshake at once instead of after 15 s, and accepts a peer whose clock has gone back.
   */
  advance(
    actual: NativeMeshPeer | undefined,
    direct: { readonly misses: number; readonly answers: number },
    now: number,
    random: Random,
  ): { readonly endpoint: string | null } | null {
    // Packets that arrive show that the peer is dialing, and that WireGuard has its endpoint.
    const hasReceived = actual !== undefined && actual.receivedBytes > this.#receivedBytes;
    this.#receivedBytes = actual?.receivedBytes ?? 0;
    if (hasReceived) {
      this.#working = actual.endpoint;
      this.#nextAt = now + fastDialMs + random.below(fastDialMs);
    }
    if (actual !== undefined && direct.answers > 0) this.#attempts = 0;
    const isDue =
      now >= this.#nextAt && (direct.misses >= missesToRedial || actual?.endpoint === null);
    if (actual !== undefined && !isDue) return null;
    const endpoints = [...new Set([this.#working ?? [], this.#endpoints].flat())];
    if (actual !== undefined && endpoints.length === 0) return null;
    const endpoint = endpoints[this.#attempts % endpoints.length] ?? null;
    // Two handshakes that cross cancel each other, so the nodes must not keep the same rhythm.
    const waitMs = ++this.#attempts < fastDials ? fastDialMs : slowDialMs;
    this.#nextAt = now + waitMs + random.below(fastDialMs / 2);
    this.#receivedBytes = 0;
    return { endpoint };
  }
}

function hostOf(endpoint: string): string | undefined {
  return splitAddress(endpoint)?.host;
}

function isIpv6(endpoint: string): boolean {
  return endpoint.startsWith("[");
}
