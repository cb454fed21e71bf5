/**
 * Validates a request to create a container, resolves its image and user, and builds its record.
 */

import { posix } from "node:path";
import type { Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { signalName } from "../../lib/signals.ts";
import type { Container, TaskVolumeUse } from "../../model/container.ts";
import type { ContainerOptions } from "../../model/container-options.ts";
import { plainHostConfig } from "../../model/host-config.ts";
import type { Image } from "../../model/image.ts";
import { validateImageMounts } from "../../model/image-mounts.ts";
import { parseLogOptions } from "../../model/log-options.ts";
import type { PublishedPort } from "../../model/port.ts";
import type { Limits } from "../../model/resources.ts";
import type { Labels } from "../../model/stored.ts";
import type { ContainerSpec, Mount, TaskSpec } from "../../model/task.ts";
import type { TaskDevices } from "../../model/task-devices.ts";
import { getHostConfig } from "../../model/task-options.ts";
import type { UserNamespaceRequest } from "../../model/user-namespace.ts";
import { platformProblem } from "../../specs/image/config.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import { withDefaultPropagation } from "../oci/mount-propagation.ts";
import { resolveCommand } from "../oci/spec.ts";
import { type ContainerUser, findUser } from "../oci/user.ts";
import { buildMountPoints } from "../volumes/mount-points.ts";
import type { VolumeStore } from "../volumes/volume-store.ts";
import { type ContainerDefaults, defaultsFor, withDefaults } from "./defaults.ts";
import { mergeHealthcheck } from "./health.ts";
import { withMountedImage } from "./image-mounts.ts";
import type { ContainerFile, ContainerRecords, HostFacts } from "./records.ts";
import { selectRuntime } from "./runtimes.ts";
import { describePathWait, type WaitFor, waitInForeground } from "./slow-steps.ts";

const defaultStopTimeoutSeconds = 10;
/** The length of the short form of a container ID, which is also the default hostname. */
export const shortIdDigits = 12;

/** A request to create a container. */
export interface ContainerRequest {
  /**
   * The container ID, as 64 hex digits. Repeating a request with the same ID returns the existing
   * container.
   */
  readonly id: string;
  readonly name: string;
  readonly spec: ContainerSpec;
  /** Labels to add to those of the spec and the image. */
  readonly labels: Labels;
  readonly limits: Limits | null;
  readonly logDriver: TaskSpec["logDriver"];
  readonly logArchiveDirectory?: string;
  readonly layerBytesMax?: number;
  readonly networks: Container["networks"];
  /**
   * Returns the secrets and configs when the container is created. This is a function so that a
   * request stored on disk never contains them.
   */
  readonly files: () => readonly ContainerFile[];
  /** If true, the container uses the host's network namespace. */
  readonly hostNetwork: boolean;
  readonly ports: readonly PublishedPort[];
  /** The node's devices that are assigned to the container, if any. */
  readonly devices?: TaskDevices;
  readonly options?: ContainerOptions;
  readonly reservedDevices?: readonly string[];
  readonly volumeUse?: TaskVolumeUse;
  /** The name of the OCI runtime. If absent or empty, the node's default is used. */
  readonly runtime?: string;
  readonly userNamespace?: UserNamespaceRequest | undefined;
}

/** The engine's dependencies and settings that are needed to process a request. */
export interface RequestContext {
  /** The node's defaults for settings that a container does not specify. */
  readonly defaults?: ContainerDefaults;
  readonly images: ImageStore;
  readonly records: ContainerRecords;
  readonly volumes: VolumeStore;
  readonly host: HostFacts;
  readonly clock: Clock;
  /** The host's architecture as Go names it, such as `amd64`. */
  readonly architecture: string;
}

/**
 * Validates the request and resolves its image and user. Throws a ShoalError with Docker's wording.
 */
export async function prepareContainer(
  { images, host, architecture }: RequestContext,
  request: ContainerRequest,
  waitFor: WaitFor = waitInForeground,
): Promise<{ readonly image: Image; readonly user: ContainerUser }> {
  const { spec } = request;
  const image = images.find(spec.image);
  if (image === null) throw failure("not-found", `No such image: ${spec.image}`);
  const problem = platformProblem(image, spec.image, architecture);
  if (problem !== null) throw failure("invalid", problem);
  await checkRequest(host, request, image, waitFor);
  const user = await resolveImageUser(images, image, spec.user ?? image.config.user, spec.groups);
  return { image, user };
}

/** Throws Docker's error if the request cannot be satisfied with this image on this host. */
export async function checkRequest(
  host: HostFacts,
  request: Pick<ContainerRequest, "spec" | "logDriver">,
  image: Image,
  waitFor: WaitFor = waitInForeground,
): Promise<void> {
  const { spec } = request;
  resolveCommand(image.config, spec);
  parseLogOptions(request.logDriver);
  // Reject an unknown stop signal now, because it would make a graceful stop impossible.
  resolveStopSignal(spec, image);
  validateImageMounts(spec.mounts);
  await checkBinds(host, spec.mounts, waitFor);
}

/**
 * Throws "invalid" if the requested working directory is a file in the image and no mount covers
 * it.
 */
export async function checkWorkingDirectory(
  images: ImageStore,
  image: Image,
  { dir, mounts }: ContainerSpec,
): Promise<void> {
  if (!dir) return;
  const path = posix.resolve("/", dir);
  if (mounts.some(({ target }) => `${path}/`.startsWith(`${target}/`))) return;
  if ((await images.readFile(image, path)) !== null)
    throw failure("invalid", `Cannot mkdir: ${path} is not a directory`);
}

/**
 * Resolves `user` with the image's /etc/passwd and /etc/group. Throws "invalid" with Docker's
 * wording.
 */
export async function resolveImageUser(
  images: ImageStore,
  image: Image,
  user: string,
  groups: readonly string[],
): Promise<ContainerUser> {
  const readText = async (path: string) => {
    const bytes = await images.readFile(image, path);
    return bytes === null ? null : new TextDecoder().decode(bytes);
  };
  return findUser(user, groups, {
    passwd: await readText("/etc/passwd"),
    group: await readText("/etc/group"),
  });
}

async function checkBinds(
  host: HostFacts,
  mounts: readonly Mount[],
  waitFor: WaitFor,
): Promise<void> {
  for (const { kind, source, createSource } of mounts) {
    if (kind !== "bind" || createSource) continue;
    const exists = async () => await host.exists(await host.bindSource(source ?? ""));
    if (await waitFor(describePathWait(source), exists)) continue;
    throw failure(
      "invalid",
      `invalid mount config for type "bind": bind source path does not exist: ${source}`,
    );
  }
}

/**
 * Builds the record of a new container. `inherited` holds the mounts from `--volumes-from`, which
 * are not in its spec.
 */
export function buildContainerRecord(
  { records, volumes, clock, host, defaults, images }: RequestContext,
  request: ContainerRequest,
  image: Image,
  inherited: readonly Mount[] = [],
): Container {
  const { spec } = request;
  const hostname =
    spec.hostname || (request.hostNetwork ? host.hostname() : request.id.slice(0, shortIdDigits));
  const runtime = selectRuntime(request.runtime ?? "", defaults);
  const hostConfig = getHostConfig(request) ?? plainHostConfig;
  const keepsLog = parseLogOptions(request.logDriver) !== null;
  return {
    id: request.id,
    name: request.name,
    imageRef: spec.image,
    imageId: image.id,
    spec: {
      ...(defaults === undefined ? spec : withDefaults(spec, defaultsFor(hostConfig, defaults))),
      registryAuth: null,
    },
    labels: { ...image.config.labels, ...spec.labels, ...request.labels },
    createdAt: clock.now(),
    ...resolveCommand(image.config, spec),
    env: mergeEnv(spec.env, image.config.env),
    workingDir: spec.dir ? posix.resolve("/", spec.dir) : image.config.workingDir,
    user: spec.user ?? image.config.user,
    hostname,
    stopSignal: resolveStopSignal(spec, image),
    stopTimeoutSeconds:
      spec.stopGraceNs === null ? defaultStopTimeoutSeconds : spec.stopGraceNs / 1e9,
    healthcheck: mergeHealthcheck(spec.health, image.config.health),
    health: null,
    mounts: buildMountPoints(
      request.id,
      [...spec.mounts, ...inherited],
      image.config.volumes,
      volumes.getMountpoint,
    ).map((mount) => withDefaultPropagation(withMountedImage(mount, images), records.dataRoot)),
    limits: request.limits ?? { nanoCpus: 0, memoryBytes: 0, pids: 0 },
    readOnly: spec.readOnly,
    capabilityAdd: spec.capabilityAdd,
    capabilityDrop: spec.capabilityDrop,
    state: "created",
    paused: false,
    pid: 0,
    startedAt: null,
    finishedAt: null,
    exitCode: 0,
    oomKilled: false,
    error: "",
    directory: records.containerDirectory(request.id),
    declared: { exposedPorts: image.config.exposedPorts, volumes: image.config.volumes },
    logPath: keepsLog ? `${records.containerDirectory(request.id)}/${request.id}-json.log` : "",
    ...(request.layerBytesMax !== undefined && { layerBytesMax: request.layerBytesMax }),
    ...(request.logArchiveDirectory && { logArchiveDirectory: request.logArchiveDirectory }),
    logDriver: {
      name: request.logDriver?.name || "json-file",
      options: request.logDriver?.options ?? {},
    },
    networks: request.networks,
    hostNetwork: request.hostNetwork,
    ports: request.ports,
    ...(runtime !== "" && { runtime }),
    ...(request.devices !== undefined && { devices: request.devices }),
    ...(request.options !== undefined && { options: request.options }),
    ...(request.reservedDevices !== undefined && { reservedDevices: request.reservedDevices }),
    ...(request.volumeUse !== undefined && { volumeUse: request.volumeUse }),
  };
}

/**
 * Returns `Config.Env`: the request's entries unchanged, followed by the image's entries that they
 * do not override.
 */
function mergeEnv(requested: readonly string[], image: readonly string[]): readonly string[] {
  const variableName = (entry: string) => entry.replace(/=.*/s, "");
  const overridden = new Set(requested.map(variableName));
  return [...requested, ...image.filter((entry) => !overridden.has(variableName(entry)))];
}

function resolveStopSignal(spec: ContainerSpec, image: Image): string {
  return signalName(spec.stopSignal || image.config.stopSignal || "SIGTERM");
}
