/** The engine's contract with the disk for its volumes; io/containers/volume-store.ts implements it. */
import type { Volume } from "../../model/volume.ts";

export interface FillRequest {
  /** The volume's mount point, or a subpath of it. */
  readonly directory: string;
  /** The layers of the image, lowest first. */
  readonly layers: readonly string[];
  /** The path in the image. */
  readonly path: string;
  /** "empty" also resumes a copy that was interrupted, and "never" abandons one. */
  readonly when: "empty" | "interrupted" | "never";
}

export interface VolumeStore {
  /**
   * Returns every volume, including directories with `_data` that have no record, and the paths of all other entries.
   * It finishes removals that a crash interrupted. Throws naming a damaged file.
   */
  load(): Promise<{ readonly volumes: readonly Volume[]; readonly foreign: readonly string[] }>;
  /** Where the content of a volume of this name is stored. */
  mountpointOf(name: string): string;
  /** Creates the directory if it is missing, and writes the record durably. */
  save(volume: Volume): Promise<void>;
  /** Removes the volume and its content. Throws "conflict", and removes nothing, while the operator has a file system mounted in it. */
  remove(volume: Volume): Promise<void>;
  /** Mounts what its options describe, unless something is mounted there. Throws "invalid" with the message of mount. */
  mount(volume: Volume): Promise<void>;
  /** Unmounts what its options describe, and nothing else. */
  unmount(volume: Volume): Promise<void>;
  /** Copies a directory of an image into the volume, with owners and modes. */
  fill(volume: Volume, request: FillRequest): Promise<void>;
  /** Resolves a subpath. Throws "not-found" when it is missing, and "invalid" when a link leads out of the volume. */
  pathWithin(volume: Volume, subpath: string): Promise<string>;
  /** Bytes that its content takes on the disk. */
  bytes(volume: Volume): Promise<number>;
}
