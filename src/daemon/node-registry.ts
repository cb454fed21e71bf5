/** The registry of a node: its server, when the settings ask for one, and a manager's part in keeping what was pushed to any of them. */

import { readFile } from "node:fs/promises";
import { resolve } from "node:path";
import { managersAsPeers } from "../image/distribution/peers.ts";
import type { ImageStore } from "../image/format/image-store.ts";
import type { RegistryClient } from "../image/registry-client/client.ts";
import { hubDomain } from "../image/registry-client/endpoints.ts";
import { Repository } from "../image/registry-client/repository.ts";
import { HubCopies } from "../image/registry-server/hub-copies.ts";
import { Passwords } from "../image/registry-server/passwords.ts";
import { HostedRegistry } from "../image/registry-server/registry.ts";
import type { Repositories } from "../image/registry-server/repositories.ts";
import { RegistryRoutes } from "../image/registry-server/routes.ts";
import { openRegistryServer, type ServerCertificate } from "../image/registry-server/server.ts";
import { type ManagerAccess, SwarmCopies } from "../image/registry-server/swarm-copies.ts";
import { Uploads } from "../image/registry-server/uploads.ts";
import { findPeers } from "../image/store/content/peer-images.ts";
import { outsideFaultScopes } from "../io/faults/fault-scope.ts";
import type { Clock } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import { commit } from "../manager/control/commit.ts";
import { retryOnConflict } from "../manager/control/retry-on-conflict.ts";
import type { Manager } from "../manager/manager.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import type { Config, RegistryConfig } from "./config/config.ts";

export interface NodeRegistryOptions {
  readonly config: Pick<Config, "registry" | "dataRoot">;
  readonly repositories: Repositories;
  readonly images: ImageStore;
  readonly client: RegistryClient;
  readonly swarm: SwarmNode;
  readonly clock: Clock;
  readonly log: Log;
}

/** Opens it; resolves to what closes it. */
export async function openNodeRegistry(options: NodeRegistryOptions): Promise<() => Promise<void>> {
  const { config, repositories, images, swarm, clock, log } = options;
  const closing = new AbortController();
  const { signal } = closing;
  const peers = managersAsPeers(() => swarm);
  const copies = new SwarmCopies({
    repositories,
    blobs: images.blobs,
    clock,
    log,
    signal,
    manager: () => managerAccess(swarm),
    sources: (digest, asking) => findPeers(peers, digest, asking),
    serves: config.registry !== null,
  });
  const follow = (manager: Manager | null) => {
    if (manager === null || signal.aborted) return;
    const unwatch = manager.store.watch(({ changes }) => {
      if (signal.aborted) unwatch();
      const concerns = changes.some(
        ({ table }) => table === "hostedManifests" || table === "nodes",
      );
      if (concerns) void copies.sync();
    });
    void copies.sync();
  };
  swarm.onManager(follow);
  follow(swarm.managerOrNull());
  const server = config.registry && (await openServer(options, config.registry, copies, signal));
  return async () => {
    closing.abort();
    await server?.close();
  };
}

async function openServer(
  { config: { dataRoot }, repositories, images, client, swarm, clock, log }: NodeRegistryOptions,
  { host, port, ...where }: RegistryConfig,
  copies: SwarmCopies,
  signal: AbortSignal,
) {
  const { blobs } = images;
  const parts = { repositories, blobs, clock };
  const source = (path: string) => {
    const reference = { domain: hubDomain, path, tag: null, digest: null };
    return new Repository(client, reference, null, images);
  };
  const origin = where.pullThrough ? new HubCopies({ ...parts, source, log, signal }) : null;
  const uploads = new Uploads(dataRoot);
  const registry = new HostedRegistry({ ...parts, uploads, origin, swarm: copies });
  const passwords = where.passwords === null ? null : new Passwords(resolve(where.passwords));
  const certificate = await certificateOf({ host, ...where }, swarm);
  const server = await openRegistryServer({
    host,
    port,
    certificate,
    passwords,
    registry,
    clock,
    log,
    routes: new RegistryRoutes(registry, uploads, blobs),
  });
  if (passwords === null && certificate !== null) {
    log.warn({ host, port }, "the registry has no registry-htpasswd: who reaches it may push");
  }
  log.info({ host, port, tls: certificate !== null }, "registry open");
  return server;
}

async function certificateOf(
  { tls, host }: Pick<RegistryConfig, "tls" | "host">,
  swarm: SwarmNode,
): Promise<(() => ServerCertificate | null) | null> {
  if (tls !== null) {
    const read = (path: string) => readFile(path, "utf8");
    const pair = { certificatePem: await read(tls.cert), keyPem: await read(tls.key) };
    return () => pair;
  }
  // Clients of docker ask a registry on loopback without TLS, too.
  if (/^(?:127\.|localhost$|::1$)/.test(host)) return null;
  return () => (swarm.state() === null ? null : swarm.identity());
}

/** Null while this node is no manager. */
function managerAccess(swarm: SwarmNode): ManagerAccess | null {
  const manager = swarm.managerOrNull();
  const state = swarm.state();
  if (manager === null || state === null) return null;
  const view = async () => {
    await manager.raft.linearize();
    return manager.store.view();
  };
  // A fault in Raft or the store must stop the daemon, also when a request to the registry led to it.
  return outsideFaultScopes<ManagerAccess>({
    swarmId: state.clusterId,
    nodeId: state.nodeId,
    view,
    async change(decide) {
      await retryOnConflict(
        async () => decide(await view()),
        async (group) => {
          if (group.length > 0) await commit(manager.raft, group, "of a registry");
        },
      );
    },
  });
}
