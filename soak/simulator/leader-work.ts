/** Runs the leader's work that needs images, like daemon/open-followed-tags.ts. */
import { lookUpTag } from "../../src/daemon/backend/image-resolver.ts";
import { createStoreAccess } from "../../src/daemon/backend/store-changes.ts";
import { whileLeader } from "../../src/daemon/while-leader.ts";
import { followerName } from "../../src/features/followed-tags/control/moves.ts";
import { followTags } from "../../src/features/followed-tags/leader/runner.ts";
import { silentLog as log } from "../../src/lib/log.ts";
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
        ...{ clock, random, signal },
      }),
    onError: (error) => cluster.world.fail(`following the tags of images failed: ${error}`),
  });
}
