/** User namespaces: what a container asks for, which IDs it gets, and what a node supports. */

/**
 * @limit Containers: User and group IDs in the user namespace of a stack, counted from 0. A container
 * with a higher ID does not start.
 */
export const idsPerNamespace: number = 65_536;

/** Maps `size` consecutive IDs of a container to IDs of the host. */
export interface IdRange {
  readonly containerId: number;
  readonly hostId: number;
  readonly size: number;
}
export interface IdMapping {
  readonly uids: readonly IdRange[];
  readonly gids: readonly IdRange[];
}

/** A container without a request follows the daemon's `userns-remap` setting. */
export type UserNamespaceRequest =
  | { readonly kind: "host" }
  /** On one node, containers have the same IDs if and only if they have the same owner. */
  | { readonly kind: "private"; readonly owner: string };

/** What a node has found out by mounting an overlay and a tmpfs with an ID mapping. */
export interface UserNamespaceSupport {
  /** Why the node cannot run containers in a user namespace, or null if it can. */
  readonly problem: string | null;
  /** Whether it can map a volume of the type tmpfs, which needs Linux 6.3. */
  readonly mapsTmpfs: boolean;
  /** Set if the daemon runs with `userns-remap`. */
  readonly isRemapped?: true;
}

/** Returns the owner of the IDs that a stack's containers share. */
export function stackOwner(stack: string): string {
  return `stack:${stack}`;
}
