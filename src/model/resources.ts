/** Types for CPU, memory and generic resources. */
export interface Resources {
  /** Billionths of a CPU. */
  readonly nanoCpus: number;
  readonly memoryBytes: number;
}
/** A reservation of generic resources, such as GPUs. */
export interface GenericReservation {
  readonly kind: string;
  readonly value: number;
  /**
   * The name of a specific resource, in which case `value` is 1. If absent, any resource of the
   * kind is accepted.
   */
  readonly name?: string;
}
/**
 * A generic resource of a node or assigned to a task. It is either a count or a single named
 * resource.
 */
export type GenericResource =
  | { readonly kind: string; readonly value: number; readonly name: null }
  | { readonly kind: string; readonly value: null; readonly name: string };
/** One physical device of a node, from its Container Device Interface (CDI) specifications. */
export interface NodeDevice {
  /** The CDI kind, such as `nvidia.com/gpu`. */
  readonly kind: string;
  readonly name: string;
  /** The other names that give access to the device, such as a GPU's index next to its UUID. */
  readonly aliases: readonly string[];
}
export interface Limits extends Resources {
  /** The maximum number of processes and threads. 0 means unlimited. */
  readonly pids: number;
  /** A task's swap in addition to its memory; -1 is unlimited. If absent, it equals the memory limit. */
  readonly swapBytes?: number;
  /** A task's swappiness, from 0 to 100. If absent or -1, the node's setting applies. */
  readonly swappiness?: number;
}
export const noResources: Resources = { nanoCpus: 0, memoryBytes: 0 };

/** Returns the limit of memory plus swap, as Docker's `MemorySwap`: -1 is unlimited, 0 is not set. */
export function memorySwapLimit({ memoryBytes, swapBytes = memoryBytes }: Limits): number {
  return swapBytes === -1 ? -1 : memoryBytes + swapBytes;
}

/** Returns the swappiness to set, or null to keep the node's setting. */
export function requestedSwappiness({ swappiness = -1 }: Limits): number | null {
  return swappiness === -1 ? null : swappiness;
}
