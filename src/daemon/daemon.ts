/** The composition root: opens every part of a node, hands each what it needs, and closes them in turn. */
import { createHash } from "node:crypto";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createApiServer } from "../api/server.ts";
import type { Backend } from "../backend/backend.ts";
import { openBuilder } from "../image/builder/builder.ts";
import { normalizePlatform } from "../image/format/platform.ts";
import { RegistryClient } from "../image/registry-client/client.ts";
import { acceptsTls } from "../io/cluster/client.ts";
import type { ClusterHandlers } from "../io/cluster/listener.ts";
import { acceptWebSocket } from "../io/connections/web-socket.ts";
import { readChecked, writeChecked } from "../io/files/checked-json.ts";
import { lockDirectory } from "../io/files/directory-lock.ts";
import { type HostInfo, hostInfo } from "../io/host/info.ts";
import { systemClock } from "../io/host/system-clock.ts";
import { systemRandom } from "../io/host/system-random.ts";
import { listenForShutdown } from "../io/init-system/shutdown-socket.ts";
import type { Clock } from "../lib/clock.ts";
import { errorMessage } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import { AutoJoin } from "../membership/auto-join.ts";
import { createSwarmNode, type SwarmNode } from "../membership/swarm-node.ts";
import { listSafetyCopies, swarmFiles } from "../membership/swarm-state.ts";
import type { NetworkCheckRequest } from "../wire/session.ts";
import { openApiSockets } from "./api-sockets.ts";
import { createClusterBackend } from "./backend/cluster.ts";
import { createEngineBackend, taskLogLines } from "./backend/engine.ts";
import { createLocalNetworks } from "./backend/local-networks.ts";
import { createSwarmLogs } from "./backend/logs.ts";
import { createSwarmEvents } from "./backend/swarm-events.ts";
import { systemInfo } from "./backend/system-info.ts";
import { createTaskContainerLocator } from "./backend/task-container-locator.ts";
import { type Config, version } from "./config/config.ts";
import { NodeShutdown } from "./host-shutdown.ts";
import { saveDaemonPaths } from "./host-shutdown-command.ts";
import { imageSources } from "./image-sources.ts";
import { NodeDashboard } from "./node-dashboard.ts";
import type { NodeMetrics, NodeMetricsOptions } from "./node-metrics.ts";
import { describeNode, encryptionProbe, type NodeEngine, openEngine } from "./open-engine.ts";
import { openRegistry } from "./open-registry.ts";
import { createWorkerOpener, type WorkerOpener } from "./open-worker.ts";

export interface Daemon {
  stop(): Promise<void>;
}

/** The settings and host facts that every part of the daemon receives. */
interface Environment {
  readonly config: Config;
  readonly log: Log;
  readonly clock: Clock;
  readonly random: Random;
  readonly engineId: string;
  readonly host: HostInfo;
  readonly startedAtMs: number;
}

/** Starts a node, and resolves when its API accepts requests. */
export async function startDaemon(
  config: Config,
  log: Log,
  onFatal: (error: Error) => void,
): Promise<Daemon> {
  const { dataRoot, execRoot } = config;
  const clock = systemClock;
  const startedAtMs = clock.now();
  for (const root of [dataRoot, execRoot]) await mkdir(root, { recursive: true, mode: 0o711 });
  const unlock = await lockDirectory(dataRoot);
  const [engineId, host] = await Promise.all([
    engineIdOf(dataRoot),
    hostInfo(dataRoot, config.coreBinary),
  ]);
  const environment = { config, log, clock, random: systemRandom, engineId, host, startedAtMs };

  const node = await openNode(
    environment,
    (connection, peer) => api.serveManagerConnection(connection, peer.nodeId),
    onFatal,
  );
  const { parts, swarm, registries, metrics, joiner, shutdown, dashboard } = node;
  const backend = await createBackend(environment, node);
  const onAnswered = metrics?.onAnswered ?? null;
  const api = createApiServer({ backend, log, clock, acceptWebSocket, onAnswered });

  await swarm.resume();
  parts.networks.start();
  const closeShutdownSocket = await openShutdownSocket(config, shutdown, log);
  const unlink = await openApiSockets(api, config, log);
  await dashboard.open(config, backend, api);
  await metrics?.open(backend);
  const closeRegistry = await openRegistry({
    config,
    repositories: parts.repositories,
    images: parts.images,
    client: registries,
    swarm,
    clock,
    log,
  });
  const removePidFile = await writePidFile(config.pidFile);
  log.info({ hosts: config.hosts, version }, "API listening");
  void joiner?.run();
  return {
    async stop() {
      joiner?.stop();
      closeShutdownSocket();
      await unlink();
      await closeRegistry();
      await dashboard.close();
      await metrics?.close();
      await api.close();
      await swarm.stop();
      parts.networks.stop();
      parts.engine.close();
      await registries.close();
      parts.native.close();
      parts.supervisor.close();
      await unlock();
      await removePidFile();
    },
  };
}

