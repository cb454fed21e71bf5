/**
 * The request class of the API's HTTP servers. It treats request targets and connection upgrades
 * as dockerd does, where the route decides whether the connection becomes a stream.
 */
import { IncomingMessage, type Server } from "node:http";
import type { Socket } from "node:net";

/** How a route uses the connection: only if the client asks for an upgrade, or always. */
export type Takeover = "on-upgrade" | "always";
type FindTakeover = (method: string, url: string) => Takeover | undefined;

const takeovers = new WeakMap<object, FindTakeover>();

/** Tells the requests of `server` which routes take over their connection. */
export function setTakeovers(server: Server, findTakeover: FindTakeover): void {
  takeovers.set(server, findTakeover);
}

export class ApiRequest extends IncomingMessage {
  // Node's constructor calls the setters, so these must not be class fields with initializers.
  declare target?: string;
  declare takesOver?: boolean;

  constructor(socket: Socket) {
    super(socket);
    leaveUpgradeBodies(socket);
  }

  /** Node emits `upgrade` instead of `request` if this is true. */
  get upgrade(): boolean {
    this.takesOver ??= decideTakeover(this);
    return this.takesOver;
  }

  set upgrade(_isRequested: boolean) {
    // Node's own decision, from the headers alone, is replaced by that of the getter.
  }
}

// `url` is a data property in Node's types, which a class cannot override with accessors.
Object.defineProperty(ApiRequest.prototype, "url", {
  get(this: ApiRequest): string | undefined {
    return this.target;
  },
  set(this: ApiRequest, url: string) {
    this.target = normalizeTarget(url);
  },
});

type OnIncoming = (request: IncomingMessage, keepAlive: boolean) => number;
/** The result with which llhttp treats all that follows the headers as another protocol. */
const skipBodyAndUpgrade = 2;
const adaptedHandlers = new WeakSet<OnIncoming>();

/**
 * Stops the HTTP parser after the headers of a request that takes over its connection. Node.js has no
 * option for that. It would parse the stream as a body, which clients announce and never send, or as
 * the next request if there is no Upgrade header.
 */
function leaveUpgradeBodies(socket: Socket): void {
  const { parser } = socket as { readonly parser?: { onIncoming: OnIncoming } };
  if (!parser || adaptedHandlers.has(parser.onIncoming)) return;
  const { onIncoming } = parser;
  parser.onIncoming = (request, keepAlive) => {
    const result = onIncoming(request, keepAlive);
    return result === 0 && (request as ApiRequest).upgrade ? skipBodyAndUpgrade : result;
  };
  adaptedHandlers.add(parser.onIncoming);
}

/** Returns whether the request has a body, and whether that body is JSON. */
export function describeBody({ headers }: IncomingMessage): "none" | "json" | "other" {
  const hasBody = "transfer-encoding" in headers || Number(headers["content-length"] ?? 0) > 0;
  if (!hasBody) return "none";
  return /^application\/json\b/i.test(headers["content-type"] ?? "") ? "json" : "other";
}

function decideTakeover(request: IncomingMessage): boolean {
  const { method = "", url = "/", headers } = request;
  // Node closes the connection of a CONNECT request.
  if (method === "CONNECT") return true;
  if (headers.upgrade === undefined && method !== "POST") return false;
  const { server } = request.socket as Socket & { readonly server: object };
  const takeover = takeovers.get(server)?.(method, url);
  // Other routes ignore the header, which Java's HTTP client and `curl --http2` always send.
  if (headers.upgrade !== undefined) return takeover !== undefined;
  // A body that is not JSON is the process's input, which the HTTP server has to decode.
  return takeover === "always" && describeBody(request) !== "other" && !("expect" in headers);
}

/** Removes the scheme and host of an absolute URL, and repeated slashes in the path. */
function normalizeTarget(url: string): string {
  if (!url.includes("//")) return url;
  return url
    .replace(/^[a-z]+:\/\/[^/?]*\/?/i, "/")
    .replace(/^[^?]*/, (path) => path.replace(/\/+/g, "/"));
}
