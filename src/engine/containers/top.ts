/**
 * Implements `docker top` by running `ps` on the host and keeping the rows of the container's
 * processes (moby daemon/top_unix.go).
 */
import { failure } from "../../lib/errors.ts";
import type { HostFacts } from "./records.ts";

export interface ProcessTable {
  readonly titles: readonly string[];
  readonly processes: readonly (readonly string[])[];
}

/**
 * Runs `ps` with `psArguments`, or with `-ef` if that is empty, and returns the rows for `pids`.
 */
export async function listProcesses(
  psArguments: string,
  pids: readonly number[],
  host: HostFacts,
): Promise<ProcessTable> {
  const args = psArguments.trim() === "" ? "-ef" : psArguments.trim();
  return parsePs(await host.ps(args.split(/\s+/)), pids);
}

/**
 * Returns the column titles and the rows for `pids` from the output of `ps`. Throws if there is no
 * PID column.
 */
export function parsePs(output: string, pids: readonly number[]): ProcessTable {
  const [headerLine = "", ...rowLines] = output.split("\n");
  const titles = headerLine.trim().split(/\s+/);
  const pidColumn = titles.indexOf("PID");
  if (pidColumn < 0) throw failure("internal", "Couldn't find PID field in ps output");
  const wanted = new Set(pids.map(String));
  let isWanted = false;
  const rows = rowLines
    .map((line) => line.trim().split(/\s+/))
    .filter((fields) => {
      const pid = fields[pidColumn] ?? "";
      // With `-m`, each process is followed by its threads, which have a dash in the PID column.
      if (pid !== "-") isWanted = wanted.has(pid);
      return isWanted;
    });
  return { titles, processes: rows.map((fields) => toColumns(fields, titles.length)) };
}

/**
 * Joins any extra fields into the last column, because that is the command and may contain spaces.
 */
function toColumns(fields: readonly string[], count: number): readonly string[] {
  if (fields.length <= count) return fields;
  return [...fields.slice(0, count - 1), fields.slice(count - 1).join(" ")];
}
