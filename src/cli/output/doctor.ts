/**
 * Formats the output of `network doctor`, with one line per failed check, or per check if `verbose`
 * is set.
 */
import type { NetworkCheckJson } from "../../specs/engine-types.ts";
import { renderTable } from "./table.ts";

export function doctorText(checks: readonly NetworkCheckJson[], verbose: boolean): string {
  const failed = checks.filter(({ Problem }) => Problem !== null);
  const rows = (verbose ? checks : failed).map(({ Advice, Check, Node, Peer, Problem }) => [
    Node,
    Peer ?? "-",
    Check,
    Problem ?? "ok",
    Advice ?? "-",
  ]);
  const table = rows.length === 0 ? "" : renderTable(columns, rows);
  const nodes = new Set(checks.map(({ Node }) => Node)).size;
  const count = (number: number, noun: string) => `${number} ${noun}${number === 1 ? "" : "s"}`;
  return `${table}${count(checks.length, "check")} on ${count(nodes, "node")}, ${failed.length} failed\n`;
}
const columns = ["NODE", "PEER", "CHECK", "RESULT", "WHAT TO DO"];
