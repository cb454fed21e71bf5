/** The backend contract for volumes. */
import type { Volume, VolumeSpec } from "../model/volume.ts";

/** The operations on this node's volumes. Volumes are referenced by their full name. */
export interface VolumeBackend {
  /** Lists the local volumes. */
  list(): Promise<readonly Volume[]>;
  /** Lists the volumes of plugins, with a warning for each plugin that did not respond. */
  listFromPlugins(): Promise<{
    readonly volumes: readonly Volume[];
    readonly warnings: readonly string[];
  }>;
  get(name: string): Promise<Volume>;
  /**
   * Creates a volume, or returns the existing volume with that name unchanged. If the name is
   * empty, one is generated.
   */
  create(driver: string, spec: VolumeSpec): Promise<Volume>;
  /** Fails if a container uses the volume. With `force`, a missing volume is not an error. */
  remove(name: string, force: boolean): Promise<void>;
  /** Removes the volumes in `names` that no container uses. */
  prune(
    names: readonly string[],
  ): Promise<{ readonly removed: readonly string[]; readonly bytes: number }>;
  /** Returns the volume's disk usage in bytes. */
  diskUsageBytes(volume: Volume): Promise<number>;
}
