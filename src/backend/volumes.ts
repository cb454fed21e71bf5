/** The backend contract for volumes. */
import type { Volume, VolumeSpec } from "../model/volume.ts";

/** Volumes of this node; they are named in full. */
export interface VolumeBackend {
  list(): Promise<readonly Volume[]>;
  get(name: string): Promise<Volume>;
  /** One of that name that is there already is answered as it is. Without a name it gets one. */
  create(driver: string, spec: VolumeSpec): Promise<Volume>;
  /** Refused while a container has it. With `force`, one that is not there is fine. */
  remove(name: string, force: boolean): Promise<void>;
  /** Removes those of `names` that no container has. */
  prune(
    names: readonly string[],
  ): Promise<{ readonly removed: readonly string[]; readonly bytes: number }>;
  /** Bytes on the disk. */
  bytes(volume: Volume): Promise<number>;
}
