/** Rejects cross-site requests, to prevent cross-site request forgery. */
import type { IncomingMessage } from "node:http";
import { isIP } from "node:net";
import { failure } from "../lib/errors.ts";

export function requireSameOrigin(request: IncomingMessage, method: string): void {
  const { origin, host, "sec-fetch-site": site } = request.headers;
  const isSameOrigin =
    origin === undefined ? method === "GET" : URL.canParse(origin) && new URL(origin).host === host;
  if (isSameOrigin && (site === undefined || site === "same-origin" || site === "none")) return;
  throw failure(
    "forbidden",
    "the dashboard accepts only same-origin requests, and this request came from another site",
  );
}

const proxyHeaders = [
  "forwarded",
  "x-forwarded-for",
  "x-forwarded-host",
  "x-forwarded-proto",
  "x-real-ip",
];

/**
 * Prevents DNS rebinding by rejecting a `Host` name that another site could point at this node. IP
 * addresses and `localhost` are accepted on any port, because tunnels and NAT change both address
 * and port.
 *
 * A reverse proxy may pass any name. This is safe because a browser sends no proxy headers when it
 * loads a page, and every other request needs a session token.
 */
export function requireAllowedHost(
  request: IncomingMessage,
  allowedNames: readonly string[],
): void {
  if (proxyHeaders.some((header) => header in request.headers)) return;
  const url = `http://${request.headers.host ?? ""}`;
  const name = URL.canParse(url) ? new URL(url).hostname.replace(/^\[|[\].]$/g, "") : "";
  if (isIP(name) !== 0 || /(^|\.)localhost$/.test(name)) return;
  if (allowedNames.some((allowed) => allowed.toLowerCase() === name)) return;
  throw failure(
    "forbidden",
    `the dashboard is not served under the name ${JSON.stringify(name)} without TLS: use the node's address or host name, specify this name in --dashboard NAME:PORT, configure your reverse proxy to send X-Forwarded-For, or set --tlscert and --tlskey`,
  );
}
