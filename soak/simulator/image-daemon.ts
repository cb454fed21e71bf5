/**
 * Joins the production code for images in one run of a simulated daemon: the store, the fetches for
 * tasks, the lookups of names and garbage collection. No registry responds, as on the soak's real nodes.
 */
import type { Process } from "../../sim/world.ts";
import type { RegistryBackend } from "../../src/backend/registry.ts";
import type { ImageResolverOptions } from "../../src/daemon/backend/image-resolver.ts";
import { createRegistryBackend } from "../../src/daemon/backend/registry.ts";
import { GarbageCollector } from "../../src/daemon/housekeeping/collector.ts";
import { Housekeeping } from "../../src/daemon/housekeeping/housekeeping.ts";
import { imageGarbage } from "../../src/daemon/housekeeping/image-garbage.ts";
import { listRetainedImages, serveUsedImages } from "../../src/daemon/retained-images.ts";
import type { OpenRepository } from "../../src/features/swarm-backups/repository/swarm-repository.ts";
import { listStandbyImages } from "../../src/features/volumes/node/agent-part.ts";
import { createTaskImages } from "../../src/image/distribution/task-images.ts";
import { RegistryClient } from "../../src/image/registry-client/client.ts";
import { PeerBlobs } from "../../src/image/store/content/peer-blobs.ts";
import { openImageStore } from "../../src/image/store/store.ts";
import type { Clock } from "../../src/lib/clock.ts";
import { failure } from "../../src/lib/errors.ts";
import { silentLog as log } from "../../src/lib/log.ts";
import { pinnedImage } from "../../src/manager/control/pinned-images.ts";
import type { DiskSpace } from "../../src/model/disk-level.ts";
import type { ImageStore } from "../../src/specs/image/image-store.ts";
import { listLocalKeys } from "../../src/specs/image/retention.ts";
import type { TaskImages } from "../../src/specs/image/task-images.ts";
import { ImagePeers, type PeerEnvironment } from "./image-peers.ts";
import { pack, unpack } from "./layers.ts";
import { partly } from "./partly.ts";
import { createRepositoryOpener } from "./swarm-repository.ts";

const platform = "linux/amd64";

export interface DaemonEnvironment extends PeerEnvironment {
  readonly dataRoot: string;
  readonly readSpace: () => Promise<DiskSpace>;
}

export interface ImageDaemon extends DaemonEnvironment {
  readonly process: Process;
  readonly clock: Clock;
  readonly store: ImageStore;
  readonly client: RegistryClient;
  readonly blobs: PeerBlobs;
  readonly peers: ImagePeers;
  readonly resolver: ImageResolverOptions;
  readonly registry: RegistryBackend;
  readonly forTasks: TaskImages;
  readonly housekeeping: Housekeeping;
  readonly collector: GarbageCollector;
  readonly openRepository: OpenRepository;
}

class RefusedClient extends RegistryClient {
  override async endpoints(domain: string): Promise<never> {
    throw failure("unavailable", `connecting to ${domain}: connection refused`);
  }
}

export async function openImageDaemon(
  environment: DaemonEnvironment,
  process: Process,
): Promise<ImageDaemon> {
  const { cluster, node, random, dataRoot, readSpace } = environment;
  const { machine } = node;
  const clock = cluster.world.clock(process);
  const store = await openImageStore({ dataRoot, unpack, pack, clock, log, machine: "x86_64" });
  const client = new RefusedClient({ settings: partly(), environment: {}, clock, random });
  const blobs = new PeerBlobs(store, clock);
  const peers = new ImagePeers(environment, clock);
  const resolver = {
    images: store,
    client,
    clock,
    log,
    superseded: new Map<string, string>(),
    pinned: (name: string) => machine.manager && pinnedImage(machine.manager.store.view(), name),
    named: (name: string, _signal: AbortSignal, wanted = platform) =>
      peers.findByName(name, wanted),
    peers: peers.on(() => peers.listManagers()),
  };
  // Its own collector would measure the real disk, and open real connections.
  const housekeeping = new Housekeeping({
    config: { dataRoot, execRoot: dataRoot, collectsGarbage: false },
    nodeEngine: partly({ images: store }),
    logArchive: partly(),
    swarm: () => partly(),
    clock,
    log,
  });
  const garbage = imageGarbage({
    images: store.collection,
    isManager: () => machine.manager !== null,
    askForNeeds: (keys) => peers.askForNeeds(keys),
    clock,
  });
  const collector = new GarbageCollector({
    sources: [garbage],
    largestDiskUse: async () => null,
    isEnabled: true,
    readSpace,
    clock,
    log,
  });
  store.collection.onImageStored(() => void collector.check());
  collector.start();
  const taskImages = createTaskImages({
    ...resolver,
    async holders(image) {
      const addresses = await peers.findHolders(image);
      return addresses.length === 0 ? null : peers.on(() => addresses);
    },
  });
  return {
    ...environment,
    process,
    clock,
    store,
    client,
    blobs,
    peers,
    resolver,
    housekeeping,
    collector,
    openRepository: createRepositoryOpener(environment.repository, clock, random),
    registry: createRegistryBackend(resolver),
    forTasks: housekeeping.withCollection(taskImages),
  };
}

/** Returns the IDs of the images that `docker image prune` must keep. */
export async function listRetained({
  node,
  store,
  peers,
}: ImageDaemon): Promise<ReadonlySet<string>> {
  const askManagers = async () => {
    const keys = (await store.list()).flatMap(listLocalKeys);
    return await peers.askManager((manager) =>
      serveUsedImages({ manager: () => manager }, { keys }),
    );
  };
  const managerOrNull = () => node.machine.manager?.manager ?? null;
  const retained = await listRetainedImages({
    images: store,
    swarm: () =>
      partly({ managerOrNull, askManagers, state: () => partly({ nodeId: node.machine.nodeId }) }),
    findOnManagers: (name) => peers.findByName(name, platform),
    log,
  });
  const forStandby = listStandbyImages(node.machine.agent?.parts ?? []);
  return new Set([...retained, ...forStandby.flatMap((image) => store.find(image)?.id ?? [])]);
}
