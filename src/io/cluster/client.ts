/**
 * The client for the cluster port. It fetches the CA, joins, renews certificates, opens sessions
 * and reads other nodes' logs.
 */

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
import type { HistoryRequest } from "../../features/history/model/batch.ts";
import { isMeshAddress } from "../../features/mesh/model/addresses.ts";
import type { BackupSnapshot } from "../../features/volumes/model/backup-snapshot.ts";
import { fileIdleMsMax } from "../../features/volumes/model/volume-files.ts";
import { type ErrorCode, errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { joinAddress } from "../../lib/host-port.ts";
import type { Identity } from "../../wire/authority.ts";
import type { SnapshotsRequest } from "../../wire/backups.ts";
import type { Channel } from "../../wire/channel.ts";
import { type DiskRequest, diskTimeoutsMs } from "../../wire/disk.ts";
import type { BuiltInRequest } from "../../wire/http.ts";
import {
  connectTimeoutMs,
  historyIdleMs,
  messageBytesMax,
  requestTimeoutMs,
} from "../../wire/limits.ts";
import type { NodeRights, NodeRightsReply } from "../../wire/node-rights.ts";
import type { LoginsReply, LoginsRequest } from "../../wire/registry-logins.ts";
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
import type {
  OldImagesReply,
  OldImagesRequest,
  UsedImagesReply,
  UsedImagesRequest,
} from "../../wire/used-images.ts";
import type { FileContent, VolumeFilesRequest } from "../../wire/volume-files.ts";
import type { VolumeProbe, VolumeRequest } from "../../wire/volumes.ts";
import { raftSocketOptions } from "../raft-transport/raft-transport.ts";
import { identityFromSubject, rootDigest } from "./certificates.ts";
import { toEndpoint } from "./endpoint.ts";
import { engineProtocol, type TlsIdentity } from "./listener.ts";
import { NodeAgent, type NodeRequestOptions } from "./node-agent.ts";
import { createWebSocketChannel } from "./ws-channel.ts";

/** The idle time after which TCP keepalive probes start on a connection to a node's API. */
const keepAliveMs = 5_000;
/** It is longer than the time that a node gives restic for listing snapshots. */
const snapshotsTimeoutMs = 60_000;
/** Deleting millions of files takes minutes. */
const volumeRemovalTimeoutMs = 10 * 60_000;

/**
 * Keeps blob connections open. A node that is waiting for a blob polls several peers each second,
 * and a handshake costs more than the request.
 */
const blobAgent = new Agent({
  keepAlive: true,
  maxCachedSessions: 0,
  // Any node may serve a blob. Node.js keeps no connection unless the agent itself has this option.
  checkServerIdentity: () => undefined,
});

/** A manager asks each node once a minute, and a handshake costs several times as much as that. */
const historyAgent = new NodeAgent(historyIdleMs, requireNodeCertificate);

/**
 * Fetches the cluster's root certificate from `address`, and rejects it unless it matches `digest`.
 */
export async function fetchRoot(address: string, digest: string): Promise<string> {
  const endpoint = toEndpoint(address);
  const body = await requestJson(
    { ...endpoint, path: clusterPaths.ca, method: "GET", rejectUnauthorized: false },
    null,
    `asking ${address} for its CA`,
  );
  const certificatePem = (body as { certificatePem?: unknown }).certificatePem;
  if (typeof certificatePem !== "string" || rootDigest(certificatePem) !== digest) {
    throw failure(
      "unauthorized",
      `remote CA does not match fingerprint. Expected: ${digest}; the node at ${address} belongs to another cluster, or the connection is being intercepted. Check the address, or get the token again with \`docker swarm join-token\``,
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
  const endpoint = toEndpoint(address);
  const options = {
    ...endpoint,
    path: clusterPaths.join,
    timeout: Math.round(requestTimeoutMs * timeoutFactor),
    method: "POST",
    ca: caPem,
    checkServerIdentity: requireManagerCertificate,
  };
  return (await requestJson(options, body, `joining through ${address}`)) as JoinReply;
}

/** Requests a new certificate for this node from the manager at `address`. */
export async function requestRenewal(
  address: string,
  identity: TlsIdentity,
  csrPem: string,
): Promise<RenewReply> {
  const endpoint = toEndpoint(address);
  const options = {
    ...clientOptions(identity, "manager"),
    ...endpoint,
    path: clusterPaths.renew,
    method: "POST",
  };
  return (await requestJson(
    options,
    { csrPem },
    `renewing the certificate at ${address}`,
  )) as RenewReply;
}

/**
 * Sends a network attachment request for a container to the manager at `address`. Error messages
 * start with `operation`.
 */
export async function requestAttachment(
  address: string,
  identity: TlsIdentity,
  request: AttachmentRequest,
  operation: string,
): Promise<unknown> {
  const endpoint = toEndpoint(address);
  const options = {
    ...clientOptions(identity, "manager"),
    ...endpoint,
    path: clusterPaths.attachments,
    method: "POST",
  };
  return await requestJson(options, request, operation);
}

/**
 * Requests another node's rights from the manager at `address`. Every failure is "unavailable", so
 * that the caller tries the next manager.
 */
export async function requestNodeRights(
  address: string,
  identity: TlsIdentity,
  nodeId: string,
): Promise<NodeRights> {
  const endpoint = toEndpoint(address);
  const path = `${clusterPaths.nodeRights}?${new URLSearchParams({ node: nodeId })}`;
  const options = { ...clientOptions(identity, "manager"), ...endpoint, path, method: "GET" };
  try {
    const reply = await requestJson(
      options,
      null,
      `asking ${address} for the rights of node ${nodeId}`,
    );
    return (reply as NodeRightsReply).rights;
  } catch (error) {
    throw failure("unavailable", errorMessage(error), error);
  }
}

/** Asks the manager at `address` for the addresses of nodes that have run `image`. */
export async function requestImageHolders(
  address: string,
  identity: TlsIdentity,
  image: string,
  isNear = false,
): Promise<readonly string[]> {
  const query = new URLSearchParams({ image, ...(isNear && { near: "1" }) });
  const path = `${clusterPaths.imageHolders}?${query}`;
  const options = { ...clientOptions(identity, "manager"), ...toEndpoint(address), path };
  return (await requestJson(options, null, `asking ${address}`)) as readonly string[];
}

/** Requests the registry logins for a pull from the manager at `address`. */
export async function requestRegistryLogins(
  address: string,
  identity: TlsIdentity,
  request: LoginsRequest,
): Promise<LoginsReply> {
  const path = clusterPaths.registryLogins;
  const options = {
    ...clientOptions(identity, "manager"),
    ...toEndpoint(address),
    path,
    method: "POST",
  };
  try {
    return (await requestJson(options, request, `asking ${address}`)) as LoginsReply;
  } catch (error) {
    // A swarm has no logins while one of its managers runs an earlier release.
    if (error instanceof ShoalError && error.code === "not-found") return { logins: [] };
    throw error;
  }
}

/**
 * Asks the manager at `address` which images the swarm uses. Every failure is "unavailable", so that
 * the caller tries the next manager, which may run a later release.
 */
export async function requestUsedImages(
  address: string,
  identity: TlsIdentity,
  request: UsedImagesRequest | OldImagesRequest,
): Promise<UsedImagesReply & OldImagesReply> {
  const endpoint = toEndpoint(address);
  const path = clusterPaths.usedImages;
  const options = { ...clientOptions(identity, "manager"), ...endpoint, path, method: "POST" };
  try {
    return (await requestJson(options, request, `asking ${address}`)) as UsedImagesReply;
  } catch (error) {
    throw failure("unavailable", errorMessage(error), error);
  }
}

/** Asks the node at `address` to test its connectivity to other nodes. */
export async function requestNetworkCheck(
  address: string,
  identity: TlsIdentity,
  request: NetworkCheckRequest,
): Promise<NetworkCheckReply> {
  const endpoint = toEndpoint(address);
  const path = clusterPaths.networkCheck;
  const options = { ...clientOptions(identity, null), ...endpoint, path, method: "POST" };
  return (await requestJson(options, request, `asking ${address}`)) as NetworkCheckReply;
}

/** Requests a list of snapshots from node `nodeId`, which receives the repository's secret. */
export async function requestSnapshots(
  address: string,
  identity: TlsIdentity,
  nodeId: string,
  request: SnapshotsRequest,
  operation: string,
): Promise<readonly BackupSnapshot[]> {
  const options = postToNode(address, identity, nodeId, clusterPaths.snapshots, snapshotsTimeoutMs);
  return (await requestJson(options, request, operation)) as readonly BackupSnapshot[];
}

/** Asks node `nodeId` to probe or remove one of its volumes. */
export async function requestVolume(
  address: string,
  identity: TlsIdentity,
  nodeId: string,
  request: VolumeRequest,
  operation: string,
): Promise<VolumeProbe> {
  const timeoutMs = request.operation === "remove" ? volumeRemovalTimeoutMs : requestTimeoutMs;
  const options = postToNode(address, identity, nodeId, clusterPaths.volumes, timeoutMs);
  return (await requestJson(options, request, operation)) as VolumeProbe;
}

/** Requests a file or a list of files from node `nodeId`. Aborting `signal` closes the connection. */
export async function requestVolumeFiles(
  address: string,
  identity: TlsIdentity,
  nodeId: string,
  request: VolumeFilesRequest,
  operation: string,
  signal: AbortSignal,
): Promise<FileContent> {
  // The node's own deadline comes first, because its error has the reason.
  const options = postToNode(
    address,
    identity,
    nodeId,
    clusterPaths.volumeFiles,
    fileIdleMsMax * 1.5,
  );
  const response = await send({ ...options, signal }, request, operation);
  if (response.statusCode !== 200)
    throw toResponseError(response.statusCode ?? 500, await readText(response), operation);
  return { sizeBytes: Number(response.headers["content-length"]), chunks: response };
}

/** Asks node `nodeId` to measure or prune its disk. */
export async function requestDisk(
  address: string,
  identity: TlsIdentity,
  nodeId: string,
  request: DiskRequest,
): Promise<unknown> {
  const timeoutMs = diskTimeoutsMs[request.operation];
  const options = postToNode(address, identity, nodeId, clusterPaths.disk, timeoutMs);
  return await requestJson(options, request, `asking ${address}`);
}

/** Asks node `nodeId` for a part of the metrics history. */
export async function requestHistory(
  address: string,
  identity: TlsIdentity,
  nodeId: string,
  request: HistoryRequest,
): Promise<unknown> {
  const options = postToNode(address, identity, nodeId, clusterPaths.history, requestTimeoutMs);
  const kept: NodeRequestOptions = { ...options, agent: historyAgent, nodeId };
  return await requestJson(kept, request, `asking ${address}`);
}

function postToNode(
  address: string,
  identity: TlsIdentity,
  nodeId: string,
  path: string,
  timeout: number,
) {
  const peer = { ...toEndpoint(address), checkServerIdentity: requireNodeCertificate(nodeId) };
  return { ...clientOptions(identity, null), ...peer, path, method: "POST", timeout };
}

/** Opens a session with the manager at `address`. `timeoutFactor` scales the handshake timeout. */
export async function openSession(
  address: string,
  identity: TlsIdentity,
  timeoutFactor = 1,
): Promise<Channel<ToManager, ToAgent>> {
  return createWebSocketChannel(
    await openSocket(address, clusterPaths.session, identity, timeoutFactor),
  );
}

/** Opens a WebSocket to a manager. Rejects with the manager's error message if it refuses. */
export async function openSocket(
  address: string,
  path: string,
  identity: TlsIdentity,
  timeoutFactor = 1,
): Promise<WebSocket> {
  const { host, port, ...lookupOptions } = toEndpoint(address);
  const socket = new WebSocket(`wss://${joinAddress(host, port)}${path}`, {
    // The TLS options are passed through an agent, because the ws types only allow a
    // checkServerIdentity that returns a boolean.
    agent: new Agent({
      ...lookupOptions,
      secureContext: getSecureContext(identity),
      checkServerIdentity: requireManagerCertificate,
    }),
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
          reject(toResponseError(response.statusCode ?? 500, text, `connecting to ${address}`)),
        )
        .catch(reject)
        .finally(() => socket.terminate());
    });
    socket.once("error", (error) =>
      reject(failure("unavailable", `connecting to ${address}: ${errorMessage(error)}`, error)),
    );
  });
}

