/** The names of volume drivers, and the state that a node reports for each of its plugins. */
import type { Mount } from "./task.ts";

export interface VolumeDriverStatus {
  readonly name: string;
  /** The reason why the plugin cannot serve volumes now. Absent if it can. */
  readonly problem?: string;
}

/** Returns true for the built-in driver, which is also the default. */
export function isLocalDriver(name: string): boolean {
  return name === "" || name === "local" || name === "default";
}

/**
 * Returns true if `requested` refers to the driver `name`. The name of a managed plugin may be
 * written without the tag `latest`, and with Docker Hub's domain.
 */
export function matchesDriver(name: string, requested: string): boolean {
  const shortName = requested.replace(/^docker\.io\/(library\/)?/, "");
  return name === shortName || name === `${shortName}:latest`;
}

/** Returns the volume plugins that the mounts name, without duplicates. */
export function listRequiredDrivers(mounts: readonly Mount[]): readonly string[] {
  if (mounts.length === 0) return [];
  const names = mounts.map(({ volume }) => volume?.driver?.name ?? "");
  return [...new Set(names.filter((name) => !isLocalDriver(name)))];
}
