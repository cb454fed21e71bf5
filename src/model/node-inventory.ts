/** The responses that list the containers and images of a named node. */

export type ContainerChange = "start" | "stop" | "remove";

export interface NodeContainerJson {
  readonly ID: string;
  readonly Name: string;
  readonly Image: string;
  readonly Kind: "standalone" | "task" | "build";
  /** Empty unless the container belongs to a task. */
  readonly ServiceID: string;
  /** As in `docker ps`, such as "running" and "Up 2 hours". */
  readonly State: string;
  readonly Status: string;
  /** True if the container is removed when it stops. */
  readonly AutoRemove: boolean;
  /** The changes that the container's state allows, each with the reason why it is refused, or "". */
  readonly Changes: Readonly<Partial<Record<ContainerChange, string>>>;
}

export interface NodeImageJson {
  readonly ID: string;
  /** The tags, or the references by digest of an image without tags. */
  readonly Names: readonly string[];
  readonly Size: number;
  readonly Created: string | null;
  /** The number of containers that use the image, including stopped ones. */
  readonly Containers: number;
  /** True if all its names came from a registry. */
  readonly Pulled: boolean;
  /** The reason why the image cannot be removed, or "". */
  readonly Refusal: string;
}
