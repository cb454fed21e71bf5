/** The other end of the cluster's port: fetch the CA, join, renew, open a session, read a node's logs. */

import type { IncomingMessage } from "node:http";
import { Agent, type RequestOptions, request } from "node:https";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import {
  connect as connectTls,
  createSecureContext,
  type PeerCertificate,
  type SecureContext,
} from "node:tls";
import { WebSocket } from "ws";
import { type ErrorCode, errorMessage, failure } from "../../lib/errors.ts";
import type { Identity } from "../../manager/ca/authority.ts";
import type { Channel } from "../../wire/channel.ts";
import { connectTimeoutMs, messageBytesMax, requestTimeoutMs } from "../../wire/limits.ts";
import type { NodeRights, NodeRightsReply } from "../../wire/node-rights.ts";
import {
  type AttachmentRequest,
  clusterPaths,
  type JoinReply,
  type JoinRequest,
  type NetworkCheckReply,
  type NetworkCheckRequest,
  type RenewReply,
  type ToAgent,
  type ToManager,
} from "../../wire/session.ts";
import { raftSocketOptions } from "../raft-transport/raft-transport.ts";
import { identityFrom, rootDigest } from "./certificates.ts";
import { engineProtocol, type TlsIdentity } from "./listener.ts";
import { channelOf } from "./ws-channel.ts";

/** Silence after which a connection to a node's API is asked for a sign of life, in ms. */
const aliveMs = 5_000;

/** Connections for blobs stay open: a node that waits for its turn asks several others each second, and a handshake costs more than the question. */
const blobAgent = new Agent({ keepAlive: true, maxCachedSessions: 0 });

/** Splits `host:port`; the port defaults to 2377. */
function splitAddress(address: string): { readonly host: string; readonly port: number } {
  const match = /^(.*?)(?::(\d+))?$/.exec(address.trim());
  const host = match?.[1] ?? "";
  const port = match?.[2] === undefined ? 2377 : Number(match[2]);
  if (host === "" || port < 1 || port > 65_535) {
    throw failure("invalid", `invalid address "${address}": it must be HOST or HOST:PORT`);
  }
  return { host, port };
}

/** The cluster's root certificate, taken from `address` and pinned by `digest`. Refuses any other certificate. */
export async function fetchRoot(address: string, digest: string): Promise<string> {
  const { host, port } = splitAddress(address);
  const body = await ask(
    { host, port, path: clusterPaths.ca, method: "GET", rejectUnauthorized: false },
    null,
    `asking ${address} for its CA`,
  );
  const certificatePem = (body as { certificatePem?: unknown }).certificatePem;
  if (typeof certificatePem !== "string" || rootDigest(certificatePem) !== digest) {
    throw failure(
      "unauthorized",
      `remote CA does not match fingerprint. Expected: ${digest}; the node at ${address} is of another cluster, or somebody is in between. Check the address, or get the token anew with \`docker swarm join-token\``,
    );
  }
  return certificatePem;
}

/** Joins through the manager at `address`, whose certificate must be signed by `caPem`. */
export async function requestJoin(
  address: string,
  caPem: string,
  body: JoinRequest,
  timeoutFactor = 1,
): Promise<JoinReply> {
  const { host, port } = splitAddress(address);
  const options = {
    host,
    port,
    path: clusterPaths.join,
    timeout: Math.round(requestTimeoutMs * timeoutFactor),
    method: "POST",
    ca: caPem,
    checkServerIdentity: managersOnly,
  };
  return (await ask(options, body, `joining through ${address}`)) as JoinReply;
}

/** Asks the manager at `address` for a new certificate for this node. */
export async function requestRenewal(
  address: string,
  identity: TlsIdentity,
  csrPem: string,
): Promise<RenewReply> {
  const { host, port } = splitAddress(address);
  const options = {
    ...clientOptions(identity, "manager"),
    host,
    port,
    path: clusterPaths.renew,
    method: "POST",
  };
  return (await ask(options, { csrPem }, `renewing the certificate at ${address}`)) as RenewReply;
}

