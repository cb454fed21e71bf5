/** This node's answers on the cluster's port: as a manager where it is one, its tasks' logs always. */

import type { ImageNameServer } from "../image/store/content/image-names.ts";
import type { ClusterHandlers } from "../io/cluster/listener.ts";
import { createWebSocketChannel } from "../io/cluster/ws-channel.ts";
import { failure } from "../lib/errors.ts";
import type { Manager } from "../manager/manager.ts";
import { getNodeRights } from "../manager/node-rights.ts";
import type { NodeRightsReply } from "../wire/node-rights.ts";
import type { JoinRequest, RenewRequest, ToAgent, ToManager } from "../wire/session.ts";
import type { OpenedManager } from "./open-manager.ts";

/** Handlers over whatever this node is when it is asked. */
export function clusterHandlers(parts: {
  readonly caPem: () => string;
  readonly parts: () => OpenedManager | null;
  /** `host:port` of another manager that this node knows. */
  readonly anyManager: () => string | null;
  readonly taskLogs: ClusterHandlers["logs"];
  readonly blobs: ClusterHandlers["blobs"];
  readonly imageNames: ImageNameServer;
  readonly engine: ClusterHandlers["engine"];
  readonly networkCheck: ClusterHandlers["networkCheck"];
}): Omit<ClusterHandlers, "access"> {
  function managerHere(): Manager {
    const manager = parts.parts()?.manager;
    if (manager === undefined)
      throw failure("unavailable", "this node is not a manager; ask another one");
    return manager;
  }

  return {
    ca() {
      // A manager knows of a new root before its own node trusts it, and tokens pin the new one at once.
      const [cluster] = parts.parts()?.manager.store.view().table("clusters").all() ?? [];
      return { certificatePem: cluster?.rootCa.certificatePem ?? parts.caPem() };
    },
    join: (body: unknown, seen: string) => managerHere().join(body as JoinRequest, seen),
    renew: (body: unknown, peer: Parameters<Manager["renew"]>[1]) =>
      managerHere().renew(body as RenewRequest, peer),
    attachments: async (body: unknown, peer: Parameters<Manager["renew"]>[1]) =>
      await managerHere().attachment(body, peer),
    session(
      socket: Parameters<typeof createWebSocketChannel>[0],
      peer: Parameters<Manager["renew"]>[1],
      address: string,
    ) {
      const channel = createWebSocketChannel<ToAgent, ToManager>(socket);
      const manager = parts.parts()?.manager;
      if (manager === undefined) {
        channel.send({ kind: "goodbye", reason: "not-leader", leader: parts.anyManager() });
        channel.close("not a manager");
      } else manager.acceptSession(parts.imageNames.wrapChannel(channel), peer, address);
    },
    relay(socket, peer) {
      const manager = parts.parts()?.manager;
      if (manager === undefined) socket.close(1013, "not a manager");
      else manager.acceptRelay(createWebSocketChannel(socket), peer);
    },
    raft(socket: Parameters<typeof createWebSocketChannel>[0]) {
      const transport = parts.parts()?.transport;
      if (transport === undefined) socket.close(1013, "not a manager");
      else transport.accept(socket);
    },
    logs: parts.taskLogs,
    blobs: parts.blobs,
    isLastKnownKey(nodeId: string, key: string) {
      const node = parts.parts()?.manager.store.view().table("nodes").get(nodeId);
      return node?.description?.certificate?.key === key;
    },
    engine: parts.engine,
    networkCheck: parts.networkCheck,
    async nodeRights(nodeId: string): Promise<NodeRightsReply> {
      const { raft, store } = managerHere();
      await raft.linearize();
      return { rights: getNodeRights(store.view(), nodeId) };
    },
  };
}
