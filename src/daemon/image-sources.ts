/** Connects the node's image store to its sources: registries, and the managers of its swarm. */

import type { RegistryBackend } from "../backend/registry.ts";
import type { FollowerOptions } from "../features/followed-tags/leader/runner.ts";
import {
  findNearPeers,
  findOnManagers,
  holdersAsPeers,
  managersAsPeers,
} from "../image/distribution/peers.ts";
import { PullRelay } from "../image/distribution/pull-relay.ts";
import { findRelay } from "../image/distribution/relay-source.ts";
import { createTaskImages } from "../image/distribution/task-images.ts";
import type { RegistryClient } from "../image/registry-client/client.ts";
import { PeerBlobs } from "../image/store/content/peer-blobs.ts";
import { findImageByName, findPeers } from "../image/store/content/peer-images.ts";
import { type FindImage, ImageNameClient } from "../io/cluster/image-names.ts";
import type { ClusterHandlers } from "../io/cluster/listener.ts";
import type { Hints } from "../io/files/saved-map.ts";
import { systemClock as clock } from "../io/host/system-clock.ts";
import type { Log } from "../lib/log.ts";
import { pinnedImage } from "../manager/control/pinned-images.ts";
import type { AgentOptions } from "../membership/agent-contract.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import { hostedManifestId } from "../model/hosted-manifest.ts";
import type { ImageStore } from "../specs/image/image-store.ts";
import { parseReference } from "../specs/image/reference.ts";
import type { TaskImages } from "../specs/image/task-images.ts";
import { type ImageResolverOptions, lookUpTag } from "./backend/image-resolver.ts";
import { createRegistryBackend } from "./backend/registry.ts";
import { fetchRegistryLogins } from "./backend/registry-logins.ts";
import { listRetainedImages } from "./retained-images.ts";

export interface ImageSources {
  readonly registry: RegistryBackend;
  readonly lookUpTag: FollowerOptions["lookUp"];
  readonly forTasks: TaskImages;
  /** Serves this node's images to other nodes. */
  readonly blobs: PeerBlobs;
  /** Handles the blob requests of other nodes. */
  readonly serveBlob: ClusterHandlers["blobs"];
  /** Searches all managers for an image name. Can be called only on a manager. */
  readonly findImage: FindImage;
  /** Returns the IDs of the images that a prune must keep. */
  listRetained(): Promise<ReadonlySet<string>>;
  /** Lets tasks look up image names over the agent's session. */
  withImageLookup(options: AgentOptions): AgentOptions;
}

export function imageSources(
  images: ImageStore,
  client: RegistryClient,
  swarm: () => SwarmNode,
  architecture: string,
  meshAddress: () => string | null,
  superseded: Hints,
  log: Log,
): ImageSources {
  const platform = `linux/${architecture}`;
  const peers = { ...managersAsPeers(swarm), meshAddress };
  const blobs = new PeerBlobs(images, clock);
  const findImage = findOnManagers(swarm, blobs);
  const names = new ImageNameClient((...request) => findImageByName(peers, ...request));
  const common = { images, client, clock, log };
  const relay = new PullRelay({ client, clock, manager: () => swarm().manager() });
  const resolver: ImageResolverOptions = {
    ...common,
    superseded,
    pinned(name) {
      const manager = swarm().managerOrNull();
      return manager === null ? null : pinnedImage(manager.store.view(), name);
    },
    named: (name, signal, wanted = platform) => findImage(name, wanted, signal),
    peers: (digest, signal) => findPeers(peers, digest, signal),
  };
  return {
    blobs,
    serveBlob: (digest, query, address, response, { nodeId }) =>
      query.has("relay")
        ? relay.handleRequest(nodeId, digest, query, response)
        : blobs.handleRequest(digest, query, address, response),
    findImage,
    registry: createRegistryBackend({ ...resolver, images }),
    lookUpTag: ({ tag, credentials, logins }, signal) =>
      lookUpTag(resolver, parseReference(tag), {
        credentials,
        findLogins: async () => logins,
        signal,
      }),
    forTasks: createTaskImages({
      ...common,
      logins: (request) => fetchRegistryLogins(swarm(), request),
      relay: (request, error) => findRelay(swarm(), { ...request, platform }, error),
      peers: (digest, signal) => findPeers(peers, digest, signal),
      nearPeers: (image) =>
        async function* (digest, signal) {
          // Like the other nodes, a manager needs no login for a pinned image of the built-in registry.
          const id = hostedManifestId(parseReference(image).path, digest);
          const row = swarm().managerOrNull()?.store.view().table("hostedManifests").get(id);
          const isHere = row?.nodes.includes(swarm().state()?.nodeId ?? "") === true;
          // This node may also hold a copy that only lacks the task's tag.
          const isCopy = images.find(digest)?.id === digest;
          const local = isHere || isCopy ? await blobs.openLocally(digest) : null;
          if (local !== null) yield local;
          yield* findNearPeers(peers, image, digest, signal);
        },
      async holders(image) {
        const holders = await holdersAsPeers(swarm, image);
        return holders && ((digest, signal) => findPeers(holders, digest, signal));
      },
      named: (name, signal) => names.find(name, platform, signal),
    }),
    listRetained: () =>
      listRetainedImages({
        ...common,
        swarm,
        findOnManagers: (name, signal) => names.find(name, platform, signal),
      }),
    withImageLookup: (options) => ({
      ...options,
      connect: async (...target) => names.wrapChannel(await options.connect(...target)),
    }),
  };
}
