/** Connects the swarm's backups to the node's images, and runs them while this node is the leader. */
import { join } from "node:path";
import { controlFeatures } from "../features/control-features.ts";
import type { RestoreHost } from "../features/swarm-backups/backend/swarm-backups.ts";
import { getBackupPolicy, getBackupState } from "../features/swarm-backups/control/lookup.ts";
import type { SwarmImages } from "../features/swarm-backups/leader/images.ts";
import { createRepositoryOpener } from "../features/swarm-backups/repository/swarm-repository.ts";
import { managersAsPeers, managersToQuery } from "../image/distribution/peers.ts";
import { findPeers } from "../image/store/content/peer-images.ts";
import { type Clock, corrected } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import { findImageHolders } from "../manager/control/image-holders.ts";
import type { Manager } from "../manager/manager.ts";
import { dialAddress } from "../membership/advertised-addresses.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import type { ImageStore } from "../specs/image/image-store.ts";
import { takeBackup } from "./backend/recovery.ts";
import type { Config } from "./config/config.ts";
import type { ImageSources } from "./image-sources.ts";
import { whileLeader } from "./while-leader.ts";

export interface SwarmBackupEnvironment {
  readonly config: Pick<Config, "dataRoot" | "proxies">;
  readonly swarm: SwarmNode;
  readonly images: ImageStore;
  readonly sources: Pick<ImageSources, "blobs" | "findImage">;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

export function openSwarmBackups(environment: SwarmBackupEnvironment): RestoreHost {
  const { config, swarm, images, clock, random, log } = environment;
  const workDirectory = join(config.dataRoot, "restic");
  const openRepository = createRepositoryOpener({ workDirectory, proxies: config.proxies, clock });
  const swarmClock = corrected(clock);
  const start = async (manager: Manager, term: number, signal: AbortSignal) => {
    const { runSwarmBackups } = await import("../features/swarm-backups/leader/runner.ts");
    await runSwarmBackups({
      store: manager.store,
      clock: swarmClock,
      random,
      log,
      signal,
      openRepository,
      images: findSwarmImages(manager, environment),
      proposer: { propose: (groups) => manager.raft.propose(groups, term) },
      readState: () => takeBackup(manager, swarm.state()?.nodeId ?? "", swarmClock.now()),
      isClockTrusted: () => manager.findClockDoubt() === null,
    });
  };
  swarm.onManager(
    whileLeader({
      table: "clusters",
      isNeeded: (view) => getBackupPolicy(view) !== null || getBackupState(view).setting !== null,
      start,
      onError: (error) => log.error({ error }, "running the swarm's backups failed"),
    }),
  );
  return { images, openRepository, features: controlFeatures };
}

/** The leader's own store comes first, then the other managers, and then the nodes that run the image. */
function findSwarmImages(
  { store }: Manager,
  { swarm, sources }: SwarmBackupEnvironment,
): SwarmImages {
  return {
    find: (reference, signal) => sources.findImage(reference, "", signal),
    async *open(reference, digest, signal) {
      const local = await sources.blobs.openLocally(digest);
      if (local !== null) yield local;
      const [view, state] = [store.view(), swarm.state()];
      const addresses = [
        ...managersToQuery(view.table("nodes").all(), state?.nodeId),
        ...findImageHolders(view, reference, state?.nodeId ?? ""),
      ].map((address) => dialAddress(state, address));
      const peers = { ...managersAsPeers(() => swarm), addresses: () => [...new Set(addresses)] };
      yield* findPeers(peers, digest, signal);
    },
  };
}
