/** A manifest in the registries of a swarm's managers: its tags, and the nodes that have all of its image. */
import type { Stored } from "./stored.ts";

export interface HostedManifest extends Stored {
  /** `team/app`, without a registry's address. */
  readonly repository: string;
  /** `sha256:` and 64 hex digits. */
  readonly digest: string;
  /** Each tag of a repository stands for one manifest. */
  readonly tags: readonly string[];
  /** Ids of nodes, the one that it was pushed to first. */
  readonly nodes: readonly string[];
}

/** The id of a manifest's row: who pushes the same one again finds it. */
export function hostedManifestId(repository: string, digest: string): string {
  return `${repository}@${digest}`;
}
