/**
 * The reasons for skipping a test. That of a TypeScript test is recognized from its `skipIf` or
 * `runIf` condition, or from the note of `context.skip`. A Rust test prints its own.
 */

export const skipReasons = {
  long: "they run only with `script/test --long`",
  variable: "they run only if an environment variable asks for it",
  data: "the test data in ../shared (SHOAL_SHARED) is missing",
  inapplicable: "they do not apply to this implementation or client",
  helper: "they are programs that another test runs",
  missing: "a program or a kernel feature is missing",
  unknown: "of something that script/runner/skips.ts does not list",
} as const;

/** `unknown`, such as for a missing root user or core, always fails the run. */
export type SkipReason = keyof typeof skipReasons;

/** Which of the slow tests run: none, all with less data, or all at full size. */
export type Depth = "short" | "sample" | "long";

type Rule = readonly [SkipReason, RegExp];

const rulesByDepth: Readonly<Record<Depth, readonly Rule[]>> = {
  short: [["long", /\bisLong\b|SHOAL_LONG_TESTS/]],
  sample: [],
  long: [],
};

const rules: readonly Rule[] = [
  ["variable", /process\.env\["(?!SHOAL_LONG_TESTS)\w+"\]|\bcount >= \d/],
  ["data", /\bhas(EngineApi|SharedData)\b|existsSync\(recordings\)/],
  ["missing", /\b(dockerVersion|dockerMajorVersion|clientVersion|existsSync)\b/],
  ["missing", /\bhas(?!Root|Core)[A-Z]\w*|\b(program|traefik) [!=]== ""|^missing: /],
  ["inapplicable", /\bisApplicable\b|^not applicable: /],
];

/** Returns the reason that the conditions of a test and of its skipped suites stand for. */
export function findSkipReason(conditions: readonly string[], depth: Depth): SkipReason {
  const matches = ([, pattern]: Rule) => conditions.some((text) => pattern.test(text));
  return [...rulesByDepth[depth], ...rules].find(matches)?.[0] ?? "unknown";
}

/** What Rust tests print about the kernel features and the programs that a host may lack. */
const missingForRust: readonly RegExp[] = [
  /needs cgroup v1|needs root and the \w+ controller on v1|only v1 can|no v1 pids hierarchy/,
  /no hybrid machine|no v2 mount|page sizes, no controller|cannot tell when memory runs out/,
  /may not load BPF programs|this machine has resctrl|one CPU only|no VLAN devices|\bESP\b/,
  /no newuidmap|needs idmapped layers|needs \/usr\/bin\/perl|is not installed.*nothing is compared/,
];

export function findRustSkipReason(printed: string): SkipReason {
  return missingForRust.some((pattern) => pattern.test(printed)) ? "missing" : "unknown";
}

/**
 * Returns the `skipIf` or `runIf` condition of the test or suite whose call includes the line with
 * this number, or null if it has none.
 */
export function readCondition(source: string, line: number): string | null {
  const lines = source.split("\n");
  const isCall = (text: string) => /^\s*(test|it|describe)(\.|\(|$)/.test(text);
  const first = lines.slice(0, line).findLastIndex(isCall);
  const call = first < 0 ? "" : lines.slice(first).join("\n").trimStart();
  const start = /^\w+(\s*\.\w+)*?\s*\.(skipIf|runIf)\(/.exec(call)?.[0].length;
  if (start === undefined) return null;
  let end = start;
  for (let depth = 1; depth > 0 && end < call.length; end += 1) {
    depth += Number(call[end] === "(") - Number(call[end] === ")");
  }
  return call.slice(start, end - 1).trim();
}
