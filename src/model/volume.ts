/** Volumes: directories of one node that outlive its containers. */

import type { InstantMs } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import type { Labels } from "./stored.ts";
import type { VolumeOptions } from "./task.ts";

export interface VolumeSpec {
  readonly name: string;
  readonly labels: Labels;
  /** `type`, `device` and `o`, as mount(8) takes them; none: a plain directory. */
  readonly options: Readonly<Record<string, string>>;
}
export interface Volume extends VolumeSpec {
  readonly createdAt: InstantMs;
  /** Its content's path on the node. */
  readonly mountpoint: string;
  /** The container that it was made for and goes with; null: it stays until it is removed. */
  readonly containerId: string | null;
}

/** The label by which `docker volume ls` and prune know a volume without a name of its own. */
export const anonymousLabel = "com.docker.volume.anonymous";

const namePattern = /^[a-zA-Z0-9][a-zA-Z0-9_.-]*$/;
/** Longest name, in characters: it is that of a directory. */
const nameLengthMax = 255;
const knownOptions = ["type", "device", "o", "size"];
/** Options that make no sense without others (moby volume/local). */
const neededBy: Readonly<Record<string, readonly string[]>> = {
  device: ["type"],
  type: ["device"],
  o: ["device", "type"],
};

export function isVolumeName(name: string): boolean {
  return name.length <= nameLengthMax && namePattern.test(name);
}

/** Throws ShoalError in docker's words: unknown drivers are "not-found", everything else "invalid". */
export function validateVolume(driver: string, spec: VolumeSpec): void {
  if (spec.name.length < 2) {
    throw failure(
      "invalid",
      `create ${spec.name}: volume name is too short, names should be at least two alphanumeric characters`,
    );
  }
  validateMountedVolume(driver, spec);
}

/** Checks a volume that a service's mount names, whose name may have one letter in swarm. Throws as `validateVolume`. */
export function validateMountedVolume(driver: string, { name, options }: VolumeSpec): void {
  if (!["", "local", "default"].includes(driver)) {
    throw failure(
      "not-found",
      `create ${name}: error looking up volume plugin ${driver}: plugin "${driver}" not found`,
    );
  }
  if (!isVolumeName(name)) {
    throw failure(
      "invalid",
      `create ${name}: "${name}" includes invalid characters for a local volume name, only "[a-zA-Z0-9][a-zA-Z0-9_.-]" are allowed. If you intended to pass a host directory, use absolute path`,
    );
  }
  for (const option of Object.keys(options)) {
    if (!knownOptions.includes(option)) {
      throw failure("invalid", `create ${name}: invalid option: "${option}"`);
    }
    for (const needed of neededBy[option] ?? []) {
      if (!options[needed]) {
        throw failure("invalid", `create ${name}: missing required option: "${needed}"`);
      }
    }
  }
  if (options["size"] !== undefined) {
    throw failure("invalid", `create ${name}: quota size requested but no quota support`);
  }
}

/** The volume that a mount asks for where there is none of its name. */
export function volumeOfMount(
  name: string,
  options: VolumeOptions | null,
): { readonly driver: string; readonly spec: VolumeSpec } {
  const driver = options?.driver ?? null;
  return {
    driver: driver?.name ?? "",
    spec: { name, labels: options?.labels ?? {}, options: driver?.options ?? {} },
  };
}
