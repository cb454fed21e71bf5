/** Describes a node's containers and images, and decides which changes another node may request. */
import type { InstantMs } from "../../lib/clock.ts";
import { type Container, isOwnedByBuilder } from "../../model/container.ts";
import type { Image, ImageUsage } from "../../model/image.ts";
import type {
  ContainerChange,
  NodeContainerJson,
  NodeImageJson,
} from "../../model/node-inventory.ts";
import { isOnlyPulled, isSourceTag } from "../../specs/image/retention.ts";
import { getStatus, isActive, statusText } from "./container-state.ts";
import { formatTime } from "./time.ts";

export function writeNodeContainer(container: Container, now: InstantMs): NodeContainerJson {
  const kind = getKind(container);
  const changes: readonly ContainerChange[] = isActive(container) ? ["stop"] : ["start", "remove"];
  return {
    ID: container.id,
    Name: container.name,
    Image: container.imageRef,
    Kind: kind,
    ServiceID: kind === "task" ? (container.labels["com.docker.swarm.service.id"] ?? "") : "",
    State: getStatus(container),
    Status: statusText(container, now),
    AutoRemove: container.host?.autoRemove ?? false,
    Changes: Object.fromEntries(
      changes.map((name) => [name, findContainerRefusal(container, name)]),
    ),
  };
}

/** Returns "" if the change is allowed. The engine checks whether the container is running. */
export function findContainerRefusal(container: Container, change: ContainerChange): string {
  const kind = getKind(container);
  if (kind === "build") return "it runs a step of a build; cancel the build instead";
  if (kind === "task" && (change === "start" || container.state === "created")) {
    return "the swarm starts the containers of tasks; update or scale the service instead";
  }
  const losesVolumes =
    container.host?.autoRemove && container.mounts.some(({ isAnonymous }) => isAnonymous);
  return change === "stop" && losesVolumes
    ? "it was created with --rm, so its anonymous volumes would be deleted; run `docker stop` on its node if you no longer need them"
    : "";
}

function getKind(container: Container): NodeContainerJson["Kind"] {
  if (container.host === undefined) return "task";
  return isOwnedByBuilder(container) ? "build" : "standalone";
}

export function writeNodeImage(
  image: Image,
  usage: ImageUsage | undefined,
  isRetained: boolean,
): NodeImageJson {
  const tags = image.tags.filter((tag) => !isSourceTag(tag));
  return {
    ID: image.id,
    Names: tags.length > 0 ? tags : image.digests,
    Size: image.sizeBytes,
    Created: image.createdAt === null ? null : formatTime(image.createdAt),
    Containers: usage?.containers ?? 0,
    Pulled: isOnlyPulled(image),
    Refusal: findImageRefusal(image, usage, isRetained),
  };
}

function findImageRefusal(
  image: Image,
  usage: ImageUsage | undefined,
  isRetained: boolean,
): string {
  if (isRetained) return "the swarm keeps it for a service or a rollback";
  if (usage?.containers) return "a container uses it";
  if (usage?.children) return "other images are built on it";
  // Between its build and its deployment, no revision refers to the image yet.
  return image.tags.some(isSourceTag)
    ? "the swarm built it, and removes it after no revision needs it"
    : "";
}
