/**
 * Handles requests on the cluster port. Manager requests are served only while this node is a
 * manager. Other requests, such as task logs, are always served.
 */

import type { ImageNameServer } from "../io/cluster/image-names.ts";
import type { ClusterHandlers } from "../io/cluster/listener.ts";
import { createWebSocketChannel } from "../io/cluster/ws-channel.ts";
import { failure } from "../lib/errors.ts";
import { findImageHolders, findNearImageSources } from "../manager/control/image-holders.ts";
import type { Manager } from "../manager/manager.ts";
import { getNodeRights } from "../manager/node-rights.ts";
import type { NodeRightsReply } from "../wire/node-rights.ts";
import type { JoinRequest, RenewRequest, ToAgent, ToManager } from "../wire/session.ts";
import type { OpenedManager } from "./open-manager.ts";

/** Creates the handlers. Each one checks the node's role at the time of the request. */
export function createClusterHandlers(options: {
  readonly caPem: () => string;
  readonly openedManager: () => OpenedManager | null;
  /** Returns the `host:port` of another known manager. */
  readonly anyManager: () => string | null;
  readonly taskLogs: ClusterHandlers["logs"];
  readonly blobs: ClusterHandlers["blobs"];
  readonly imageNames: ImageNameServer;
  readonly engine: ClusterHandlers["engine"];
  readonly builder: ClusterHandlers["builder"];
  readonly taskApi: ClusterHandlers["taskApi"];
  readonly builtIn: ClusterHandlers["builtIn"];
  readonly volumeCopy: ClusterHandlers["volumeCopy"];
  readonly logArchive: ClusterHandlers["logArchive"];
  readonly networkCheck: ClusterHandlers["networkCheck"];
  readonly disk: ClusterHandlers["disk"];
  readonly history: ClusterHandlers["history"];
  readonly registryLogins: ClusterHandlers["registryLogins"];
  readonly usedImages: ClusterHandlers["usedImages"];
  readonly snapshots: ClusterHandlers["snapshots"];
  readonly volumeFiles: ClusterHandlers["volumeFiles"];
  readonly volumes: ClusterHandlers["volumes"];
}): Omit<ClusterHandlers, "access"> {
  function requireManager(): Manager {
    const manager = options.openedManager()?.manager;
    if (manager === undefined)
      throw failure("unavailable", "this node is not a manager; ask another one");
    return manager;
  }

  return {
    ca() {
      // Prefer the root from the store. A manager learns of a new root before its own node trusts
      // it, and tokens pin the new root immediately.
      const [cluster] = options.openedManager()?.manager.store.view().table("clusters").all() ?? [];
      return { certificatePem: cluster?.rootCa.certificatePem ?? options.caPem() };
    },
    join: (body: unknown, remoteAddress: string) =>
      requireManager().join(body as JoinRequest, remoteAddress),
    renew: (body: unknown, peer: Parameters<Manager["renew"]>[1]) =>
      requireManager().renew(body as RenewRequest, peer),
    attachments: async (body: unknown, peer: Parameters<Manager["renew"]>[1]) =>
      await requireManager().handleAttachment(body, peer),
    session(
      socket: Parameters<typeof createWebSocketChannel>[0],
      peer: Parameters<Manager["renew"]>[1],
      address: string,
    ) {
      const channel = createWebSocketChannel<ToAgent, ToManager>(socket);
      const manager = options.openedManager()?.manager;
      if (manager === undefined) {
        channel.send({ kind: "goodbye", reason: "not-leader", leader: options.anyManager() });
        channel.close("not a manager");
      } else manager.acceptSession(options.imageNames.wrapChannel(channel), peer, address);
    },
    relay(socket, peer) {
      const manager = options.openedManager()?.manager;
      if (manager === undefined) socket.close(1013, "not a manager");
      else manager.acceptRelay(createWebSocketChannel(socket), peer);
    },
    raft(socket: Parameters<typeof createWebSocketChannel>[0]) {
      const transport = options.openedManager()?.transport;
      if (transport === undefined) socket.close(1013, "not a manager");
      else transport.accept(socket);
    },
    logs: options.taskLogs,
    blobs: options.blobs,
    async isLastKnownKey(nodeId: string, key: string) {
      // Only current rows show whether the key has been replaced or the node removed.
      const { raft, store } = requireManager();
      await raft.linearize();
      return store.view().table("nodes").get(nodeId)?.description?.certificate?.key === key;
    },
    engine: options.engine,
    builder: options.builder,
    taskApi: options.taskApi,
    builtIn: options.builtIn,
    volumeCopy: options.volumeCopy,
    logArchive: options.logArchive,
    networkCheck: options.networkCheck,
    disk: options.disk,
    history: options.history,
    registryLogins: options.registryLogins,
    usedImages: options.usedImages,
    snapshots: options.snapshots,
    volumeFiles: options.volumeFiles,
    volumes: options.volumes,
    imageHolders: (image, nodeId, isNear) =>
      (isNear ? findNearImageSources : findImageHolders)(
        requireManager().store.view(),
        image,
        nodeId,
      ),
    async nodeRights(nodeId: string): Promise<NodeRightsReply> {
      const { raft, store } = requireManager();
      await raft.linearize();
      return { rights: getNodeRights(store.view(), nodeId) };
    },
  };
}
