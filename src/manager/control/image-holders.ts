/** Finds the nodes that can serve an image when its registry cannot. */
import { listImages } from "../../model/image-mounts.ts";
import type { View } from "../../store/types.ts";

const holdersMax = 5;
/** Every node asks when a large service starts, so the search must stay short. */
const searchedTasksMax = 1_000;

/** Returns the `host:port` of ready nodes that have run `image` for a service that still uses it. */
export function findImageHolders(view: View, image: string): readonly string[] {
  const addresses = new Set<string>();
  let searchedCount = 0;
  for (const service of view.table("services").all()) {
    if (!listImages(service.spec.task.container).includes(image)) continue;
    for (const task of view.table("tasks").by("service", service.id)) {
      if (++searchedCount > searchedTasksMax || addresses.size >= holdersMax) return [...addresses];
      if (task.runningAt == null || !listImages(task.spec.container).includes(image)) continue;
      const node = view.table("nodes").get(task.nodeId ?? "");
      if (node?.state === "ready") addresses.add(node.clusterAddress);
    }
  }
  return [...addresses];
}
