/**
 * Tests authorization on the cluster port. A real listener on loopback receives requests with
 * certificates of each role, with no certificate, and with one from another cluster.
 */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { silentLog } from "../../lib/log.ts";
import type { NodeRole } from "../../model/node.ts";
import { pingIntervalMs } from "../../wire/limits.ts";
import type { ToAgent, ToManager } from "../../wire/session.ts";
import { clusterPaths } from "../../wire/session.ts";
import { findFreePort } from "../testing/free-port.ts";
import { certificateAuthority, createNodeKey } from "./certificates.ts";
import {
  fetchRoot,
  openSession,
  openSocket,
  readLogs,
  requestHistory,
  requestJoin,
  requestRenewal,
} from "./client.ts";
import { type ClusterListener, listenForCluster, type TlsIdentity } from "./listener.ts";
import { createWebSocketChannel } from "./ws-channel.ts";

const now = Date.now() as InstantMs;
const clusterId = "c".repeat(25);
let root: Awaited<ReturnType<typeof certificateAuthority.createRoot>>;
let listener: ClusterListener;
let address: string;
const longLine = `${"x".repeat(64 * 1024)}\n`;
/** Makes the followed logs emit more lines. */
let emitMoreLogs: () => void = () => {};
const spoken = new Promise<void>((resolve) => {
  emitMoreLogs = resolve;
});

async function identity(
  role: NodeRole,
  nodeId: string,
  ca = root,
  cluster = clusterId,
): Promise<TlsIdentity> {
  const key = await createNodeKey();
  const certificatePem = await certificateAuthority.sign(
    ca,
    key.csrPem,
    { nodeId, clusterId: cluster, role },
    3_600_000,
    now,
  );
  return { caPem: ca.certificatePem, certificatePem, keyPem: key.keyPem };
}

beforeAll(async () => {
  root = await certificateAuthority.createRoot(now);
  // Find a free port first, because the listener does not expose the actual port if it is given
  // port 0.
  const port = await findFreePort();
  address = `127.0.0.1:${port}`;
  listener = await listenForCluster(
    "127.0.0.1",
    port,
    await identity("manager", "m1"),
    clusterId,
    {
      ca: () => ({ certificatePem: root.certificatePem }),
      join: async (body, seen) => ({ body, seen }),
      renew: async (_body, peer) => ({ nodeId: peer.nodeId }),
      attachments: async () => ({}),
      session: (socket, peer) => {
        const channel = createWebSocketChannel<ToAgent, ToManager>(socket);
        channel.onMessage(() =>
          channel.send({ kind: "welcome", session: peer.nodeId, heartbeatMs: 1 }),
        );
      },
      raft: (socket) => socket.close(),
      logs: async function* (query) {
        yield "before\n";
        for (let left = Number(query.get("more")); left > 0; left--) yield longLine;
        await spoken;
        yield "after\n";
      },
      blobs: async (digest, query, asker, response) => {
        response.end(`${digest} ${query} ${asker}`);
      },
      isLastKnownKey: () => false,
      taskApi: () => {},
      builtIn: () => () => {},
      volumeCopy: () => {},
      builder: () => {},
      logArchive: {
        acceptManager: (socket) => socket.destroy(),
        acceptCopies: (socket) => socket.destroy(),
      },
      networkCheck: async () => ({}),
      disk: async () => ({}),
      registryLogins: async () => ({ logins: [] }),
      history: async () => ({}),
      usedImages: async () => ({ uses: [] }),
      snapshots: async () => [],
      volumeFiles: async (_body, response) => void response.end(),
      volumes: async () => ({}),
      engine: () => {},
      relay: (socket) => socket.close(),
      nodeRights: async () => ({}),
      imageHolders: () => [],
      access: {
        async check({ nodeId }) {
          if (nodeId === "removed") throw failure("forbidden", "was removed from the cluster");
        },
        onChange: () => () => {},
      },
    },
    silentLog,
  );
});
afterAll(async () => {
  await listener.close();
});

test("the CA is fetched without a certificate and pinned by its digest", async () => {
  expect(await fetchRoot(address, root.digest)).toBe(root.certificatePem);
  await expect(fetchRoot(address, "0".repeat(50))).rejects.toThrow(
    "remote CA does not match fingerprint",
  );
});

