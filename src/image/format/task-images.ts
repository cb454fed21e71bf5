/** The contract that provides the images of a node's tasks. */
import type { ContainerSpec } from "../../model/task.ts";

export interface TaskImages {
  /**
   * Resolves when the image is here. Rejects with docker's "No such image" and the reason.
   * `tell` is called with how far it is, seldom enough for the swarm to hear of it.
   */
  fetch(
    container: Pick<ContainerSpec, "image" | "registryAuth">,
    tell: (message: string) => void,
    signal: AbortSignal,
  ): Promise<void>;
}
