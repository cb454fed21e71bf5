/** The interface that fetches the images of a node's tasks. */
import type { ContainerSpec } from "../../model/task.ts";

export interface TaskImages {
  /**
   * Resolves when the image is available on this node. Rejects with Docker's "No such image" error
   * and the reason. `reportProgress` is called infrequently, so that each message can be forwarded
   * to the managers.
   */
  fetch(
    container: Pick<ContainerSpec, "image" | "registryAuth">,
    reportProgress: (message: string) => void,
    signal: AbortSignal,
  ): Promise<void>;
}
