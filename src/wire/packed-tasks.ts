/**
 * The packed form of a snapshot's tasks. In the plain form, each task repeats its spec and the names
 * of its fields. Here each batch states those names once, and the snapshot states each spec once.
 */
import type { Packr as TypedPackr } from "msgpackr";
import { Packr } from "msgpackr/pack";
import type { Task } from "../model/task.ts";

/** Each batch defines its own records, so it needs no state of the encoder. */
const records: TypedPackr = new Packr({
  useRecords: true,
  int64AsType: "number",
  copyBuffers: true,
  moreTypes: false,
});

/** In a packed task, these fields hold a position in the list of shared values. */
const sharedFields = ["serviceId", "serviceName", "serviceLabels", "spec", "nodeId"] as const;
type PackedTask = Record<(typeof sharedFields)[number], unknown>;

export interface PackedBatch {
  /** The values that this batch appends to the list of shared values. */
  readonly shared: readonly unknown[];
  readonly tasks: Uint8Array;
}

/** Packs the batches of one snapshot. Objects are shared by identity, as they are in the store. */
export class TaskPacker {
  readonly #positions = new Map<unknown, number>();

  pack(tasks: readonly Task[]): PackedBatch {
    const shared: unknown[] = [];
    const locate = (value: unknown): number => {
      const known = this.#positions.get(value);
      if (known !== undefined) return known;
      shared.push(value);
      this.#positions.set(value, this.#positions.size);
      return this.#positions.size - 1;
    };
    const packed = tasks.map((task) => {
      const copy: PackedTask = { ...task };
      for (const field of sharedFields) copy[field] = locate(task[field]);
      return copy;
    });
    return { shared, tasks: new Uint8Array(records.pack(packed)) };
  }
}

/** Unpacks the batches of one snapshot, in their order. It throws if a batch is malformed. */
export class TaskUnpacker {
  readonly #shared: unknown[] = [];

  unpack(batch: PackedBatch): unknown[] {
    for (const value of batch.shared) this.#shared.push(value);
    const tasks = records.unpack(batch.tasks) as PackedTask[];
    for (const task of tasks) {
      for (const field of sharedFields) task[field] = this.#lookUp(task[field]);
    }
    return tasks;
  }

  #lookUp(position: unknown): unknown {
    if (typeof position === "number" && position in this.#shared) return this.#shared[position];
    throw new Error(`a task refers to the shared value ${position}, which is missing`);
  }
}
