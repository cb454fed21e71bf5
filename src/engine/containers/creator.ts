/** From a request of `docker create` to a container that has not run: everything it names is found, its record is written, its volumes are there. */

import { randomBytes, randomInt } from "node:crypto";
import type { CreateRequest } from "../../backend/containers.ts";
import { platformProblem } from "../../image/format/config.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import { namedAppArmorProfile, unconfinedProfile } from "../../model/apparmor.ts";
import type { Container } from "../../model/container.ts";
import type { HostConfig } from "../../model/host-config.ts";
import type { Image } from "../../model/image.ts";
import { withDefaultLog } from "../../model/log-options.ts";
import { randomName } from "../../model/random-name.ts";
import type { ContainerSpec, Mount, TaskSpec } from "../../model/task.ts";
import type { KeyedQueue } from "../keyed-queue.ts";
import { refusePrivateDataRoot } from "../oci/mount-propagation.ts";
import { checkRuntime } from "../oci/nvidia-runtime.ts";
import { withInherited } from "../volumes/inherited-mounts.ts";
import type { Volumes } from "../volumes/volumes.ts";
import { defaultsFor, withDefaultModes } from "./defaults.ts";
import { withPossibleLimits } from "./kernel-limits.ts";
import { resolveLinks } from "./links.ts";
import { checkName, checkNameIsFree } from "./names.ts";
import type { ContainerNetworks } from "./networks.ts";
import {
  checkRequest,
  checkWorkingDirectory,
  containerOf,
  type RequestContext,
} from "./request.ts";
import { joinedId, withJoinedIds } from "./shared-namespaces.ts";
import type { ContainerTable } from "./table.ts";
import { checkNanoCpus, supportedLimits } from "./unsupported-limits.ts";

const idBytes = 32;

export interface CreatorOptions {
  readonly context: RequestContext;
  readonly table: ContainerTable;
  readonly volumes: Volumes;
  readonly networks: ContainerNetworks;
  /** By container. */
  readonly turns: KeyedQueue;
  /** Of containers that name none; null: json-file. */
  readonly logDriver: TaskSpec["logDriver"];
}

export class ContainerCreator {
  readonly #options: CreatorOptions;

  constructor(options: CreatorOptions) {
    this.#options = options;
  }

  /** Throws in docker's words; then nothing is left of it. */
  async create(
    asked: CreateRequest,
  ): Promise<{ readonly id: string; readonly warnings: readonly string[] }> {
    const { context, table, logDriver } = this.#options;
    const request = withDefaultLog(asked, logDriver);
    checkRuntime(request.host.runtime, context.defaults);
    const wanted = request.name.replace(/^\//, "");
    if (wanted !== "") {
      checkName(wanted);
      checkNameIsFree(wanted, table.containers());
    }
    const { image, warnings } = await this.#findImage(request);
    const { spec, inherited, ...resolved } = await this.#resolve(request).catch(withoutNotFound);
    const support = context.host.cgroupSupport();
    checkNanoCpus(request.limits.nanoCpus, support);
    const supported = supportedLimits(request.limits, resolved.host.resources, support);
    const possible = await withPossibleLimits(supported.resources, context.host);
    const host = {
      ...withDefaultModes(resolved.host, context.defaults),
      resources: possible.resources,
    };
    refusePrivateDataRoot(spec.mounts, context.records.dataRoot);
    await checkRequest(context.host, { ...request, spec }, image);
    await checkWorkingDirectory(context.images, image, spec);
    const unconfined = await this.#checkAppArmor(host);
    // In the same turn as the last look at image and names: from here on both are held.
    if (context.images.find(image.id) === null) {
      throw failure("not-found", `No such image: ${request.spec.image}`);
    }
    const isTaken = (name: string) => table.containers().some((one) => one.name === name);
    const name = wanted || randomName({ below: randomInt }, isTaken);
    checkNameIsFree(name, table.containers());
    const id = randomBytes(idBytes).toString("hex");
    const made = containerOf(
      { ...context, ...(context.defaults && { defaults: defaultsFor(host, context.defaults) }) },
      {
        id,
        name,
        spec,
        labels: {},
        limits: supported.limits,
        logDriver: request.logDriver,
        networks: [],
        files: () => [],
        hostNetwork: host.networkMode === "host",
        ports: [],
      },
      image,
      inherited,
    );
    await this.#options.turns.take(id, () => this.#write({ ...made, host }, image));
    return {
      id,
      warnings: [...warnings, ...supported.warnings, ...possible.warnings, ...unconfined],
    };
  }

  /** Refuses a custom profile that the host lacks. Returns a warning if the default profile was named but cannot be applied. */
  async #checkAppArmor({ securityOptions }: HostConfig): Promise<readonly string[]> {
    const named = namedAppArmorProfile(securityOptions);
    if (named === "" || named === unconfinedProfile) return [];
    if ((await this.#options.context.host.appArmorProfile(named)) !== "") return [];
    return [`AppArmor is not available on this host, so the profile ${named} is not applied.`];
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
  async #resolve({ spec, host }: CreateRequest): Promise<{
    readonly host: HostConfig;
    readonly spec: ContainerSpec;
    readonly inherited: readonly Mount[];
  }> {
    const { table, networks } = this.#options;
    const joined = withJoinedIds(host, table.containers());
    const endpoints = await networks.resolve(host.endpoints, { allowMissing: true });
    const containers = table.containers();
    const owner = containers.find(({ id }) => id === joinedId(joined.networkMode));
    const domainname = owner?.host?.domainname ?? joined.domainname;
    const { own, inherited } = withInherited(host.volumesFrom, spec.mounts, containers);
    return {
      host: resolveLinks({ ...joined, endpoints, domainname }, containers),
      spec: { ...spec, mounts: own, hostname: owner?.hostname ?? spec.hostname },
      inherited,
    };
  }

  async #write(container: Container, image: Image): Promise<void> {
    const { context, table, volumes } = this.#options;
    const entry = table.add(container);
    try {
      await context.records.save(container, true);
      const layers = context.images.layerDirectories(image);
      for (const mount of container.mounts) {
        if (mount.kind === "volume") await volumes.prepare(container.id, mount, layers);
      }
      table.publish(container.id, "create", {});
    } catch (error) {
      await volumes.detach(container, false);
      await context.records.remove(container.id);
      table.drop(entry);
      throw withInvalid(error);
    }
  }
}

/** For a client "not found" means that it has to pull the image: nothing else may be answered so. */
function withInvalid(error: unknown): unknown {
  const isMissing = error instanceof ShoalError && error.code === "not-found";
  return isMissing ? failure("invalid", error.message, error) : error;
}

function withoutNotFound(error: unknown): never {
  throw withInvalid(error);
}
