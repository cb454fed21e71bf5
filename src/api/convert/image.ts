/** Converts images to Docker's JSON. */
import type { Image, ImageConfig, ImageStep, ImageUsage } from "../../model/image.ts";
import type { HealthConfig } from "../../model/task.ts";
import { omitEmpty, omitNull } from "./omit-empty.ts";
import { formatTime } from "./time.ts";

/**
 * Converts an image to a list entry. Missing usage values are reported as -1, which means "not
 * calculated".
 */
export function writeImageSummary(image: Image, usage: Partial<ImageUsage>): object {
  return {
    Containers: usage.containers ?? -1,
    Created: Math.floor((image.createdAt ?? 0) / 1000),
    Id: image.id,
    Labels: image.config.labels,
    ParentId: image.parentId ?? "",
    RepoDigests: image.digests,
    RepoTags: image.tags,
    SharedSize: usage.sharedBytes ?? -1,
    Size: image.sizeBytes,
    // Removed in API 1.44, but older clients display it.
    VirtualSize: image.sizeBytes,
  };
}

/** Converts an image to an inspect response. */
export function writeImage(image: Image, storageDriver: string): object {
  const config = writeConfig(image.config);
  return {
    Id: image.id,
    RepoTags: image.tags,
    RepoDigests: image.digests,
    Parent: image.parentId ?? "",
    // As in Docker, an image without a comment uses the comment of its last history entry.
    Comment: image.comment || (image.history.at(-1)?.comment ?? ""),
    ...(image.createdAt !== null && { Created: formatTime(image.createdAt) }),
    DockerVersion: "",
    Author: image.author,
    Config: config,
    // Removed in API 1.45, but docker-compose 1 needs it to recreate a container.
    ContainerConfig: { ...config, ...omitEmpty({ Image: image.container?.image }) },
    ...omitEmpty({ Container: image.container?.id }),
    Architecture: image.architecture,
    ...omitEmpty({ Variant: image.variant }),
    Os: image.os,
    Size: image.sizeBytes,
    // Removed in API 1.44, but older clients display it.
    VirtualSize: image.sizeBytes,
    GraphDriver: { Data: {}, Name: storageDriver },
    RootFS: { Type: "layers", ...omitEmpty({ Layers: image.diffIds }) },
    Metadata: { LastTagTime: "0001-01-01T00:00:00Z" },
  };
}

/** Returns the response for `docker history`. */
export function writeHistory(steps: readonly ImageStep[]): readonly object[] {
  return steps.map((step) => ({
    Id: step.id ?? "<missing>",
    Created: Math.floor((step.createdAt ?? 0) / 1000),
    CreatedBy: step.createdBy,
    Tags: step.tags.length === 0 ? null : step.tags,
    Size: step.sizeBytes,
    Comment: step.comment,
  }));
}

function writeConfig(config: ImageConfig): object {
  return {
    User: config.user,
    ...omitEmpty({ ExposedPorts: toGoSet(config.exposedPorts) }),
    Env: config.env,
    Cmd: config.command.length === 0 ? null : config.command,
    ...omitEmpty({ Volumes: toGoSet(config.volumes) }),
    WorkingDir: config.workingDir,
    Entrypoint: config.entrypoint.length === 0 ? null : config.entrypoint,
    Labels: config.labels,
    ...omitNull({ StopSignal: config.stopSignal }),
    ...(config.health !== null && { Healthcheck: writeHealth(config.health) }),
    ...omitEmpty({ Shell: config.shell }),
    OnBuild: config.onBuild.length === 0 ? null : config.onBuild,
    ...(config.argsEscaped && { ArgsEscaped: true }),
  };
}

function writeHealth(health: HealthConfig): object {
  return omitEmpty({
    Test: health.test,
    Interval: health.intervalNs,
    Timeout: health.timeoutNs,
    StartPeriod: health.startPeriodNs,
    StartInterval: health.startIntervalNs,
    Retries: health.retries,
  });
}

/** Converts a list to the JSON form of Go's map[string]struct{}. */
function toGoSet(names: readonly string[]): Readonly<Record<string, object>> {
  return Object.fromEntries(names.map((name) => [name, {}]));
}
