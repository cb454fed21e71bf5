/** Sorts the rows of a table by what their cells show. */
import { type ComponentChild, isValidElement, toChildArray } from "preact";
import { compareNames } from "./format.ts";

export interface TableOrder {
  readonly column: number;
  readonly direction: "ascending" | "descending";
}

const factors = new Map([
  ...Object.entries({ ms: 0.001, s: 1, min: 60, h: 3_600, d: 86_400, K: 1e3, M: 1e6 }),
  ...["kB", "MB", "GB", "TB"].map((unit, index) => [unit, 1000 ** (index + 1)] as const),
  ...["KiB", "MiB", "GiB", "TiB"].map((unit, index) => [unit, 1024 ** (index + 1)] as const),
]);

export function cellText(cell: ComponentChild): string {
  return toChildArray(cell)
    .map((child) => (isValidElement(child) ? cellText(child.props.children) : String(child)))
    .join("");
}

/** Returns the value of a text such as `3 min ago` or `1.5 GiB`. Other texts sort after all values. */
function readQuantity(text: string): number {
  const [, amount, unit = ""] =
    /^(?:in |[<>])?(\d+(?:\.\d+)?) ?([a-z%]*)(?:$|[ ,])/i.exec(text) ?? [];
  return amount === undefined ? Number.MAX_VALUE : Number(amount) * (factors.get(unit) ?? 1);
}

/** Empty cells are last in both directions. */
export function sortRows<Row extends { readonly cells: readonly ComponentChild[] }>(
  rows: readonly Row[],
  { column, direction }: TableOrder,
): Row[] {
  const sign = direction === "ascending" ? 1 : -1;
  return rows
    .map((row) => {
      const text = cellText(row.cells[column]);
      return { row, text, quantity: readQuantity(text), rank: Number(/^-?$/.test(text)) };
    })
    .sort(
      (a, b) => a.rank - b.rank || sign * (a.quantity - b.quantity || compareNames(a.text, b.text)),
    )
    .map(({ row }) => row);
}

/** A header sorts in ascending order, then in descending order, and then restores the table's own order. */
export function nextOrder(order: TableOrder | null, column: number): TableOrder | null {
  if (order?.column !== column) return { column, direction: "ascending" };
  return order.direction === "ascending" ? { column, direction: "descending" } : null;
}