test("joining needs no client certificate, but the manager's must be issued by the pinned CA", async () => {
  const request = {
    token: "t",
    csrPem: "c",
    availability: "active",
    clusterAddress: "a",
    hostname: "h",
  } as const;
  expect(await requestJoin(address, root.certificatePem, request)).toMatchObject({
    seen: "127.0.0.1",
  });
  const other = await certificateAuthority.createRoot(now);
  await expect(requestJoin(address, other.certificatePem, request)).rejects.toThrow(
    /certificate|signature/,
  );
});

test("a worker's certificate opens a session but no manager-only path", async () => {
  const worker = await identity("worker", "w1");
  const channel = await openSession(address, worker);
  const welcome = await new Promise<ToAgent>((resolve) => {
    channel.onMessage(resolve);
    channel.send({ kind: "heartbeat", sequence: 1 });
  });
  expect(welcome).toMatchObject({ kind: "welcome", session: "w1" });
  channel.close("done");
  await expect(openSocket(address, clusterPaths.raft, worker)).rejects.toThrow(
    "needs a manager's certificate",
  );
  expect(await requestRenewal(address, worker, "csr")).toEqual({ nodeId: "w1" });
});

test("a manager's certificate opens the Raft connection", async () => {
  const socket = await openSocket(address, clusterPaths.raft, await identity("manager", "m2"));
  expect(socket.readyState).toBe(socket.OPEN);
  socket.terminate();
});

test("certificates from another root, another cluster and a removed node are rejected", async () => {
  const foreign = await certificateAuthority.createRoot(now);
  const forged = { ...(await identity("manager", "m3", foreign)), caPem: root.certificatePem };
  await expect(openSocket(address, clusterPaths.raft, forged)).rejects.toThrow(
    "a certificate of this cluster is needed",
  );
  const other = await identity("manager", "m3", root, "d".repeat(25));
  await expect(openSocket(address, clusterPaths.raft, other)).rejects.toThrow(
    "belongs to another cluster",
  );
  await expect(openSession(address, await identity("worker", "removed"))).rejects.toThrow(
    "was removed from the cluster",
  );
});

test("requests for the history share a connection, but only with the same node", async () => {
  const sockets: Socket[] = [];
  const note = (message: unknown) => sockets.push((message as { socket: Socket }).socket);
  subscribe("http.server.request.start", note);
  onTestFinished(() => void unsubscribe("http.server.request.start", note));
  const manager = await identity("manager", "m2");
  const ask = (nodeId: string) => requestHistory(address, manager, nodeId, { kind: "inventory" });
  await ask("m1");
  await ask("m1");
  expect(sockets).toHaveLength(2);
  expect(sockets[1]).toBe(sockets[0]);
  // The HTTP server's own limit for an idle connection is shorter than a minute.
  expect(sockets[0]?.timeout).toBe(0);
  await expect(ask("m3")).rejects.toThrow("another node has this address now");
  sockets[0]?.destroy();
  await expect(ask("m1")).resolves.toEqual({});
});

test("a followed log stays open if it is idle for a long time, or if its reader is slow", async () => {
  const manager = await identity("manager", "m2");
  const never = new AbortController().signal;
  const silentMsMax = 2 * pingIntervalMs;
  const follow = async (more: number) => {
    const query = new URLSearchParams({ more: String(more) });
    const lines = readLogs(address, manager, query, never, silentMsMax)[Symbol.asyncIterator]();
    expect((await lines.next()).value).toBe("before");
    return lines;
  };
  // The second log produces more data than all intermediate buffers can hold.
  const [silent, unread] = await Promise.all([follow(0), follow(400)]);
  const after = silent.next();
  await new Promise((resolve) => setTimeout(resolve, silentMsMax + pingIntervalMs));
  emitMoreLogs();
  expect((await after).value).toBe("after");
  expect((await silent.next()).done).toBe(true);
  for (let left = 400; left > 0; left--) expect((await unread.next()).value).toHaveLength(65_536);
  expect((await unread.next()).value).toBe("after");
});