/**
 * A process can still write output after its input has closed. Node.js passes this option to the
 * socket, but its types omit it.
 */
const halfOpen = { allowHalfOpen: true };

/**
 * Opens a connection to the API of node `nodeId` at `address`, or to another path that upgrades to a
 * raw stream. Rejects with the node's error message if it refuses.
 */
export async function openEngineConnection(
  address: string,
  identity: TlsIdentity,
  nodeId: string,
  path: string = clusterPaths.engine,
): Promise<Duplex> {
  return await openRawStream(address, identity, path, requireNodeCertificate(nodeId));
}

/**
 * Opens a connection for the API requests of a task to the manager at `address`. Every failure is
 * "unavailable", so that the caller tries the next manager.
 */
export async function openTaskApiConnection(
  address: string,
  identity: TlsIdentity,
  taskId: string,
): Promise<Duplex> {
  const path = `${clusterPaths.taskApi}?${new URLSearchParams({ task: taskId })}`;
  try {
    return await openRawStream(address, identity, path, requireManagerCertificate);
  } catch (error) {
    throw failure("unavailable", errorMessage(error), error);
  }
}

/** Opens a connection to the dashboard or the registry of the manager at `address`. */
export async function openBuiltInConnection(
  address: string,
  identity: TlsIdentity,
  { name, needsLeader }: BuiltInRequest,
): Promise<Duplex> {
  const path = `${clusterPaths.builtIn}?name=${name}&needsLeader=${needsLeader}`;
  return await openRawStream(address, identity, path, requireManagerCertificate);
}

