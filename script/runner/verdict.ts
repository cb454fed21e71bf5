/** Decides whether a run has passed, and writes its summary. */
import type { Excuse } from "./excuses.ts";
import { type FileResult, failedFile, type Skip } from "./results.ts";
import { skipReasons } from "./skips.ts";

export interface Rules {
  /** In CI and in a release, a test may lack a program or a kernel feature only with an excuse. */
  readonly isStrict: boolean;
  readonly excuses: readonly Excuse[];
}

export interface Verdict {
  /** The skipped tests and the slowest files. */
  readonly summary: string;
  /** The list of the failures, or "" if nothing has failed. */
  readonly failures: string;
  /** The last line of a run. */
  readonly total: string;
  readonly hasPassed: boolean;
}

/** The first words of each list of skipped tests in a summary. */
export const skipsHeading = "Skipped because ";

const slowestCount = 10;
/** The summary must be enough to understand a failure, because CI may keep only the end of a log. */
const failureLinesMax = 25;
const failureLineLengthMax = 500;

export function judge(results: readonly FileResult[], rules: Rules): Verdict {
  const passed = results.reduce((sum, result) => sum + result.passed, 0);
  const hasRunNothing = results.every((result) => result.passed + result.failures.length === 0);
  const problems = hasRunNothing ? [failedFile("script/test", "no test ran")] : [];
  const failures: string[] = [];
  /** The names of the skipped tests, by reason and then by file. */
  const groups = new Map<string, Map<string, string[]>>();
  let skipped = 0;
  for (const { file, skips, ...result } of [...results, ...problems]) {
    for (const { name, message } of result.failures) {
      failures.push([file, name, shorten(message)].filter(Boolean).join(": "));
    }
    for (const skip of skips) {
      const { reason, objection } = judgeSkip(file, skip, rules);
      const name = skip.detail === undefined ? skip.name : `${skip.name} (${skip.detail})`;
      if (objection !== null) {
        failures.push(`${file}: ${name}: skipped because ${reason}. ${objection}`);
        continue;
      }
      const group = groups.get(reason) ?? new Map<string, string[]>();
      groups.set(reason, group.set(file, [...(group.get(file) ?? []), name]));
      skipped += 1;
    }
  }
  const sections = [
    ...[...groups].map(([reason, files]) => formatSkips(reason, files)),
    formatList("Slowest files", listSlowest(results)),
  ];
  return {
    summary: sections.filter(Boolean).join("\n"),
    failures: formatList("Failed", failures),
    total: `${passed} passed, ${failures.length} failed, ${skipped} skipped`,
    hasPassed: failures.length === 0,
  };
}

function shorten(message: string): string {
  const lines = message.split("\n").filter((line) => line.trim() !== "");
  const kept = lines.slice(0, failureLinesMax).map((line) => line.slice(0, failureLineLengthMax));
  return [...kept, ...(lines.length > kept.length ? ["..."] : [])].join("\n    ");
}

function judgeSkip(
  file: string,
  skip: Skip,
  { isStrict, excuses }: Rules,
): { readonly reason: string; readonly objection: string | null } {
  const reason = skipReasons[skip.reason];
  if (skip.reason === "unknown") return { reason, objection: "Make it run, or list the reason." };
  if (skip.reason !== "missing") return { reason, objection: null };
  const excuse = excuses.find(({ tests }) =>
    tests[file]?.some((name) => skip.name.startsWith(name)),
  );
  if (excuse !== undefined) return { reason: excuse.reason, objection: null };
  const advice = "Install it, or excuse the test in script/runner/excuses.ts.";
  return { reason, objection: isStrict ? advice : null };
}

function listSlowest(results: readonly FileResult[]): readonly string[] {
  return results
    .filter(({ seconds }) => seconds > 0)
    .toSorted((a, b) => b.seconds - a.seconds)
    .slice(0, slowestCount)
    .map(({ file, seconds }) => `${seconds.toFixed(1).padStart(6)} s  ${file}`);
}

function formatSkips(reason: string, files: ReadonlyMap<string, readonly string[]>): string {
  const lines = [...files.keys()]
    .sort()
    .flatMap((file) => [file, ...(files.get(file) ?? []).map((name) => `  ${name}`)]);
  return formatList(`${skipsHeading}${reason} (${lines.length - files.size})`, lines);
}

function formatList(heading: string, lines: readonly string[]): string {
  return lines.length === 0 ? "" : `${heading}:\n${lines.map((line) => `  ${line}\n`).join("")}`;
}
