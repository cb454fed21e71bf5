/** Opens this node's builder, and connects it to the swarm. */

import { join } from "node:path";
import { type Duplex, duplexPair } from "node:stream";
import type { BuildBackend } from "../backend/builds.ts";
import type { BuildHost } from "../features/builds/backend/source-images.ts";
import { BuildLogs } from "../features/builds/node/build-logs.ts";
import { pullImage } from "../features/builds/node/images.ts";
import { serveManager } from "../features/builds/node/serve.ts";
import { openBuilder } from "../image/builder/builder.ts";
import type { BuildRoom } from "../image/builder/confinement.ts";
import { managersAsPeers } from "../image/distribution/peers.ts";
import { needsRelay } from "../image/distribution/relay-source.ts";
import type { RegistryClient } from "../image/registry-client/client.ts";
import { findPeers } from "../image/store/content/peer-images.ts";
import { openEngineConnection } from "../io/cluster/client.ts";
import type { HostInfo } from "../io/host/info.ts";
import type { Clock } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import { dialNode } from "../membership/advertised-addresses.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import { normalizePlatform } from "../specs/image/platform.ts";
import { clusterPaths } from "../wire/session.ts";
import { readScarcerSpace } from "./adapters/disk-usage/measure.ts";
import { HostSupplies } from "./conditions/host-supplies.ts";
import type { Config } from "./config/config.ts";
import type { Housekeeping } from "./housekeeping/housekeeping.ts";
import { listRegistryHosts } from "./image-host.ts";
import type { ImageSources } from "./image-sources.ts";
import type { NodeEngine } from "./open-engine.ts";

export interface BuildsOptions {
  readonly config: Config;
  readonly host: HostInfo;
  readonly nodeEngine: NodeEngine;
  readonly sources: ImageSources;
  readonly registries: RegistryClient;
  readonly housekeeping: Pick<
    Housekeeping,
    "cacheMounts" | "makeRoom" | "collectIfLow" | "watchRemovals"
  >;
  /** Adds the builds to the node's metrics. */
  readonly count: (builder: BuildBackend) => BuildBackend;
  readonly swarm: () => SwarmNode;
  readonly clock: Clock;
  readonly log: Log;
}

export interface NodeBuilds {
  readonly builder: BuildBackend;
  /** Accepts a manager's connection. */
  serve(connection: Duplex): void;
  readonly host: BuildHost;
}

export async function openBuilds(options: BuildsOptions): Promise<NodeBuilds> {
  const { config, host, sources, registries, housekeeping, swarm, clock, log } = options;
  const { cacheMounts } = housekeeping;
  const { native, retryingNative, images, engine, records } = options.nodeEngine;
  const platform = normalizePlatform({ os: "linux", architecture: host.architecture, variant: "" });
  const room = { ...measureRoom(config), collectIfLow: () => housekeeping.collectIfLow() };
  const common = { images, platform, cacheMounts, clock, log };
  const builder = options.count(
    await openBuilder({
      ...common,
      native: retryingNative,
      control: engine.control,
      userNamespaces: engine.userNamespaces,
      container: (id) => engine.get(id),
      containers: () => engine.list(),
      containerDirectory: records.containerDirectory,
      dataRoot: config.dataRoot,
      pull: (request) => sources.registry.pull(request),
      downloader: registries.downloader,
      room,
    }),
  );
  const managers = managersAsPeers(swarm);
  const listAddresses = (nodeIds: readonly string[]) => {
    const nodes = swarm().managerOrNull()?.store.view().table("nodes");
    const named = nodeIds.flatMap((id) => nodes?.get(id) ?? []);
    return [
      ...new Set([
        ...named.map((node) => dialNode(swarm().state(), node)),
        ...managers.addresses(),
      ]),
    ];
  };
  const buildLogs = new BuildLogs(join(config.dataRoot, "build-logs"), clock, log);
  const serve = (connection: Duplex) =>
    void serveManager(
      {
        ...common,
        builder,
        buildLogs,
        client: registries,
        capabilities: {
          cpus: host.cpus,
          cgroupVersion: native.identity?.cgroup === "v2" ? "2" : "1",
        },
        readDisk: room.readDisk,
        makeRoom: (bytes) => housekeeping.makeRoom(bytes),
        watchRemovals: (listener) => housekeeping.watchRemovals(listener),
        needsRelay: (error) => needsRelay(swarm(), error),
        findPeers: (imageId, nodeIds, signal, onRefused, copy) =>
          findPeers(
            { ...managers, addresses: () => listAddresses(nodeIds), onRefused, copy },
            imageId,
            signal,
          ),
      },
      connection,
    );
  const ownId = () => swarm().state()?.nodeId ?? "";
  return {
    builder,
    serve,
    host: {
      ownId,
      buildLogs,
      async connect(node) {
        if (node.id !== ownId()) {
          const address = dialNode(swarm().state(), node);
          return await openEngineConnection(
            address,
            swarm().identity(),
            node.id,
            clusterPaths.builder,
          );
        }
        const [near, far] = duplexPair();
        serve(far);
        return near;
      },
      findImage: sources.findImage,
      listRegistryHosts: (view) => listRegistryHosts(config, view),
      pullImage: (image, access, signal) =>
        pullImage({ images, client: registries }, image, access, { signal, setsTag: false }),
      clock,
      log,
    },
  };
}

function measureRoom({ cgroupParent, dataRoot }: Config): Omit<BuildRoom, "collectIfLow"> {
  const supplies = new HostSupplies(cgroupParent);
  return {
    freeMemoryBytes: () => supplies.memory()?.free ?? 0,
    freeSwapBytes: () => supplies.freeSwapBytes(),
    freeProcessIds: () => supplies.processIds()?.free ?? Number.POSITIVE_INFINITY,
    readDisk: () => readScarcerSpace(dataRoot),
    hasReachedProcessLimit: (containerId) => supplies.countRefusedForks(containerId) > 0,
  };
}