/** Opens the engine and connects it to the swarm. Nothing listens or joins yet. */
async function openNode(
  { config, log, clock, random, engineId, host }: Environment,
  serveManager: ClusterHandlers["engine"],
  onFatal: (error: Error) => void,
) {
  let openedSwarm: SwarmNode | null = null;
  const parts = await openEngine({
    config,
    log,
    clock,
    random,
    engineId,
    host,
    swarm: () => openedSwarm,
  });
  const { native, images, engine, networks } = parts;
  const registries = registryClientOf(config, () => openedSwarm, log);
  const metrics = await metricsOf({ config, engine, clock, log, swarm: () => swarm });
  const pulledImages = metrics?.countedImages(images) ?? images;
  const sources = imageSources(pulledImages, registries, () => swarm, host.architecture, log);
  const worker = createWorkerOpener({
    images: sources.forTasks,
    networks,
    engine: metrics?.timedEngine() ?? engine,
    clock,
    random,
    log,
  });
  const encryption = encryptionProbe(native);
  const { dataRoot } = config;
  const swarm: SwarmNode = createSwarmNode({
    files: swarmFiles(dataRoot),
    slowdown: config.slowdown,
    clock,
    random,
    log,
    describe: (place) => describeNode(config, host, place, encryption, parts.ownNetworks),
    openAgent: (options) => worker.openAgent(sources.sharingSession(options)),
    taskLogs: (query, signal) => taskLogLines(engine, query, signal),
    blobs: (...request) => sources.blobs.handleRequest(...request),
    findImage: sources.findImage,
    engine: serveManager,
    networkCheck: (body) => networks.check(body as NetworkCheckRequest, acceptsTls),
    beforeLeave: () => networks.leaveCluster(),
    onFatal,
  });
  openedSwarm = swarm;
  swarm.onManager(createSwarmEvents(engine.events).follow);
  swarm.onManager((manager) => metrics?.follow(manager));
  const joiner =
    config.autoJoin && new AutoJoin({ ...config.autoJoin, dataRoot, swarm, clock, log });
  const shutdown = new NodeShutdown({ engine, swarm, clock, log });
  const dashboard = new NodeDashboard(swarm, clock, log);
  return { parts, registries, metrics, sources, worker, swarm, joiner, shutdown, dashboard };
}

/** Combines the engine, the builder and the swarm into the backend that the API calls. */
async function createBackend(
  { config, log, clock, random, engineId, host, startedAtMs }: Environment,
  node: Awaited<ReturnType<typeof openNode>>,
): Promise<Backend> {
  const { parts, registries, metrics, sources, worker, swarm, joiner, shutdown, dashboard } = node;
  const { native, images, files, commit, engine, networks } = parts;
  const { dataRoot } = config;
  const info = async () => {
    const [copies, engineWarnings] = await Promise.all([
      listSafetyCopies(dataRoot),
      parts.warnings(),
    ]);
    const warnings = [...(joiner?.warnings() ?? []), ...shutdown.warnings(), ...engineWarnings];
    const status = { appArmor: parts.appArmor.isActive, copies, warnings };
    return systemInfo({ engineId, config, host, native, startedAtMs, networks, ...status });
  };
  const builds = await openBuilder({
    ...builderParts(parts, host.architecture),
    dataRoot,
    pull: (request) => sources.registry.pull(request),
    downloader: registries.downloader,
    clock,
    log,
  });
  const local = createEngineBackend({ engine, images, files, commit, swarm, info });
  return {
    dashboard,
    registry: sources.registry,
    builds: metrics?.countedBuilds(builds) ?? builds,
    taskContainers: createTaskContainerLocator(swarm, engine),
    ...local,
    containers: metrics?.timedContainers(local.containers) ?? local.containers,
    ...createClusterBackend({
      swarm,
      clock,
      random,
      logs: createSwarmLogs(swarm, clock),
      localNetworks: localNetworksOf(parts, worker, engineId, startedAtMs),
    }),
  };
}

