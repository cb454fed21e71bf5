/** Refuses requests that another site made a browser send. */
import type { IncomingMessage } from "node:http";
import { isIP } from "node:net";
import { failure } from "../lib/errors.ts";

export function requireOwnPage(request: IncomingMessage, method: string): void {
  const { origin, host, "sec-fetch-site": site } = request.headers;
  const isOwn =
    origin === undefined ? method === "GET" : URL.canParse(origin) && new URL(origin).host === host;
  if (isOwn && (site === undefined || site === "same-origin" || site === "none")) return;
  throw failure(
    "forbidden",
    "the dashboard answers its own page only, and this request came from another site",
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
 * Refuses a `Host` that another site could point at this machine (DNS rebinding). Addresses and `localhost` are accepted
 * on any port, because tunnels and NAT change both. A reverse proxy may pass its own name: a browser sends none of
 * the proxy headers when it loads a page, and every other request needs the token of a session.
 */
export function requireOwnHost(request: IncomingMessage, ownNames: readonly string[]): void {
  if (proxyHeaders.some((header) => header in request.headers)) return;
  const url = `http://${request.headers.host ?? ""}`;
  const name = URL.canParse(url) ? new URL(url).hostname.replace(/^\[|[\].]$/g, "") : "";
  if (isIP(name) !== 0 || /(^|\.)localhost$/.test(name)) return;
  if (ownNames.some((own) => own.toLowerCase() === name)) return;
  throw failure(
    "forbidden",
    `the dashboard is not served under the name ${JSON.stringify(name)} without TLS: use the node's address or host name, give this name in --dashboard NAME:PORT, let your reverse proxy send X-Forwarded-For, or set --tlscert and --tlskey`,
  );
}
