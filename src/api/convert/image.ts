/** Images as docker's JSON tells them. */
import type { Image, ImageConfig, ImageStep, ImageUsage } from "../../model/image.ts";
import type { HealthConfig } from "../../model/task.ts";
import { omitEmpty, omitNull } from "./omit-empty.ts";
import { timeText } from "./time.ts";

/** An image of a list. A count that is not given is -1, which means "not calculated". */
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
    // Gone since API 1.44; older clients show it.
    VirtualSize: image.sizeBytes,
  };
}

/** An inspected image. */
export function writeImage(image: Image, storageDriver: string): object {
  const config = writeConfig(image.config);
  return {
    Id: image.id,
    RepoTags: image.tags,
    RepoDigests: image.digests,
    Parent: image.parentId ?? "",
    // As docker: an image that says nothing has the words of its last step.
    Comment: image.comment || (image.history.at(-1)?.comment ?? ""),
    ...(image.createdAt !== null && { Created: timeText(image.createdAt) }),
    DockerVersion: "",
    Author: image.author,
    Config: config,
    // Gone since API 1.45; docker-compose 1 cannot make a container anew without it.
    ContainerConfig: { ...config, ...omitEmpty({ Image: image.container?.image }) },
    ...omitEmpty({ Container: image.container?.id }),
    Architecture: image.architecture,
    ...omitEmpty({ Variant: image.variant }),
    Os: image.os,
    Size: image.sizeBytes,
    // Gone since API 1.44; older clients show it.
    VirtualSize: image.sizeBytes,
    GraphDriver: { Data: {}, Name: storageDriver },
    RootFS: { Type: "layers", ...omitEmpty({ Layers: image.diffIds }) },
    Metadata: { LastTagTime: "0001-01-01T00:00:00Z" },
  };
}

/** `docker history`. */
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
    ...omitEmpty({ ExposedPorts: keys(config.exposedPorts) }),
    Env: config.env,
    Cmd: config.command,
    ...omitEmpty({ Volumes: keys(config.volumes) }),
    WorkingDir: config.workingDir,
    Entrypoint: config.entrypoint,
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

/** Go's map[string]struct{} of a list. */
function keys(names: readonly string[]): Readonly<Record<string, object>> {
  return Object.fromEntries(names.map((name) => [name, {}]));
}
