/**
 * Reads the output of a Rust test program that ran with `--show-output`. A test that cannot run
 * prints "SKIPPED: reason" and returns, which the program counts as passed.
 */
import type { Failure, FileResult, Skip } from "./results.ts";
import { findRustSkipReason } from "./skips.ts";

export function readCargoResults(
  output: string,
  hasSucceeded: boolean,
): Pick<FileResult, "passed" | "failures" | "skips"> {
  const failures: Failure[] = [...output.matchAll(/^test (\S+) \.\.\. FAILED$/gm)].map(
    ([, name = ""]) => ({ name, message: findOutput(output, name) }),
  );
  const summary = [...output.matchAll(/^test result: \w+\. (\d+) passed/gm)].at(-1);
  if (failures.length === 0 && (!hasSucceeded || summary === undefined)) {
    failures.push({ name: "", message: "the program did not end as expected" });
  }
  const ignored = [...output.matchAll(/^test (\S+) \.\.\. ignored(?:, (.*))?$/gm)].map(
    ([, name = "", detail = ""]): Skip => ({
      name,
      reason: detail.startsWith("the other half of ") ? "helper" : "unknown",
    }),
  );
  const skips = listEarlyReturns(output);
  const passed = Math.max(0, Number(summary?.[1] ?? 0) - skips.length);
  return { passed, failures, skips: [...ignored, ...skips] };
}

/** Returns what a failed test has printed, beginning with its panic. */
function findOutput(output: string, name: string): string {
  const section = output.split(`---- ${name} stdout ----\n`)[1] ?? "";
  const [text = ""] = section.split(/^(?:---- \S+ stdout ----|failures:|test result: .*)$/m);
  return text.slice(Math.max(0, text.search(/^thread .* panicked/m))).trim() || "it failed";
}

function listEarlyReturns(output: string): readonly Skip[] {
  const skips: Skip[] = [];
  /** The passing test whose output is being read. */
  let name: string | null = null;
  let inSuccesses = false;
  for (const line of output.split("\n")) {
    const section = /^---- (\S+) stdout ----$/.exec(line)?.[1];
    const detail = /^(?:!!! )?SKIPPED:? (.*?)(?: !!!)?$/i.exec(line)?.[1];
    if (line === "successes:" || line === "failures:") {
      inSuccesses = line === "successes:";
      name = null;
    } else if (section !== undefined) {
      name = inSuccesses ? section : null;
    } else if (detail !== undefined && name !== null) {
      skips.push({ name, reason: findRustSkipReason(detail), detail });
      name = null;
    }
  }
  return skips;
}
