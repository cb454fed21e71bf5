/**
 * Implements `docker create`: resolves everything that the request refers to, saves the container's
 * record and prepares its volumes.
 */

import { randomBytes, randomInt } from "node:crypto";
import type { CreateRequest } from "../../backend/containers.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import { namedAppArmorProfile, unconfinedProfile } from "../../model/apparmor.ts";
import type { Container, MountPoint } from "../../model/container.ts";
import type { HostConfig } from "../../model/host-config.ts";
import type { Image } from "../../model/image.ts";
import { withDefaultLog } from "../../model/log-options.ts";
import { randomName } from "../../model/random-name.ts";
import { optionLabels, selinuxWarnings } from "../../model/selinux.ts";
import type { ContainerSpec, Mount, TaskSpec } from "../../model/task.ts";
import { isMissingPlugin } from "../../model/volume.ts";
import { platformProblem } from "../../specs/image/config.ts";
import type { KeyedQueue } from "../keyed-queue.ts";
import { refusePrivateDataRoot } from "../oci/mount-propagation.ts";
import { withSelinuxLabels } from "../selinux/labels.ts";
import { refuseHostAccess } from "../user-namespaces/conflicts.ts";
import type { UserNamespaces } from "../user-namespaces/user-namespaces.ts";
import { resolveVolumesFrom } from "../volumes/inherited-mounts.ts";
import type { Volumes } from "../volumes/volumes.ts";
import { defaultsFor, withDefaultModes } from "./defaults.ts";
import { unpackImages } from "./image-mounts.ts";
import { dropUnsupportedIoWeights } from "./kernel-limits.ts";
import { resolveLinks } from "./links.ts";
import { checkName, checkNameIsFree } from "./names.ts";
import type { ContainerNetworks } from "./networks.ts";
import {
  buildContainerRecord,
  checkRequest,
  checkWorkingDirectory,
  type RequestContext,
} from "./request.ts";
import { selectRuntime } from "./runtimes.ts";
import { joinedContainerId, withJoinedIds } from "./shared-namespaces.ts";
import type { ContainerTable } from "./table.ts";
import { checkNanoCpus, supportedLimits } from "./unsupported-limits.ts";

const idBytes = 32;

export interface CreatorOptions {
  readonly context: RequestContext;
  readonly table: ContainerTable;
  readonly volumes: Volumes;
  readonly userNamespaces: UserNamespaces;
  readonly networks: ContainerNetworks;
  /** The locks that serialize operations, keyed by container ID. */
  readonly containerLocks: KeyedQueue;
  /** The default log driver for containers that do not specify one. Null means json-file. */
  readonly logDriver: TaskSpec["logDriver"];
}

export class ContainerCreator {
  readonly #options: CreatorOptions;

  constructor(options: CreatorOptions) {
    this.#options = options;
  }

  /** Creates a container. On failure, it cleans up and throws an error with Docker's wording. */
  async create(
    originalRequest: CreateRequest,
  ): Promise<{ readonly id: string; readonly warnings: readonly string[] }> {
    const { context, table, logDriver } = this.#options;
    const request = withDefaultLog(originalRequest, logDriver);
    const runtime = selectRuntime(request.host.runtime, context.defaults);
    const requestedName = request.name.replace(/^\//, "");
    if (requestedName !== "") {
      checkName(requestedName);
      checkNameIsFree(requestedName, table.containers());
    }
    const { image, warnings } = await this.#findImage(request);
    const {
      spec,
      inherited: inheritedMounts,
      ...resolved
    } = await this.#resolve(request).catch(rethrowNotFoundAsInvalid);
    const cgroupSupport = context.host.cgroupSupport();
    checkNanoCpus(request.limits.nanoCpus, cgroupSupport);
    const supported = supportedLimits(request.limits, resolved.host.resources, cgroupSupport);
    const ioLimits = await dropUnsupportedIoWeights(supported.resources, context.host);
    const hostConfig = {
      ...withDefaultModes(resolved.host, context.defaults),
      resources: ioLimits.resources,
    };
    refusePrivateDataRoot(spec.mounts, context.records.dataRoot);
    await checkRequest(context.host, { ...request, spec }, image);
    await checkWorkingDirectory(context.images, image, spec);
    const securityWarnings = [
      ...(await this.#checkAppArmor(hostConfig)),
      ...(context.host.selinux ? [] : selinuxWarnings(optionLabels(hostConfig.securityOptions))),
    ];
    const ids = await this.#options.userNamespaces.resolve(
      request.userNamespace ?? (hostConfig.usernsMode === "host" ? { kind: "host" } : undefined),
    );
    // There is no `await` between these checks and the insert, so the image cannot be removed and
    // the name cannot be taken in between.
    if (context.images.find(image.id) === null) {
      throw failure("not-found", `No such image: ${request.spec.image}`);
    }
    const isTaken = (name: string) => table.containers().some((other) => other.name === name);
    const name = requestedName || randomName({ below: randomInt }, isTaken);
    checkNameIsFree(name, table.containers());
    const id = randomBytes(idBytes).toString("hex");
    const container = buildContainerRecord(
      {
        ...context,
        ...(context.defaults && { defaults: defaultsFor(hostConfig, context.defaults) }),
      },
      {
        id,
        name,
        spec,
        labels: {},
        limits: supported.limits,
        logDriver: request.logDriver,
        networks: [],
        files: () => [],
        hostNetwork: hostConfig.networkMode === "host",
        ports: [],
        runtime,
      },
      image,
      inheritedMounts,
    );
    await this.#options.containerLocks.run(id, () =>
      this.#register({ ...container, ...ids, host: hostConfig }, image),
    );
    return {
      id,
      warnings: [...warnings, ...supported.warnings, ...ioLimits.warnings, ...securityWarnings],
    };
  }