async function openRawStream(
  address: string,
  identity: TlsIdentity,
  path: string,
  checkServerIdentity: typeof requireManagerCertificate,
): Promise<Duplex> {
  const endpoint = toEndpoint(address);
  const operation = `connecting to ${address}`;
  return await new Promise((resolve, reject) => {
    const outgoing = request({
      ...clientOptions(identity, null),
      checkServerIdentity,
      ...endpoint,
      path,
      agent: false,
      ...halfOpen,
      headers: { connection: "Upgrade", upgrade: engineProtocol },
      timeout: connectTimeoutMs,
    });
    outgoing.once("upgrade", (_response, socket: Socket, head: Buffer) => {
      socket.setTimeout(0);
      // Keepalive detects a host that lost power without closing the connection.
      socket.setKeepAlive(true, keepAliveMs);
      if (head.byteLength > 0) socket.unshift(head);
      resolve(socket);
    });
    outgoing.once("response", (response) => {
      readText(response)
        .then((text) => reject(toResponseError(response.statusCode ?? 500, text, operation)))
        .catch(reject);
    });
    outgoing.once("timeout", () => outgoing.destroy(new Error("no answer")));
    outgoing.once("error", (error) => reject(toConnectionError(operation, endpoint.host, error)));
    outgoing.end();
  });
}