/** Asks the manager at `address` about a place of a container of this node; its refusal begins with `doing`. */
export async function requestAttachment(
  address: string,
  identity: TlsIdentity,
  request: AttachmentRequest,
  doing: string,
): Promise<unknown> {
  const { host, port } = splitAddress(address);
  const options = {
    ...clientOptions(identity, "manager"),
    host,
    port,
    path: clusterPaths.attachments,
    method: "POST",
  };
  return await ask(options, request, doing);
}

/** Asks the manager at `address` for the rights of another node. Every failure is "unavailable", so that the next manager is asked. */
export async function requestNodeRights(
  address: string,
  identity: TlsIdentity,
  nodeId: string,
): Promise<NodeRights> {
  const { host, port } = splitAddress(address);
  const path = `${clusterPaths.nodeRights}?${new URLSearchParams({ node: nodeId })}`;
  const options = { ...clientOptions(identity, "manager"), host, port, path, method: "GET" };
  try {
    const reply = await ask(options, null, `asking ${address} for the rights of node ${nodeId}`);
    return (reply as NodeRightsReply).rights;
  } catch (error) {
    throw failure("unavailable", errorMessage(error), error);
  }
}

/** Has the node at `address` try its ways to others. */
export async function requestNetworkCheck(
  address: string,
  identity: TlsIdentity,
  request: NetworkCheckRequest,
): Promise<NetworkCheckReply> {
  const { host, port } = splitAddress(address);
  const path = clusterPaths.networkCheck;
  const options = { ...clientOptions(identity, null), host, port, path, method: "POST" };
  return (await ask(options, request, `asking ${address}`)) as NetworkCheckReply;
}

/** Opens a node's session with the manager at `address`; the handshake may take `timeoutFactor` times as long as usual. */
export async function openSession(
  address: string,
  identity: TlsIdentity,
  timeoutFactor = 1,
): Promise<Channel<ToManager, ToAgent>> {
  return channelOf(await openSocket(address, clusterPaths.session, identity, timeoutFactor));
}

/** An open websocket to a manager. Rejects with the manager's words when it refuses. */
export async function openSocket(
  address: string,
  path: string,
  identity: TlsIdentity,
  timeoutFactor = 1,
): Promise<WebSocket> {
  const { host, port } = splitAddress(address);
  const socket = new WebSocket(`wss://${host}:${port}${path}`, {
    // By an agent, because ws types know only a yes-or-no checkServerIdentity.
    agent: new Agent({ secureContext: contextOf(identity), checkServerIdentity: managersOnly }),
    handshakeTimeout: Math.round(connectTimeoutMs * timeoutFactor),
    perMessageDeflate: false,
    maxPayload: messageBytesMax,
    ...(path === clusterPaths.raft ? raftSocketOptions : {}),
  });
  return await new Promise<WebSocket>((resolve, reject) => {
    socket.once("open", () => {
      socket.removeAllListeners();
      resolve(socket);
    });
    socket.once("unexpected-response", (_request, response: IncomingMessage) => {
      readText(response)
        .then((text) =>
          reject(refusal(response.statusCode ?? 500, text, `connecting to ${address}`)),
        )
        .catch(reject)
        .finally(() => socket.terminate());
    });
    socket.once("error", (error) =>
      reject(failure("unavailable", `connecting to ${address}: ${errorMessage(error)}`, error)),
    );
  });
}

/** A process can still write output after its input has ended. Node passes this option to the socket, but its types omit it. */
const halfOpen = { allowHalfOpen: true };