  /**
   * Throws if the container requests a custom AppArmor profile that is not loaded on the host.
   * Returns a warning if it explicitly requests the default profile and AppArmor is unavailable.
   */
  async #checkAppArmor({ securityOptions }: HostConfig): Promise<readonly string[]> {
    const profile = namedAppArmorProfile(securityOptions);
    if (profile === "" || profile === unconfinedProfile) return [];
    if ((await this.#options.context.host.appArmorProfile(profile)) !== "") return [];
    return [`AppArmor is not available on this host, so the profile ${profile} is not applied.`];
  }

  async #findImage({
    spec,
    platform,
  }: CreateRequest): Promise<{ readonly image: Image; readonly warnings: readonly string[] }> {
    const { images, architecture } = this.#options.context;
    const image = await images.get(spec.image, platform);
    if (platform !== null || platformProblem(image, spec.image, architecture) === null) {
      return { image, warnings: [] };
    }
    const warning = `The requested image's platform (${image.os}/${image.architecture}) does not match the detected host platform (linux/${architecture}) and no specific platform was requested`;
    return { image, warnings: [warning] };
  }

  /** Finds the containers and networks that the request names. */
  async #resolve({ spec, host: hostConfig }: CreateRequest): Promise<{
    readonly host: HostConfig;
    readonly spec: ContainerSpec;
    readonly inherited: readonly Mount[];
  }> {
    const { table, networks } = this.#options;
    const withResolvedModes = withJoinedIds(hostConfig, table.containers());
    const endpoints = await networks.resolve(hostConfig.endpoints, { allowMissing: true });
    const containers = table.containers();
    const networkOwner = containers.find(
      ({ id }) => id === joinedContainerId(withResolvedModes.networkMode),
    );
    const domainname = networkOwner?.host?.domainname ?? withResolvedModes.domainname;
    const { own, inherited: inheritedMounts } = resolveVolumesFrom(
      hostConfig.volumesFrom,
      spec.mounts,
      containers,
    );
    return {
      host: resolveLinks({ ...withResolvedModes, endpoints, domainname }, containers),
      spec: { ...spec, mounts: own, hostname: networkOwner?.hostname ?? spec.hostname },
      inherited: inheritedMounts,
    };
  }

  async #register(container: Container, image: Image): Promise<void> {
    const { context, table, volumes } = this.#options;
    refuseHostAccess(container);
    const entry = table.add(withSelinuxLabels(container, context.host, () => table.containers()));
    try {
      await context.records.save(entry.container, true);
      await unpackImages(container, context.images);
      const layers = context.images.layerDirectories(image);
      for (const mount of container.mounts) {
        if (mount.kind !== "volume") continue;
        await volumes.prepare(container.id, withDefaultDriver(container, mount), layers);
      }
      table.publish(container.id, "create", {});
    } catch (error) {
      await volumes.detach(container, false);
      await context.records.remove(container.id);
      table.drop(entry);
      // dockerd also responds with "not found" for a missing volume plugin.
      throw isMissingPlugin(error) ? error : notFoundToInvalid(error);
    }
  }
}

/** Applies `--volume-driver` to the volumes that the image declares. */
function withDefaultDriver({ host, spec }: Container, mount: MountPoint): MountPoint {
  const name = host?.volumeDriver ?? "";
  const isRequested = spec.mounts.some(({ target }) => target === mount.target);
  if (name === "" || !mount.isAnonymous || isRequested) return mount;
  const driver = { name, options: {} };
  return { ...mount, volume: { noCopy: false, subpath: "", labels: {}, driver } };
}

/**
 * Converts a "not-found" error to "invalid". Clients respond to "not found" by pulling the image,
 * so only a missing image may produce it.
 */
function notFoundToInvalid(error: unknown): unknown {
  const isMissing = error instanceof ShoalError && error.code === "not-found";
  return isMissing ? failure("invalid", error.message, error) : error;
}

function rethrowNotFoundAsInvalid(error: unknown): never {
  throw notFoundToInvalid(error);
}
