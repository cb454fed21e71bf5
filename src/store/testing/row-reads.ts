/** Counts the rows that are read from all stores. Unlike time, the count does not depend on the host. */
import { Table } from "../table.ts";

/** Runs `work` and returns the number of rows that were read in the meantime. */
export async function countRowReads(work: () => unknown): Promise<number> {
  const { get } = Table.prototype;
  let count = 0;
  Table.prototype.get = function (id) {
    count += 1;
    return get.call(this, id);
  };
  try {
    await work();
  } finally {
    Table.prototype.get = get;
  }
  return count;
}
