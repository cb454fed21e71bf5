/** From a request to a container: what it needs is found or refused, its record and its files are made. */
import { posix } from "node:path";
import { platformProblem } from "../../image/format/config.ts";
import type { ImageStore } from "../../image/format/image-store.ts";
import type { Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { signalName } from "../../lib/signals.ts";
import type { Container } from "../../model/container.ts";
import type { Image } from "../../model/image.ts";
import { parseLogOptions } from "../../model/log-options.ts";
import type { PublishedPort } from "../../model/port.ts";
import type { Limits } from "../../model/resources.ts";
import type { Labels } from "../../model/stored.ts";
import type { ContainerSpec, Mount, TaskSpec } from "../../model/task.ts";
import type { TaskDevices } from "../../model/task-devices.ts";
import { withDefaultPropagation } from "../oci/mount-propagation.ts";
import { argumentsOf } from "../oci/spec.ts";
import { type ContainerUser, findUser } from "../oci/user.ts";
import { mountPointsOf } from "../volumes/mount-points.ts";
import type { VolumeStore } from "../volumes/volume-store.ts";
import { type ContainerDefaults, withDefaults } from "./defaults.ts";
import { healthcheckOf } from "./health.ts";
import type { ContainerFile, ContainerRecords, HostFacts } from "./records.ts";

const defaultStopTimeoutSeconds = 10;
/** Digits of an id that stand for it where it is shown; also the default host name. */
export const shortIdDigits = 12;

/** A request to make a container. */
export interface ContainerRequest {
  /** 64 hex digits; the same request again finds what it made before. */
  readonly id: string;
  readonly name: string;
  readonly spec: ContainerSpec;
  /** Added to the spec's and the image's. */
  readonly labels: Labels;
  readonly limits: Limits | null;
  readonly logDriver: TaskSpec["logDriver"];
  readonly networks: Container["networks"];
  /** Secrets and configs, asked for when the container is made: what holds a request on disk never holds them. */
  readonly files: () => readonly ContainerFile[];
  /** True: no network namespace of its own. */
  readonly hostNetwork: boolean;
  readonly ports: readonly PublishedPort[];
  /** Devices of the node that it gets; absent: none. */
  readonly devices?: TaskDevices;
}

/** The engine's options that this needs. */
export interface RequestContext {
  /** This node's settings for containers that say nothing of them; absent: none. */
  readonly defaults?: ContainerDefaults;
  readonly images: ImageStore;
  readonly records: ContainerRecords;
  readonly volumes: VolumeStore;
  readonly host: HostFacts;
  readonly clock: Clock;
  /** Go's name: amd64. */
  readonly architecture: string;
}

/** Finds everything that a container needs and that may be missing or wrong. Throws ShoalError in docker's words. */
export async function prepareContainer(
  { images, host, architecture }: RequestContext,
  request: ContainerRequest,
): Promise<{ readonly image: Image; readonly user: ContainerUser }> {
  const { spec } = request;
  const image = images.find(spec.image);
  if (image === null) throw failure("not-found", `No such image: ${spec.image}`);
  const problem = platformProblem(image, spec.image, architecture);
  if (problem !== null) throw failure("invalid", problem);
  await checkRequest(host, request, image);
  const user = await userOf(images, image, spec.user ?? image.config.user, spec.groups);
  return { image, user };
}

/** Refuses in docker's words what this image and this machine cannot give. */
export async function checkRequest(
  host: HostFacts,
  request: Pick<ContainerRequest, "spec" | "logDriver">,
  image: Image,
): Promise<void> {
  const { spec } = request;
  argumentsOf(image.config, spec);
  parseLogOptions(request.logDriver);
  // A container whose stop signal nobody knows could never be told to stop.
  stopSignalOf(spec, image);
  await checkBinds(host, spec.mounts);
}

/** Throws invalid if the requested working directory is a file of the image that no mount covers. */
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

/** Resolves `user` by the image's own files. Throws invalid in docker's words. */
export async function userOf(
  images: ImageStore,
  image: Image,
  user: string,
  groups: readonly string[],
): Promise<ContainerUser> {
  const text = async (path: string) => {
    const bytes = await images.readFile(image, path);
    return bytes === null ? null : new TextDecoder().decode(bytes);
  };
  return findUser(user, groups, {
    passwd: await text("/etc/passwd"),
    group: await text("/etc/group"),
  });
}

async function checkBinds(host: HostFacts, mounts: readonly Mount[]): Promise<void> {
  for (const { kind, source, createSource } of mounts) {
    if (kind !== "bind" || createSource) continue;
    const path = await host.bindSource(source ?? "");
    if (await host.exists(path)) continue;
    throw failure(
      "invalid",
      `invalid mount config for type "bind": bind source path does not exist: ${source}`,
    );
  }
}

/** The record of a container that is about to be made. `inherited` are mounts that its spec does not name. */
export function containerOf(
  { records, volumes, clock, host, defaults }: RequestContext,
  request: ContainerRequest,
  image: Image,
  inherited: readonly Mount[] = [],
): Container {
  const { spec } = request;
  const hostname =
    spec.hostname || (request.hostNetwork ? host.hostname() : request.id.slice(0, shortIdDigits));
  const keepsLog = parseLogOptions(request.logDriver) !== null;
  return {
    id: request.id,
    name: request.name,
    imageRef: spec.image,
    imageId: image.id,
    spec: { ...(defaults === undefined ? spec : withDefaults(spec, defaults)), registryAuth: null },
    labels: { ...image.config.labels, ...spec.labels, ...request.labels },
    createdAt: clock.now(),
    ...argumentsOf(image.config, spec),
    env: settingsOf(spec.env, image.config.env),
    workingDir: spec.dir ? posix.resolve("/", spec.dir) : image.config.workingDir,
    user: spec.user ?? image.config.user,
    hostname,
    stopSignal: stopSignalOf(spec, image),
    stopTimeoutSeconds:
      spec.stopGraceNs === null ? defaultStopTimeoutSeconds : spec.stopGraceNs / 1e9,
    healthcheck: healthcheckOf(spec.health, image.config.health),
    health: null,
    mounts: mountPointsOf(
      request.id,
      [...spec.mounts, ...inherited],
      image.config.volumes,
      volumes.mountpointOf,
    ).map((mount) => withDefaultPropagation(mount, records.dataRoot)),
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
    directory: records.directoryOf(request.id),
    declared: { exposedPorts: image.config.exposedPorts, volumes: image.config.volumes },
    logPath: keepsLog ? `${records.directoryOf(request.id)}/${request.id}-json.log` : "",
    logDriver: {
      name: request.logDriver?.name || "json-file",
      options: request.logDriver?.options ?? {},
    },
    networks: request.networks,
    hostNetwork: request.hostNetwork,
    ports: request.ports,
    ...(request.devices !== undefined && { devices: request.devices }),
  };
}

/** Returns `Config.Env`: the request's entries as given, then the image's for other names. */
function settingsOf(own: readonly string[], image: readonly string[]): readonly string[] {
  const nameOf = (entry: string) => entry.replace(/=.*/s, "");
  const named = new Set(own.map(nameOf));
  return [...own, ...image.filter((entry) => !named.has(nameOf(entry)))];
}

function stopSignalOf(spec: ContainerSpec, image: Image): string {
  return signalName(spec.stopSignal || image.config.stopSignal || "SIGTERM");
}
