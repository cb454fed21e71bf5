/**
 * Runs the node's built-in registry server, if it is enabled. On managers, it also replicates the
 * images that were pushed to any node's registry.
 */

import { readFile } from "node:fs/promises";
import { resolve } from "node:path";
import {
  createRegistryUsers,
  type RegistryUserOptions,
} from "../features/access/node/registry-users.ts";
import { managersAsPeers } from "../image/distribution/peers.ts";
import type { RegistryClient } from "../image/registry-client/client.ts";
import { hubDomain } from "../image/registry-client/endpoints.ts";
import { Repository } from "../image/registry-client/repository.ts";
import { HubCopies } from "../image/registry-server/hub-copies.ts";
import { Passwords } from "../image/registry-server/passwords.ts";
import { HostedRegistry } from "../image/registry-server/registry.ts";
import type { Repositories } from "../image/registry-server/repositories.ts";
import { RegistryRoutes } from "../image/registry-server/routes.ts";
import {
  openRegistryServer,
  type RegistryServer,
  type ServerCertificate,
} from "../image/registry-server/server.ts";
import { type ManagerAccess, SwarmCopies } from "../image/registry-server/swarm-copies.ts";
import { Uploads } from "../image/registry-server/uploads.ts";
import { findPeers } from "../image/store/content/peer-images.ts";
import { outsideFaultScopes } from "../io/faults/fault-scope.ts";
import { systemClock } from "../io/host/system-clock.ts";
import { systemRandom } from "../io/host/system-random.ts";
import type { Clock } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import { commit } from "../manager/control/commit.ts";
import { retryOnConflict } from "../manager/control/retry-on-conflict.ts";
import type { Manager } from "../manager/manager.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import type { ImageStore } from "../specs/image/image-store.ts";
import type { Config, RegistryConfig } from "./config/config.ts";

export interface NodeRegistryOptions {
  readonly config: Pick<Config, "registry" | "dataRoot">;
  readonly repositories: Repositories;
  readonly images: ImageStore;
  readonly client: RegistryClient;
  readonly swarm: SwarmNode;
  readonly users: Pick<RegistryUserOptions, "access" | "audit" | "host">;
  readonly clock: Clock;
  readonly log: Log;
}

export async function openNodeRegistry(options: NodeRegistryOptions): Promise<RegistryServer> {
  const { config, repositories, images, swarm, clock, log } = options;
  const abortController = new AbortController();
  const { signal } = abortController;
  const peers = managersAsPeers(() => swarm);
  const copies = new SwarmCopies({
    repositories,
    blobs: images.blobs,
    clock,
    log,
    signal,
    manager: () => managerAccess(swarm),
    sources: (digest, requestSignal) => findPeers(peers, digest, requestSignal),
    servesClients: config.registry !== null,
  });
  const follow = (manager: Manager | null) => {
    if (manager === null || signal.aborted) return;
    const unwatch = manager.store.watch(({ changes }) => {
      if (signal.aborted) unwatch();
      const isRelevant = changes.some(
        ({ table }) => table === "hostedManifests" || table === "nodes",
      );
      if (isRelevant) void copies.sync();
    });
    void copies.sync();
  };
  swarm.onManager(follow);
  follow(swarm.managerOrNull());
  const server = config.registry && (await openServer(options, config.registry, copies, signal));
  return {
    serveConnection: server?.serveConnection ?? null,
    async close() {
      abortController.abort();
      await server?.close();
    },
  };
}

async function openServer(
  {
    config: { dataRoot },
    repositories,
    images,
    client,
    swarm,
    users,
    clock,
    log,
  }: NodeRegistryOptions,
  { host, port, ...settings }: RegistryConfig,
  copies: SwarmCopies,
  signal: AbortSignal,
) {
  const { blobs } = images;
  const dependencies = { repositories, blobs, clock };
  const source = (path: string) => {
    const reference = { domain: hubDomain, path, tag: null, digest: null };
    return new Repository(client, reference, null, images);
  };
  const origin = settings.pullThrough
    ? new HubCopies({ ...dependencies, source, log, signal })
    : null;
  const uploads = new Uploads(dataRoot);
  const registry = new HostedRegistry({ ...dependencies, uploads, origin, swarm: copies });
  const passwords = settings.passwords === null ? null : new Passwords(resolve(settings.passwords));
  const certificate = await createCertificateProvider({ host, ...settings }, swarm);
  const server = await openRegistryServer({
    host,
    port,
    certificate,
    passwords,
    users: createRegistryUsers({
      ...users,
      repositories,
      view: () => swarm.managerOrNull()?.store.view() ?? null,
      clock,
    }),
    registry,
    clock,
    log,
    routes: new RegistryRoutes(registry, uploads, blobs),
  });
  if (passwords === null && certificate !== null) {
    log.warn(
      { host, port },
      "registry-htpasswd is not set: anyone who can reach the registry may push",
    );
  }
  log.info({ host, port, tls: certificate !== null }, "registry listening");
  return server;
}

async function createCertificateProvider(
  { tls, host }: Pick<RegistryConfig, "tls" | "host">,
  swarm: SwarmNode,
): Promise<(() => ServerCertificate | null) | null> {
  if (tls !== null) {
    const read = (path: string) => readFile(path, "utf8");
    const pair = { certificatePem: await read(tls.cert), keyPem: await read(tls.key) };
    return () => pair;
  }
  // Docker clients also use plain HTTP for a registry on loopback.
  if (/^(?:127\.|localhost$|::1$)/.test(host)) return null;
  return () => (swarm.state() === null ? null : swarm.identity());
}

/** Returns null if this node is not a manager. */
function managerAccess(swarm: SwarmNode): ManagerAccess | null {
  const manager = swarm.managerOrNull();
  const state = swarm.state();
  if (manager === null || state === null) return null;
  const view = async () => {
    await manager.raft.linearize();
    return manager.store.view();
  };
  // An unexpected error in Raft or the store must stop the daemon, even if a registry request
  // triggered it.
  return outsideFaultScopes<ManagerAccess>({
    swarmId: state.clusterId,
    nodeId: state.nodeId,
    view,
    async change(decide) {
      await retryOnConflict(
        { clock: systemClock, random: systemRandom },
        async () => decide(await view()),
        async (group) => {
          if (group.length > 0) await commit(manager.raft, group, "of a registry");
        },
      );
    },
  });
}
