/** Runs the leader's work that needs images, like open-followed-tags.ts and open-swarm-backups.ts in src/daemon. */

import { lookUpTag } from "../../src/daemon/backend/image-resolver.ts";
import { takeBackup } from "../../src/daemon/backend/recovery.ts";
import { createStoreAccess } from "../../src/daemon/backend/store-changes.ts";
import { openImageCopies } from "../../src/daemon/open-image-copies.ts";
import { whileLeader } from "../../src/daemon/while-leader.ts";
import type { NodeDialer } from "../../src/features/builds/backend/holders.ts";
import { followerName } from "../../src/features/followed-tags/control/moves.ts";
import { followTags } from "../../src/features/followed-tags/leader/runner.ts";
import {
  getBackupPolicy,
  getBackupState,
} from "../../src/features/swarm-backups/control/lookup.ts";
import { runSwarmBackups } from "../../src/features/swarm-backups/leader/runner.ts";
import { managersToQuery } from "../../src/image/distribution/peers.ts";
import { silentLog as log } from "../../src/lib/log.ts";
import { findImageHolders } from "../../src/manager/control/image-holders.ts";
import type { Manager } from "../../src/manager/manager.ts";
import { parseReference } from "../../src/specs/image/reference.ts";
import type { ImageDaemon } from "./image-daemon.ts";
import { partly } from "./partly.ts";

export type ManagerListener = (manager: Manager | null) => void;

export function createTagFollower({
  cluster,
  resolver,
  clock,
  random,
}: ImageDaemon): ManagerListener {
  const user = {
    name: followerName,
    role: "admin",
    stacks: [],
    shares: [],
    ports: [],
    grants: [],
  } as const;
  // The follower only logs a failed assertion, and tries again.
  const warn = ({ error }: { readonly error?: unknown }) => {
    if (String(error).startsWith("must hold")) cluster.world.fail(`following a tag: ${error}`);
  };
  return whileLeader({
    table: "services",
    isNeeded: (view) => view.table("services").count("followsTag", "yes") > 0,
    start: (manager, _term, signal) =>
      followTags({
        store: manager.store,
        access: createStoreAccess(partly({ manager: () => manager }), { clock, random }, { user }),
        lookUp: ({ tag, credentials, logins }) =>
          lookUpTag(resolver, parseReference(tag), {
            credentials,
            findLogins: async () => logins,
            signal,
          }),
        listRegistryHosts: () => [],
        localNetworks: partly({ all: () => [] }),
        log: { ...log, warn },
        clock,
        random,
        signal,
      }),
    onError: (error) => cluster.world.fail(`following the tags of images failed: ${error}`),
  });
}

export function createImageKeeper({ cluster }: ImageDaemon, dialer: NodeDialer): ManagerListener {
  const error = (fields: object) =>
    cluster.world.fail(
      `keeping the copies of images: ${(fields as { error?: Error }).error?.stack}`,
    );
  return openImageCopies(dialer, { ...log, error });
}

export function createSwarmBackups(daemon: ImageDaemon): ManagerListener {
  const { cluster, node, peers, openRepository, clock, random } = daemon;
  const fail = (error: unknown) =>
    cluster.world.fail(`running the swarm's backups failed: ${error}`);
  const start = (manager: Manager, term: number, signal: AbortSignal) => {
    const { store, raft } = manager;
    const { nodeId, clusterAddress } = node.machine;
    const listSources = (reference: string) => [
      clusterAddress,
      ...managersToQuery(store.view().table("nodes").all(), nodeId),
      ...findImageHolders(store.view(), reference, nodeId),
    ];
    return runSwarmBackups({
      store,
      clock,
      random,
      signal,
      openRepository,
      log: { ...log, error: (fields) => fail((fields as { error?: Error }).error?.stack) },
      images: {
        find: (reference) => peers.findByName(reference, ""),
        open: (reference, digest, limit) => peers.on(() => listSources(reference))(digest, limit),
      },
      proposer: { propose: (groups) => raft.propose(groups, term) },
      readState: () => takeBackup(manager, nodeId, clock.now()),
      isClockTrusted: () => manager.findClockDoubt() === null,
    });
  };
  return whileLeader({
    table: "clusters",
    isNeeded: (view) => getBackupPolicy(view) !== null || getBackupState(view).setting !== null,
    start,
    onError: fail,
  });
}
