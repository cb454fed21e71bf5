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
}
export const noResources: Resources = { nanoCpus: 0, memoryBytes: 0 };
