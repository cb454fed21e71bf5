/**
 * Creates this node's worker agent on top of the engine and the node's networks. A new agent is
 * opened for each swarm that the node joins.
 */

import { join } from "node:path";
import type { Duplex } from "node:stream";
import { createVolumeContent } from "../engine/adapters/containers/volume-content.ts";
import type { Engine } from "../engine/engine.ts";
import type { FeatureHosts } from "../features/agent-parts.ts";
import { createAgentParts } from "../features/agent-parts.ts";
import type { TaskPortForwarder } from "../features/console/node/port-forwarder.ts";
import type { StackHost } from "../features/expiry/node/agent-part.ts";
import type { HttpProxy } from "../features/http/node/proxy.ts";
import { withProxy } from "../features/http/node/with-proxy.ts";
import type { NodeLogs } from "../features/logs/node/node-logs.ts";
import type { Rebooter } from "../features/maintenance/node/rebooter.ts";
import type { NodeMesh } from "../features/mesh/node/node-mesh.ts";
import { createTaskSources } from "../features/scaling/node/adapters/task-sources.ts";
import { createSleepHost } from "../features/sleep/node/adapters/core-host.ts";
import { createResticStore } from "../features/volumes/backup/adapters/restic-store.ts";
import { createDirectorySource } from "../features/volumes/files/adapters/directory-source.ts";
import {
  createFileServer,
  type FileServer,
} from "../features/volumes/files/adapters/file-server.ts";
import { parseBackupRepository } from "../features/volumes/model/backup-repository.ts";
import type { BackupSnapshot } from "../features/volumes/model/backup-snapshot.ts";
import { DiskVolumeHost } from "../features/volumes/node/adapters/volume-host.ts";
import { handleVolumeRequest } from "../features/volumes/node/adapters/volume-requests.ts";
import { findHolder, listStandbyImages } from "../features/volumes/node/agent-part.ts";
import { openEngineConnection } from "../io/cluster/client.ts";
import type { TlsIdentity } from "../io/cluster/listener.ts";
import { createLoadMeter } from "../io/host/load.ts";
import type { Clock } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { AgentHandle, AgentOptions } from "../membership/agent-contract.ts";
import type { Container } from "../model/container.ts";
import type { Network } from "../model/network.ts";
import type { Proxies } from "../model/proxies.ts";
import type { NodeNetworks } from "../overlay-net/node/node-networks.ts";
import type { TaskImages } from "../specs/image/task-images.ts";
import type { SnapshotsRequest } from "../wire/backups.ts";
import type { NativeCore } from "../wire/native-core.ts";
import { type AssignedTask, clusterPaths } from "../wire/session.ts";
import type { VolumeProbe, VolumeRequest } from "../wire/volumes.ts";
import { readListeners, waitForNoClients } from "../worker/adapters/clients.ts";
import { watchReadiness } from "../worker/adapters/readiness.ts";
import { openWorkerDb } from "../worker/adapters/worker-db.ts";
import { type Agent, createAgent } from "../worker/agent.ts";
import { createEngineExecutor, type TaskSocketProvider } from "../worker/engine-executor.ts";
import type { ConditionMonitor } from "./conditions/monitor.ts";
import { afterFirstPaths, openMesh } from "./open-mesh.ts";

export interface WorkerOpener {
  /**
   * Opens the worker's database and creates the agent. If the database is corrupt, the error
   * includes its path.
   */
  openAgent(options: AgentOptions): Promise<AgentHandle>;
  /** Returns the networks of this node's tasks. */
  networks(): Promise<readonly Network[]>;
  findTask(taskId: string): AssignedTask | undefined;
  /** Returns true while the node has a session with the leader. */
  isConnected(): boolean;
  /** Returns the `host:port` at which other nodes connect to this one in the mesh, or null. */
  meshAddress(): string | null;
  /** Sends the node's description to the managers if it has changed. */
  refreshDescription(): void;
  /** Serves a connection from a node that copies a managed volume. */
  serveVolumeCopy(connection: Duplex, peerNodeId: string): void;
  handleVolumeRequest(request: VolumeRequest): Promise<VolumeProbe>;
  readonly serveVolumeFiles: FileServer;
  /** Returns the IDs of the images that the tasks on this node's standby copies would need. */
  listStandbyImageIds(): readonly string[];
  /** Lists the snapshots of a volume in a backup repository. */
  listSnapshots(request: SnapshotsRequest): Promise<readonly BackupSnapshot[]>;
}

