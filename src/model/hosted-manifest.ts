/**
 * An image manifest in the swarm's built-in registry, with its tags and the nodes that store the
 * complete image.
 */
import type { Stored } from "./stored.ts";

export interface HostedManifest extends Stored {
  /** The repository name without a registry address, such as `team/app`. */
  readonly repository: string;
  /** `sha256:` followed by 64 hex digits. */
  readonly digest: string;
  /** Within a repository, each tag refers to exactly one manifest. */
  readonly tags: readonly string[];
  /** The IDs of the nodes that store the image, starting with the node that received the push. */
  readonly nodes: readonly string[];
}

/**
 * Returns the ID of a manifest's row. The ID is deterministic, so pushing the same manifest again
 * finds the existing row.
 */
export function hostedManifestId(repository: string, digest: string): string {
  return `${repository}@${digest}`;
}
