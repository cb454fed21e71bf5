/** CPU and memory as numbers that can be added. */
export interface Resources {
  /** Billionths of a CPU. */
  readonly nanoCpus: number;
  readonly memoryBytes: number;
}
/** A count of something else that a node has, such as GPUs (Docker's generic resources). */
export interface GenericReservation {
  readonly kind: string;
  readonly value: number;
  /** The one resource that is wanted; `value` is 1 then. Absent: any. */
  readonly name?: string;
}
/** Generic resources of a node, or those of them that a task was given: counted, or each by its name. */
export type GenericResource =
  | { readonly kind: string; readonly value: number; readonly name: null }
  | { readonly kind: string; readonly value: null; readonly name: string };
export interface Limits extends Resources {
  /** Most processes and threads; 0 is unlimited. */
  readonly pids: number;
  /** A task's swap in addition to its memory; -1 is unlimited. If absent, it equals the memory limit. */
  readonly swapBytes?: number;
  /** A task's swappiness, 0 to 100. If absent or -1, the node's applies. */
  readonly swappiness?: number;
}
export const noResources: Resources = { nanoCpus: 0, memoryBytes: 0 };

/** Returns the limit of memory plus swap, as Docker's `MemorySwap`: -1 is unlimited, 0 is not set. */
export function memorySwapOf({ memoryBytes, swapBytes = memoryBytes }: Limits): number {
  return swapBytes === -1 ? -1 : memoryBytes + swapBytes;
}

/** Returns the swappiness to set, or null to keep the node's. */
export function swappinessOf({ swappiness = -1 }: Limits): number | null {
  return swappiness === -1 ? null : swappiness;
}