/** A connection to the API of node `nodeId` at `address`. Rejects with the node's words when it refuses. */
export async function openEngine(
  address: string,
  identity: TlsIdentity,
  nodeId: string,
): Promise<Duplex> {
  const { host, port } = splitAddress(address);
  const doing = `connecting to ${address}`;
  return await new Promise((resolve, reject) => {
    const outgoing = request({
      ...clientOptions(identity, null),
      checkServerIdentity: (_host: string, certificate: PeerCertificate) =>
        identityIn(certificate)?.nodeId === nodeId
          ? undefined
          : failure("unavailable", "another node has this address now"),
      host,
      port,
      path: clusterPaths.engine,
      agent: false,
      ...halfOpen,
      headers: { connection: "Upgrade", upgrade: engineProtocol },
      timeout: connectTimeoutMs,
    });
    outgoing.once("upgrade", (_response, socket: Socket, head: Buffer) => {
      socket.setTimeout(0);
      // A machine that lost its power says nothing.
      socket.setKeepAlive(true, aliveMs);
      if (head.byteLength > 0) socket.unshift(head);
      resolve(socket);
    });
    outgoing.once("response", (response) => {
      readText(response)
        .then((text) => reject(refusal(response.statusCode ?? 500, text, doing)))
        .catch(reject);
    });
    outgoing.once("timeout", () => outgoing.destroy(new Error("no answer")));
    outgoing.once("error", (error) =>
      reject(failure("unavailable", `${doing}: ${errorMessage(error)}`, error)),
    );
    outgoing.end();
  });
}

/** Lines of newline-delimited JSON that the node at `address` answers for its logs. Fails when it gives no sign of life for `silentMsMax`. */
export async function* readLogs(
  address: string,
  identity: TlsIdentity,
  query: URLSearchParams,
  signal: AbortSignal,
  silentMsMax: number = requestTimeoutMs,
): AsyncIterable<string> {
  const { host, port } = splitAddress(address);
  const response = await send(
    {
      ...clientOptions(identity, null),
      host,
      port,
      path: `${clusterPaths.logs}?${query}`,
      method: "GET",
      signal,
      timeout: silentMsMax,
    },
    null,
    `reading logs from ${address}`,
  );
  if (response.statusCode !== 200) {
    throw refusal(
      response.statusCode ?? 500,
      await readText(response),
      `reading logs from ${address}`,
    );
  }
  let rest = "";
  response.setEncoding("utf8");
  try {
    for await (const chunk of response) {
      // The timeout is for a silent node only, not for a slow consumer of these lines.
      response.socket.setTimeout(0);
      const lines = (rest + String(chunk)).split("\n");
      rest = lines.pop() ?? "";
      // An empty one says that the node is there.
      yield* lines.filter((line) => line !== "");
      response.socket.setTimeout(silentMsMax);
    }
  } catch (error) {
    throw failure("unavailable", `reading logs from ${address}: ${errorMessage(error)}`, error);
  }
}

/** A blob of the node at `address`, or while it is busy others that have it. `path`: the digest and its query. */
export async function getBlob(
  address: string,
  identity: TlsIdentity,
  path: string,
  signal: AbortSignal,
): Promise<{ readonly blob: IncomingMessage } | { readonly holders: readonly string[] }> {
  const { host, port } = splitAddress(address);
  const doing = `asking ${address} for an image`;
  const response = await send(
    {
      ...clientOptions(identity, null),
      host,
      port,
      path: `${clusterPaths.blobs}/${path}`,
      method: "GET",
      agent: blobAgent,
      signal,
    },
    null,
    doing,
  );
  if (response.statusCode === 200) return { blob: response };
  const text = await readText(response);
  if (response.statusCode !== 429) throw refusal(response.statusCode ?? 500, text, doing);
  const { holders } = JSON.parse(text) as { readonly holders?: unknown };
  return { holders: Array.isArray(holders) ? holders.map(String) : [] };
}

/** True when something accepts TLS connections at `address`. */
export async function answers(address: string): Promise<boolean> {
  const { host, port } = splitAddress(address);
  return await new Promise((resolve) => {
    const socket = connectTls({ host, port, rejectUnauthorized: false, timeout: connectTimeoutMs });
    const end = (ok: boolean) => {
      socket.destroy();
      resolve(ok);
    };
    socket.once("secureConnect", () => end(true));
    socket.once("error", () => end(false));
    socket.once("timeout", () => end(false));
  });
}

