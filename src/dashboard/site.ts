/** What depends on how browsers reach the dashboard: on a manager's own port, or through a route. */

import type { IncomingMessage } from "node:http";
import { hostname } from "node:os";
import { getFamily, isUnspecifiedHost, joinAddress, unmapIpv4Address } from "../lib/host-port.ts";
import { requireAllowedHost } from "./request-origin.ts";

export interface Site {
  readonly isSecure: boolean;
  /** True if the HTTP proxies relay the requests. */
  readonly isRoute: boolean;
  readonly cookieName: string;
  /** Throws if the dashboard is not served under the request's host name. */
  requireHost(request: IncomingMessage): void;
  getClientAddress(request: IncomingMessage): string;
  /** Returns the origin of this manager's sign-in links. */
  getOrigin(nodeAddress: string): string;
  /** Returns the origin of another manager's dashboard. Null if the page need not fail over. */
  readonly getManagerOrigin: ((address: string) => string) | null;
  /** Returns the name for which this manager signs and accepts links. */
  getAudience(nodeId: string): string;
}

/** All managers are assumed to use the same port. */
export function createListenerSite(host: string, port: number, isSecure: boolean): Site {
  const toOrigin = (name: string) => `${isSecure ? "https" : "http"}://${joinAddress(name, port)}`;
  const chooseHost = (nodeAddress: string) => {
    if (!isUnspecifiedHost(host)) return host;
    const isServed = nodeAddress !== "" && (host === "::" || getFamily(nodeAddress) === "IPv4");
    return isServed ? nodeAddress : "127.0.0.1";
  };
  return {
    isSecure,
    isRoute: false,
    // Browsers share cookies across all ports of a host.
    cookieName: `shoal-${port}`,
    requireHost(request) {
      // With TLS, the browser already verifies the host name against the certificate.
      if (!isSecure) requireAllowedHost(request, [host, hostname()]);
    },
    getClientAddress: ({ socket }) => unmapIpv4Address(socket.remoteAddress),
    getOrigin: (nodeAddress) => toOrigin(chooseHost(nodeAddress)),
    getManagerOrigin: toOrigin,
    getAudience: (nodeId) => nodeId,
  };
}

/** The proxies have matched the host name and set `X-Forwarded-For`. Any manager accepts a link. */
export function createRoutedSite(getOrigin: () => string): Site {
  return {
    isSecure: true,
    isRoute: true,
    // The prefix keeps the other sites of the domain from setting the cookie.
    cookieName: "__Host-shoal",
    requireHost() {},
    getClientAddress: ({ headers }) => String(headers["x-forwarded-for"] ?? ""),
    getOrigin,
    getManagerOrigin: null,
    getAudience: () => "route",
  };
}