function toConnectionError(operation: string, host: string, error: Error): ShoalError {
  const hint = isMeshAddress(host)
    ? '; that address is in the mesh, which "shoal network doctor" tests'
    : "";
  return failure("unavailable", `${operation}: ${errorMessage(error)}${hint}`, error);
}

/**
 * Streams logs from the node at `address` as lines of JSON. Fails if the node sends nothing for
 * `idleMsMax`.
 */
export async function* readLogs(
  address: string,
  identity: TlsIdentity,
  query: URLSearchParams,
  signal: AbortSignal,
  idleMsMax: number = requestTimeoutMs,
): AsyncIterable<string> {
  const endpoint = toEndpoint(address);
  const response = await send(
    {
      ...clientOptions(identity, null),
      ...endpoint,
      path: `${clusterPaths.logs}?${query}`,
      method: "GET",
      signal,
      timeout: idleMsMax,
    },
    null,
    `reading logs from ${address}`,
  );
  if (response.statusCode !== 200) {
    throw toResponseError(
      response.statusCode ?? 500,
      await readText(response),
      `reading logs from ${address}`,
    );
  }
  let partialLine = "";
  response.setEncoding("utf8");
  try {
    for await (const chunk of response) {
      // Disable the timeout while the caller consumes the lines. It must detect only a node that
      // sends nothing.
      response.socket.setTimeout(0);
      const lines = (partialLine + String(chunk)).split("\n");
      partialLine = lines.pop() ?? "";
      // Empty lines are keepalives.
      yield* lines.filter((line) => line !== "");
      response.socket.setTimeout(idleMsMax);
    }
  } catch (error) {
    throw failure("unavailable", `reading logs from ${address}: ${errorMessage(error)}`, error);
  }
}

/**
 * Fetches a blob from the node at `address`. If that node is busy, the result lists other nodes
 * that have the blob. `path` is the digest and its query string.
 */
export async function getBlob(
  address: string,
  identity: TlsIdentity,
  path: string,
  signal: AbortSignal,
): Promise<{ readonly blob: IncomingMessage } | { readonly holders: readonly string[] }> {
  const endpoint = toEndpoint(address);
  const operation = `asking ${address} for an image`;
  const response = await send(
    {
      ...clientOptions(identity, null),
      ...endpoint,
      path: `${clusterPaths.blobs}/${path}`,
      method: "GET",
      agent: blobAgent,
      signal,
    },
    null,
    operation,
  );
  if (response.statusCode === 200) return { blob: response };
  const text = await readText(response);
  if (response.statusCode !== 429)
    throw toResponseError(response.statusCode ?? 500, text, operation);
  const { holders } = JSON.parse(text) as { readonly holders?: unknown };
  return { holders: Array.isArray(holders) ? holders.map(String) : [] };
}

