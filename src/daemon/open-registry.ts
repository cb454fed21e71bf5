/** The registry's code is loaded where it is needed: on nodes that have one, and on managers once another one's registry has images. */
import type { Manager } from "../manager/manager.ts";
import type { NodeRegistryOptions } from "./node-registry.ts";

/** Resolves to what closes it. */
export async function openRegistry(options: NodeRegistryOptions): Promise<() => Promise<void>> {
  const { config, swarm, log } = options;
  const load = async () => await (await import("./node-registry.ts")).openNodeRegistry(options);
  if (config.registry !== null) return await load();
  let opened: Promise<() => Promise<void>> | null = null;
  const look = (manager: Manager) => {
    if (manager.store.view().table("hostedManifests").size === 0) return;
    opened ??= load();
    opened.catch((error: unknown) => log.error({ error }, "keeping images for registries failed"));
  };
  const follow = (manager: Manager | null) => {
    if (manager === null) return;
    const unwatch = manager.store.watch(({ changes }) => {
      if (opened !== null) unwatch();
      else if (changes.some(({ table }) => table === "hostedManifests")) look(manager);
    });
    look(manager);
  };
  swarm.onManager(follow);
  follow(swarm.managerOrNull());
  return async () => await (await opened)?.();
}
