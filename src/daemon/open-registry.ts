/**
 * Loads the registry code lazily: on nodes that run a registry, and on managers once any registry
 * in the swarm has images.
 */
import type { RegistryServer } from "../image/registry-server/server.ts";
import type { Manager } from "../manager/manager.ts";
import type { NodeRegistryOptions } from "./node-registry.ts";

export async function openRegistry(options: NodeRegistryOptions): Promise<RegistryServer> {
  const { config, swarm, log } = options;
  const load = async () => await (await import("./node-registry.ts")).openNodeRegistry(options);
  if (config.registry !== null) return await load();
  let opened: Promise<RegistryServer> | null = null;
  const openIfNeeded = (manager: Manager) => {
    if (manager.store.view().table("hostedManifests").size === 0) return;
    opened ??= load();
    opened.catch((error: unknown) =>
      log.error({ error }, "starting the replication of registry images failed"),
    );
  };
  const follow = (manager: Manager | null) => {
    if (manager === null) return;
    const unwatch = manager.store.watch(({ changes }) => {
      if (opened !== null) unwatch();
      else if (changes.some(({ table }) => table === "hostedManifests")) openIfNeeded(manager);
    });
    openIfNeeded(manager);
  };
  swarm.onManager(follow);
  follow(swarm.managerOrNull());
  return { serveConnection: null, close: async () => await (await opened)?.close() };
}
