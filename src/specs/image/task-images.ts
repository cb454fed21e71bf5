/** The interface that fetches the images of a node's tasks. */
import type { ContainerSpec } from "../../model/task.ts";

/** The task or managed volume for which a node pulls an image. It selects the stored registry logins. */
export interface PullOwner {
  readonly kind: "task" | "volume";
  readonly id: string;
  /** Pulls of the same image are shared only within one scope, because logins differ between stacks. */
  readonly scope: string;
}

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
    owner?: PullOwner,
  ): Promise<void>;
  /** Returns the pin under which the node has a tag that `fetch` could not pull, or null. */
  findCopy?(image: string, scope: string): string | null;
}
