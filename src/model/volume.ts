/** Volumes, which are directories on one node that outlive containers. */

import type { InstantMs } from "../lib/clock.ts";
import { failure, ShoalError } from "../lib/errors.ts";
import type { Labels } from "./stored.ts";
import type { VolumeOptions } from "./task.ts";
import { isLocalDriver } from "./volume-driver.ts";

export interface VolumeSpec {
  readonly name: string;
  readonly labels: Labels;
  /**
   * The mount(8) options `type`, `device` and `o`. Without options, the volume is a plain
   * directory. The options of a plugin's volume are passed to the plugin.
   */
  readonly options: Readonly<Record<string, string>>;
}
export interface Volume extends VolumeSpec {
  readonly createdAt: InstantMs;
  /** The path of the volume's data on the node. */
  readonly mountpoint: string;
  /**
   * The container that the volume was created for and is removed with. Null if the volume must be
   * removed explicitly.
   */
  readonly containerId: string | null;
  /** Set if the volume is a copy of a managed volume. It is null once the managers have released it. */
  readonly copyId?: string | null;
  /** The stack that owns the data, which takes precedence over the label. It is "" for the admins. */
  readonly stack?: string | undefined;
  /**
   * Set if the volume was created for a stack that expires. That stack writes to no other volume, and
   * its removal deletes no other.
   */
  readonly lifetimeId?: string | undefined;
  /** What the managers last said about this copy. It outlives their record of the volume. */
  readonly history?: CopyHistory | undefined;
  /** Set if the volume was set aside when other data took its name. No prune removes it. */
  readonly keptFrom?: KeptFrom | undefined;
  /** If true, no container may mount the volume, because another copy is replacing it. */
  readonly isSealed?: boolean;
  /** The plugin that provides the volume. Absent for a local volume. */
  readonly driver?: string;
  /** `global` if the plugin provides the same volume on every node. */
  readonly scope?: "local" | "global";
  /** The details that the plugin reports when the volume is inspected. */
  readonly status?: Readonly<Record<string, unknown>>;
}

export interface CopyHistory {
  /** The ID of the managed volume, whose copies are ordered by `generation`. */
  readonly volumeId: string;
  readonly generation: number;
  readonly lineage: string;
  /** See `CopyOrder`. Both are absent if an earlier release assigned the copy. */
  readonly epoch?: number | undefined;
  /** Set only for a copy that is not the valid one, because that one is still being written. */
  readonly index?: number | undefined;
}

/** The position of a copy's data in the history of its volume. The fields are compared in this order. */
export interface CopyOrder {
  /** It grows with each recovery of the swarm, after which Raft indexes and generations can repeat. */
  readonly epoch: number;
  /** The generation of the valid copy from which the data came. */
  readonly generation: number;
  /** The Raft index of the volume's row when the data was taken. */
  readonly index: number;
}

/** The label that identifies anonymous volumes for `docker volume ls` and `docker volume prune`. */
export const anonymousLabel = "com.docker.volume.anonymous";

const namePattern = /^[a-zA-Z0-9][a-zA-Z0-9_.-]*$/;
/**
 * @limit Containers: Name of a volume, in characters.
 *
 * The name is used as a directory name.
 */
const nameLengthMax = 255;
const knownOptions = ["type", "device", "o", "size"];
/** Maps each option to the other options that it requires (moby volume/local). */
const requiredOptions: Readonly<Record<string, readonly string[]>> = {
  device: ["type"],
  type: ["device"],
  o: ["device", "type"],
};

export function isVolumeName(name: string): boolean {
  return name.length <= nameLengthMax && namePattern.test(name);
}

/** Docker's error for a volume plugin that does not exist. */
export class MissingPluginError extends ShoalError {
  constructor(plugin: string, prefix = "") {
    super(
      "not-found",
      `${prefix}error looking up volume plugin ${plugin}: plugin "${plugin}" not found`,
    );
  }
}

/** Returns true if the error, or one of its causes, is a missing volume plugin. */
export function isMissingPlugin(error: unknown): boolean {
  return (
    error instanceof MissingPluginError ||
    (error instanceof ShoalError && isMissingPlugin(error.cause))
  );
}

/** Throws Docker's error for a missing plugin unless `driver` is the local driver. */
export function requireLocalDriver(driver: string, name: string): void {
  if (isLocalDriver(driver)) return;
  throw new MissingPluginError(driver, `create ${name}: `);
}

/** Throws ShoalError("invalid") with Docker's message. A plugin validates its own names and options. */
export function validateVolume(driver: string, spec: VolumeSpec): void {
  if (spec.name.length < 2 && isLocalDriver(driver)) {
    throw failure(
      "invalid",
      `create ${spec.name}: volume name is too short, names should be at least two alphanumeric characters`,
    );
  }
  validateMountedVolume(driver, spec);
}

/**
 * Validates a volume in a service's mount, where single-letter names are allowed. Throws like
 * `validateVolume`.
 */
export function validateMountedVolume(driver: string, { name, options }: VolumeSpec): void {
  if (!isLocalDriver(driver)) {
    if (Math.max(name.length, driver.length) <= nameLengthMax) return;
    throw failure(
      "invalid",
      `the names of a volume and its driver must not be longer than ${nameLengthMax} characters`,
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
    for (const needed of requiredOptions[option] ?? []) {
      if (!options[needed]) {
        throw failure("invalid", `create ${name}: missing required option: "${needed}"`);
      }
    }
  }
  if (options["size"] !== undefined) {
    throw failure("invalid", `create ${name}: quota size requested but no quota support`);
  }
}

/** Returns the driver and spec with which a mount's volume is created if it does not exist. */
export function volumeSpecForMount(
  name: string,
  options: VolumeOptions | null,
): { readonly driver: string; readonly spec: VolumeSpec } {
  const driver = options?.driver ?? null;
  return {
    driver: driver?.name ?? "",
    spec: { name, labels: options?.labels ?? {}, options: driver?.options ?? {} },
  };
}

/** The origin of a kept copy. */
export interface KeptFrom {
  /** The name of the volume whose data it was. */
  readonly name: string;
  /** When it was set aside. */
  readonly at: InstantMs;
  /** True if it was a standby copy or the source of a move, and not the valid copy. */
  readonly isSpare?: true;
}