/** Returns true if a server accepts TLS connections at `address`. */
export async function acceptsTls(address: string): Promise<boolean> {
  const endpoint = toEndpoint(address);
  return await new Promise((resolve) => {
    const socket = connectTls({
      ...endpoint,
      rejectUnauthorized: false,
      timeout: connectTimeoutMs,
    });
    const finish = (ok: boolean) => {
      socket.destroy();
      resolve(ok);
    };
    socket.once("secureConnect", () => finish(true));
    socket.once("error", () => finish(false));
    socket.once("timeout", () => finish(false));
  });
}

function clientOptions(identity: TlsIdentity, role: "manager" | null) {
  return {
    secureContext: getSecureContext(identity),
    // An HTTPS agent pools its connections by these three options.
    ca: identity.caPem,
    cert: identity.certificatePem,
    key: identity.keyPem,
    // Certificates contain roles and node IDs instead of hostnames, because addresses may change.
    checkServerIdentity: role === "manager" ? requireManagerCertificate : () => undefined,
  };
}

/**
 * Caches TLS contexts. Parsing the key and certificates costs as much as a handshake, and a node
 * without a leader reconnects repeatedly.
 */
const contexts = new WeakMap<TlsIdentity, SecureContext>();

function getSecureContext(identity: TlsIdentity): SecureContext {
  const { caPem: ca, certificatePem: cert, keyPem: key } = identity;
  const context = contexts.get(identity) ?? createSecureContext({ ca, cert, key });
  contexts.set(identity, context);
  return context;
}

/** Returns a check that rejects every server except the node `nodeId`. */
function requireNodeCertificate(nodeId: string) {
  return (_host: string, certificate: PeerCertificate): Error | undefined =>
    parsePeerIdentity(certificate)?.nodeId === nodeId
      ? undefined
      : failure("unavailable", "another node has this address now");
}

/** Rejects a server whose certificate belongs to this cluster but not to a manager. */
function requireManagerCertificate(host: string, certificate: PeerCertificate): Error | undefined {
  return parsePeerIdentity(certificate)?.role === "manager"
    ? undefined
    : failure("unavailable", `the node at ${host} is not a manager`);
}

function parsePeerIdentity(certificate: PeerCertificate): Identity | null {
  const subject: Partial<Record<"CN" | "OU" | "O", unknown>> = certificate.subject ?? {};
  const stringOrUndefined = (value: unknown) => (typeof value === "string" ? value : undefined);
  return identityFromSubject(
    stringOrUndefined(subject.CN),
    stringOrUndefined(subject.OU),
    stringOrUndefined(subject.O),
  );
}

async function send(
  options: RequestOptions,
  body: unknown,
  operation: string,
): Promise<IncomingMessage> {
  return await new Promise((resolve, reject) => {
    const { timeout = requestTimeoutMs } = options;
    // Use the shorter connect timeout until the connection is established, so that the caller
    // detects an unreachable host sooner.
    let waitMs = Math.min(timeout, connectTimeoutMs);
    const outgoing = request({ agent: false, ...options, timeout: waitMs }, resolve);
    outgoing.once("socket", (socket) => {
      const onConnected = (): void => {
        waitMs = timeout;
        socket.setTimeout(timeout);
      };
      if (outgoing.reusedSocket) onConnected();
      else socket.once("connect", onConnected);
    });
    outgoing.once("timeout", () => outgoing.destroy(new Error(`no answer in ${waitMs} ms`)));
    let hasResponse = false;
    outgoing.once("response", () => {
      hasResponse = true;
    });
    outgoing.once("error", (error: NodeJS.ErrnoException) => {
      // Retry if the server closed an idle connection just as it was being reused.
      if (outgoing.reusedSocket && !hasResponse && error.code === "ECONNRESET") {
        resolve(send(options, body, operation));
      } else reject(toConnectionError(operation, options.host ?? "", error));
    });
    outgoing.end(body === null ? undefined : JSON.stringify(body));
  });
}

async function requestJson(
  options: RequestOptions,
  body: unknown,
  operation: string,
): Promise<unknown> {
  const response = await send(options, body, operation);
  const text = await readText(response);
  if (response.statusCode !== 200)
    throw toResponseError(response.statusCode ?? 500, text, operation);
  try {
    return JSON.parse(text);
  } catch (error) {
    throw failure("internal", `${operation}: the response is not valid JSON`, error);
  }
}

async function readText(response: IncomingMessage): Promise<string> {
  let text = "";
  for await (const chunk of response.setEncoding("utf8")) text += chunk;
  return text;
}

/** Converts a node's error response into a ShoalError, keeping its code if it has one. */
function toResponseError(status: number, text: string, operation: string): Error {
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
  return failure(code, `${operation}: ${message}`);
}
