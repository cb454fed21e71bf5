/**
 * The names of a node's local volumes. They tell the managers where data may be while the node is
 * down, and who owns it after its service has been removed.
 */
import type { Stored } from "../../../model/stored.ts";

/**
 * @limit Containers: Names of volumes that a node reports. While a node with more is down, a new
 * managed volume waits for it. `shoal volume rm` needs `--node` for the others.
 */
export const listedVolumesMax = 500;

export const listedContainersMax = 4;

/** A node of an earlier release reports neither field. */
export interface VolumeUse {
  /** The name of the server whose files the volume has, such as `PostgreSQL`. */
  readonly database?: string;
  /** The standalone containers that write to a database or belong to a Compose project, which may be "". */
  readonly containers?: readonly { readonly name: string; readonly project: string }[];
}

export interface ListedVolume extends VolumeUse {
  readonly name: string;
  /** The stack that owns the data, or "" if none is recorded. */
  readonly stack: string;
}

export interface VolumeList {
  /** Anonymous volumes are left out. */
  readonly volumes: readonly ListedVolume[];
  /** True if the node has more volumes than it has listed. */
  readonly isTruncated: boolean;
}

/** The row's ID is the node's. A node without volumes, or of an earlier release, has no row. */
export interface NodeVolumes extends Stored, VolumeList {}
