/** Connects followed tags to the node's registry client, and runs them while this node is the leader. */

import type { ImageHost } from "../features/access/backend/image-host.ts";
import { followerName } from "../features/followed-tags/control/moves.ts";
import type { Log } from "../lib/log.ts";
import type { Manager } from "../manager/manager.ts";
import type { ClusterBackendOptions } from "./backend/cluster.ts";
import { createStoreAccess } from "./backend/store-changes.ts";
import type { ImageSources } from "./image-sources.ts";
import { whileLeader } from "./while-leader.ts";

export function openFollowedTags(
  options: Pick<ClusterBackendOptions, "swarm" | "clock" | "random" | "localNetworks">,
  { lookUpTag }: Pick<ImageSources, "lookUpTag">,
  { listRegistryHosts }: Pick<ImageHost, "listRegistryHosts">,
  log: Log,
): void {
  const { swarm } = options;
  const rights = { role: "admin", stacks: [], shares: [], ports: [], grants: [] } as const;
  const access = createStoreAccess(swarm, options, { user: { name: followerName, ...rights } });
  const start = async ({ store }: Manager, _term: number, signal: AbortSignal) => {
    const { followTags } = await import("../features/followed-tags/leader/runner.ts");
    await followTags({
      ...options,
      store,
      access,
      lookUp: lookUpTag,
      listRegistryHosts,
      log,
      signal,
    });
  };
  swarm.onManager(
    whileLeader({
      table: "services",
      isNeeded: (view) => view.table("services").count("followsTag", "yes") > 0,
      start,
      onError: (error) => log.error({ error }, "following the tags of images failed"),
    }),
  );
}
