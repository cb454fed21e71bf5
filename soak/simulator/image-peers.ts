/** Stands in for the requests with which one run of a daemon reaches the images of other nodes. */
import type { Cluster } from "../../sim/cluster.ts";
import type { SimRandom } from "../../sim/random.ts";
import { serveUsedImages } from "../../src/daemon/retained-images.ts";
import { readImageNeeds } from "../../src/image/collection/image-needs.ts";
import { managersToQuery } from "../../src/image/distribution/peers.ts";
import type { TaskImagesOptions } from "../../src/image/distribution/task-images.ts";
import { newestImage } from "../../src/image/store/content/peer-images.ts";
import { type Clock, sleep } from "../../src/lib/clock.ts";
import { failure, ShoalError } from "../../src/lib/errors.ts";
import { runToCompletion } from "../../src/lib/steps.ts";
import { findImageHolders } from "../../src/manager/control/image-holders.ts";
import type { Manager } from "../../src/manager/manager.ts";
import type { BlobSource } from "../../src/specs/image/registry.ts";
import type { View } from "../../src/store/types.ts";
import type { NamedImage } from "../../src/wire/session.ts";
import type { ImageNeed } from "../../src/wire/used-images.ts";
import type { ImageDaemon } from "./image-daemon.ts";
import type { SimNode } from "./node.ts";
import type { SimRepository } from "./repository.ts";

const requestMsMax = 20;
const blobMsMax = 600;
/** How long a request waits for a node that is off or cut off. */
const connectMsMax = 5_000;

export interface PeerEnvironment {
  readonly cluster: Cluster;
  readonly node: SimNode;
  readonly listNodes: () => readonly SimNode[];
  readonly random: SimRandom;
  readonly repository: SimRepository;
}

/** Turns a failure of the swarm into null. */
export function orNull(error: unknown): null {
  if (error instanceof ShoalError) return null;
  throw error;
}

export function requireManager({ machine }: SimNode): Manager {
  if (machine.manager !== null) return machine.manager.manager;
  throw failure("unavailable", "This node is not a swarm manager.");
}

export class ImagePeers {
  readonly #environment: PeerEnvironment;
  readonly #clock: Clock;

  constructor(environment: PeerEnvironment, clock: Clock) {
    this.#environment = environment;
    this.#clock = clock;
  }

  /** Returns the addresses of the other managers. A worker knows them without asking. */
  listManagers(): readonly string[] {
    const { nodeId } = this.#environment.node.machine;
    return [...(this.#readView()?.table("nodes").by("manager", "yes") ?? [])].flatMap(
      ({ id, manager }) => (id === nodeId ? [] : (manager?.address ?? [])),
    );
  }

  /** Delivers a request after a delay. Rejects unless the node and its daemon respond. */
  async dial(address: string, delayMsMax: number = requestMsMax): Promise<ImageDaemon> {
    const { node, listNodes, random } = this.#environment;
    await sleep(this.#clock, random.between(1, delayMsMax));
    const target = listNodes().find(({ machine }) => machine.clusterAddress === address);
    const isLinked = target !== undefined && node.reaches(target) && target.reaches(node);
    if (isLinked && target.machine.isUp && target.images !== null)
      return await target.images.opened;
    if (!isLinked) await sleep(this.#clock, connectMsMax);
    throw failure("unavailable", `${address} does not respond`);
  }

  /** Returns the search for an image on the nodes at these addresses. */
  on(listAddresses: () => readonly string[]): TaskImagesOptions["peers"] {
    const open = async (address: string, wanted: string) => {
      const daemon = await this.dial(address);
      const found = await daemon.blobs.openLocally(wanted);
      if (found === null) return null;
      const source: BlobSource = {
        manifest: found.source.manifest,
        blob: async ({ digest }, offset) =>
          await (await this.dial(address, blobMsMax)).store.openBlob(digest, offset),
      };
      return { digest: found.digest, source };
    };
    return async function* (digest, signal) {
      for (const address of listAddresses()) {
        const found = await open(address, digest).catch(orNull);
        signal.throwIfAborted();
        if (found !== null) yield found;
      }
    };
  }

  /** Returns the newest image of this name on the managers that are not down. */
  async findByName(name: string, platform: string): Promise<NamedImage | null> {
    const addresses = managersToQuery(this.#readView()?.table("nodes").all() ?? [], undefined);
    const ask = async (address: string) =>
      await (await this.dial(address)).blobs.findByName(name, platform);
    return newestImage(await Promise.all(addresses.map((address) => ask(address).catch(orNull))));
  }

  /** Returns the addresses of the other nodes that have run an image. */
  async findHolders(image: string): Promise<readonly string[]> {
    const { nodeId, clusterAddress } = this.#environment.node.machine;
    const holders = await this.askManager(async ({ store }) =>
      findImageHolders(store.view(), image, nodeId),
    ).catch(orNull);
    return (holders ?? []).filter((address) => address !== clusterAddress);
  }

  /** Asks the first manager that responds. */
  async askManager<T>(ask: (manager: Manager) => Promise<T>): Promise<T> {
    const { node } = this.#environment;
    if (node.machine.manager !== null) return await ask(requireManager(node));
    for (const address of this.listManagers()) {
      const manager = (await this.dial(address).catch(orNull))?.node.machine.manager;
      if (manager != null) return await ask(manager.manager);
    }
    throw failure("unavailable", "no manager responds");
  }

  /** Like daemon/housekeeping/ask-for-needs.ts, a worker asks every manager to keep its copies. */
  async askForNeeds(keys: readonly string[]): Promise<readonly ImageNeed[]> {
    const { manager } = this.#environment.node.machine;
    if (manager !== null)
      return await readImageNeeds(manager.manager, new Set(keys), null, runToCompletion);
    const ask = async (address: string) => {
      const { node, store } = await this.dial(address);
      const swarm = { manager: () => requireManager(node) };
      const keep = (name: string) => store.collection.keep(name);
      return (await serveUsedImages(swarm, { keys, asksToKeep: true }, keep)).uses;
    };
    const replies = await Promise.all(this.listManagers().map((one) => ask(one).catch(orNull)));
    if (replies.some((reply) => reply !== null)) return replies.flatMap((reply) => reply ?? []);
    throw failure("unavailable", "no manager responds");
  }

  #readView(): View | undefined {
    const { cluster, node } = this.#environment;
    const running = cluster.machines.findLast(({ manager }) => manager !== null)?.manager;
    return (node.machine.manager ?? cluster.leader() ?? running)?.store.view();
  }
}