/** Prepares for `shoald --host-shutdown`. Resolves to a function that closes the socket. */
async function openShutdownSocket(
  config: Config,
  shutdown: NodeShutdown,
  log: Log,
): Promise<() => void> {
  // A full disk must not keep the daemon from starting.
  await saveDaemonPaths(config).catch((error: unknown) => {
    log.warn({ error: errorMessage(error) }, "recording the daemon's paths failed");
  });
  return await listenForShutdown(config.execRoot, () => shutdown.run());
}

function localNetworksOf(
  { bridge, publish, ownNetworks, engine, networks }: NodeEngine,
  worker: WorkerOpener,
  engineId: string,
  startedAtMs: number,
) {
  return createLocalNetworks({
    engineId,
    bridge,
    startedAtMs,
    publish,
    store: ownNetworks,
    containers: () => engine.list(),
    usersOf: networks.attachedIds,
    apply: networks.applyLocal,
    ofTasks: () => worker.networks(),
  });
}

/** Returns the parts of the engine that the builder uses. */
function builderParts({ patient, images, engine, records }: NodeEngine, architecture: string) {
  return {
    native: patient,
    images,
    control: engine.control,
    container: (id: string) => engine.get(id),
    containers: () => engine.list(),
    containerDirectory: records.containerDirectory,
    platform: normalizePlatform({ os: "linux", architecture, variant: "" }),
  };
}

/** Returns a function that removes the file, unless another process has written it since. */
async function writePidFile(path: string | null): Promise<() => Promise<void>> {
  if (path === null) return async () => {};
  const text = `${process.pid}\n`;
  await writeFile(path, text);
  return async () => {
    if ((await readFile(path, "utf8").catch(() => null)) === text) await rm(path, { force: true });
  };
}

/** Null where the settings ask for none: then their code is not loaded. */
async function metricsOf(options: NodeMetricsOptions): Promise<NodeMetrics | null> {
  if (options.config.metrics === null) return null;
  const { NodeMetrics: Opened } = await import("./node-metrics.ts");
  return new Opened(options);
}

function registryClientOf(config: Config, swarm: () => SwarmNode | null, log: Log): RegistryClient {
  const swarmRoot = (host: string) => {
    const addresses = swarm()?.local().managers ?? [];
    const isManager = addresses.some(({ address }) => address.replace(/:\d+$/, "") === host);
    return isManager ? (swarm()?.identity().caPem ?? null) : null;
  };
  const settings = { ...config, certificatesDirectory: "/etc/docker/certs.d", swarmRoot };
  const { httpProxy, httpsProxy, noProxy } = config.proxies;
  const environment = {
    ...process.env,
    HTTP_PROXY: httpProxy,
    HTTPS_PROXY: httpsProxy,
    NO_PROXY: noProxy,
  };
  return new RegistryClient({
    settings,
    environment,
    clock: systemClock,
    random: systemRandom,
    log,
  });
}

/** The engine's own id, made once: docker shows it, and the ids of the predefined networks come from it. */
async function engineIdOf(dataRoot: string): Promise<string> {
  const path = join(dataRoot, "engine-id.json");
  const saved = (await readChecked(path)) as { id?: unknown } | null;
  if (typeof saved?.id === "string") return saved.id;
  const id = createHash("sha256").update(systemRandom.id()).digest("hex").slice(0, 32);
  await writeChecked(path, { id });
  return id;
}