function clientOptions(identity: TlsIdentity, role: "manager" | null) {
  return {
    secureContext: contextOf(identity),
    // An agent tells its connections apart by these three.
    ca: identity.caPem,
    cert: identity.certificatePem,
    key: identity.keyPem,
    // Names in certificates are roles and node ids, not hosts: addresses may change.
    checkServerIdentity: role === "manager" ? managersOnly : () => undefined,
  };
}

/** Reading key and certificates costs as much as a handshake, and a node without a leader dials again and again. */
const contexts = new WeakMap<TlsIdentity, SecureContext>();

function contextOf(identity: TlsIdentity): SecureContext {
  const { caPem: ca, certificatePem: cert, keyPem: key } = identity;
  const context = contexts.get(identity) ?? createSecureContext({ ca, cert, key });
  contexts.set(identity, context);
  return context;
}

/** Refuses a server whose certificate, though the cluster's own, is not a manager's. */
function managersOnly(host: string, certificate: PeerCertificate): Error | undefined {
  return identityIn(certificate)?.role === "manager"
    ? undefined
    : failure("unavailable", `the node at ${host} is not a manager`);
}

function identityIn(certificate: PeerCertificate): Identity | null {
  const subject: Partial<Record<"CN" | "OU" | "O", unknown>> = certificate.subject ?? {};
  const text = (value: unknown) => (typeof value === "string" ? value : undefined);
  return identityFrom(text(subject.CN), text(subject.OU), text(subject.O));
}

async function send(
  options: RequestOptions,
  body: unknown,
  doing: string,
): Promise<IncomingMessage> {
  return await new Promise((resolve, reject) => {
    const { timeout = requestTimeoutMs } = options;
    // A machine that is gone does not even connect: others are asked sooner.
    let waitMs = Math.min(timeout, connectTimeoutMs);
    const outgoing = request({ agent: false, ...options, timeout: waitMs }, resolve);
    outgoing.once("socket", (socket) => {
      const connected = (): void => {
        waitMs = timeout;
        socket.setTimeout(timeout);
      };
      if (outgoing.reusedSocket) connected();
      else socket.once("connect", connected);
    });
    outgoing.once("timeout", () => outgoing.destroy(new Error(`no answer in ${waitMs} ms`)));
    let isAnswered = false;
    outgoing.once("response", () => {
      isAnswered = true;
    });
    outgoing.once("error", (error: NodeJS.ErrnoException) => {
      // The node has closed an idle connection just when it was used again.
      if (outgoing.reusedSocket && !isAnswered && error.code === "ECONNRESET") {
        resolve(send(options, body, doing));
      } else reject(failure("unavailable", `${doing}: ${errorMessage(error)}`, error));
    });
    outgoing.end(body === null ? undefined : JSON.stringify(body));
  });
}

async function ask(options: RequestOptions, body: unknown, doing: string): Promise<unknown> {
  const response = await send(options, body, doing);
  const text = await readText(response);
  if (response.statusCode !== 200) throw refusal(response.statusCode ?? 500, text, doing);
  try {
    return JSON.parse(text);
  } catch (error) {
    throw failure("internal", `${doing}: the answer is no JSON`, error);
  }
}

async function readText(response: IncomingMessage): Promise<string> {
  let text = "";
  for await (const chunk of response) text += String(chunk);
  return text;
}

/** The refusal of a node, as the error that it was there. */
function refusal(status: number, text: string, doing: string): Error {
  let message = text;
  let code: ErrorCode =
    status === 503 ? "unavailable" : status === 401 ? "unauthorized" : "internal";
  try {
    const body = JSON.parse(text) as { code?: ErrorCode; message?: string };
    message = body.message ?? text;
    code = body.code ?? (status === 403 ? "forbidden" : status === 404 ? "not-found" : code);
  } catch (error) {
    message = `${text.slice(0, 200)} (${errorMessage(error)})`;
  }
  return failure(code, `${doing}: ${message}`);
}