/** Nothing runs until the agent returned by openAgent() is started. */
export function createWorkerOpener(dependencies: {
  readonly conditions: ConditionMonitor;
  readonly networks: NodeNetworks;
  readonly httpProxy: HttpProxy;
  readonly rebooter: Rebooter;
  readonly engine: Engine;
  readonly forwarder: Pick<TaskPortForwarder, "addCounts">;
  readonly native: NativeCore;
  readonly images: TaskImages;
  readonly hasFilledDisk: (taskId: string) => Promise<boolean>;
  readonly beforeStop: (container: Container) => Promise<void>;
  readonly findImageId: (reference: string) => string | null;
  readonly sockets: TaskSocketProvider;
  readonly logs: NodeLogs;
  readonly stackHost: StackHost;
  readonly watchImages: NonNullable<FeatureHosts["watchImages"]>;
  readonly roots: { readonly dataRoot: string; readonly execRoot: string };
  readonly corePath: string;
  readonly proxies: Proxies;
  readonly identity: () => TlsIdentity;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}): WorkerOpener {
  const { engine, httpProxy, clock, random, log } = dependencies;
  let agent: Agent | null = null;
  let currentMesh: NodeMesh | null = null;
  dependencies.conditions.include(() => [currentMesh?.finding ?? []].flat());
  const backupStore = createResticStore({
    workDirectory: join(dependencies.roots.dataRoot, "restic"),
    corePath: dependencies.corePath,
    proxies: dependencies.proxies,
    clock,
  });
  const volumeHost = new DiskVolumeHost({
    engine,
    images: dependencies.images,
    hasImage: (image) => dependencies.findImageId(image) !== null,
    dataRoot: dependencies.roots.dataRoot,
    execRoot: dependencies.roots.execRoot,
    backupStore,
    corePath: dependencies.corePath,
    connect: ({ address, nodeId }) =>
      openEngineConnection(address, dependencies.identity(), nodeId, clusterPaths.volumeCopy),
    clock,
    log: log.child({ part: "volumes" }),
  });
  return {
    async listSnapshots({ secret, volumeName }) {
      const repository = parseBackupRepository(secret.name, secret.data);
      return await backupStore.snapshots(repository, volumeName);
    },
    serveVolumeFiles: createFileServer(async (origin) =>
      origin.kind === "volume"
        ? createDirectorySource(await volumeHost.findDirectory(origin))
        : backupStore.openSnapshot(
            parseBackupRepository(origin.secret.name, origin.secret.data),
            origin.id,
          ),
    ),
    listStandbyImageIds: () =>
      listStandbyImages(agent?.parts ?? []).flatMap(
        (image) => dependencies.findImageId(image) ?? [],
      ),
    handleVolumeRequest: (request) => handleVolumeRequest(request, volumeHost, engine),
    serveVolumeCopy: (connection, peerNodeId) =>
      volumeHost.serve(connection, peerNodeId, (name) => findHolder(agent?.parts ?? [], name)),
    networks: async () => [...(agent?.assignments.networks.values() ?? [])],
    findTask: (taskId) => agent?.assignments.tasks.get(taskId),
    isConnected: () => agent?.connected === true,
    meshAddress: () => currentMesh?.address ?? null,
    refreshDescription: () => agent?.describe(),
    async openAgent(options) {
      const db = await openWorkerDb(options.databaseDirectory, {
        scratchDirectory: dependencies.roots.execRoot,
        log,
      });
      let resolveConnected: () => void = () => {};
      const connected = new Promise<void>((resolve) => {
        resolveConnected = resolve;
      });
      const mesh = await openMesh(options, { ...dependencies, onStatus: () => agent?.describe() });
      currentMesh = mesh;
      const networks = withProxy(dependencies.networks.createTaskNetworks(), httpProxy, clock);
      const hosts: FeatureHosts = {
        mesh,
        httpProxy,
        sleepHost: createSleepHost(
          dependencies.native,
          engine,
          dependencies.networks.holdProblem,
          httpProxy,
          (counts) => dependencies.forwarder.addCounts(counts),
        ),
        loadSources: { ...createTaskSources(engine, dependencies.corePath), proxy: httpProxy },
        onLogAssignment: (assignment) => dependencies.logs.assign(assignment),
        onReboot: (order) => void dependencies.rebooter.obey(order),
        volumeHost,
        stackHost: dependencies.stackHost,
        watchImages: dependencies.watchImages,
      };
      const newAgent = createAgent({
        nodeId: options.nodeId,
        clusterAddress: options.clusterAddress,
        managers: options.managers,
        connect: options.connect,
        timeouts: options.timeouts,
        executor: createEngineExecutor({
          engine,
          images: dependencies.images,
          sockets: dependencies.sockets,
          volumeContent: createVolumeContent(engine.volumes.getMountpoint),
          hasFilledDisk: dependencies.hasFilledDisk,
          beforeStop: dependencies.beforeStop,
          logArchive: dependencies.logs.archive,
          memoryBytes: dependencies.conditions.containerMemoryBytes,
          clock,
          corePath: dependencies.corePath,
          runReadinessProbe: (...args) => watchReadiness(dependencies.corePath, ...args),
          readListeners,
          waitForDrain: (...args) => waitForNoClients(clock, ...args),
        }),
        networks: afterFirstPaths(networks, mesh, clock),
        createParts: (context) => createAgentParts(hosts, context),
        db,
        clock,
        random,
        log: log.child({ part: "agent" }),
        describe: async (peers) => await mesh.describe(await options.describe(peers)),
        load: createLoadMeter(clock),
        conditions: dependencies.conditions,
        onMembership: (membership) => options.onMembership({ kind: "membership", ...membership }),
        onRegistered() {
          resolveConnected();
          options.onRegistered();
        },
        onGoodbye: (reason) => {
          if (reason === "duplicate" || reason === "removed" || reason === "unknown-node")
            options.onRefused(reason);
        },
      });
      const cleanUp = async (): Promise<void> => {
        if (agent === newAgent) agent = null;
        if (currentMesh === mesh) currentMesh = null;
        await db.close();
      };
      return {
        connected,
        problem: () => newAgent.problem,
        describe: () => newAgent.describe(),
        setRemoved(isRemoved) {
          newAgent.setRemoved(isRemoved);
          // A load balancer would keep using a proxy that gets no more routes. An unknown node keeps its
          // proxy, because the managers may have been restored from an older backup.
          if (isRemoved && agent === newAgent) void httpProxy.leave();
        },
        announceStop: () => newAgent.announceStop(),
        hostShutdown: newAgent.hostShutdown,
        async start() {
          agent = newAgent;
          await newAgent.start();
        },
        async stop() {
          await mesh.stop();
          await newAgent.stop();
          await cleanUp();
        },
        async leave() {
          await newAgent.leave();
          await mesh.leave();
          await httpProxy.leave();
          await newAgent.stop();
          dependencies.logs.leave();
          await cleanUp();
        },
      };
    },
  };
}
