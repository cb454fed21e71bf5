/**
 * The accepted reasons for skipping a TypeScript test. A reason is recognized from the test's
 * `skipIf` or `runIf` condition, or from the note of `context.skip`. Any other skip, such as for a
 * missing root user or core, fails the run.
 */

export interface SkipReason {
  readonly reason: string;
  readonly condition: RegExp;
}

const longForm: SkipReason = {
  reason: "it runs only with `script/test --long`",
  condition: /\b(isLong|isSelected)\b|SHOAL_LONG_TESTS/,
};

const otherReasons: readonly SkipReason[] = [
  {
    reason: "it runs only if an environment variable asks for it",
    condition: /process\.env\["(?!SHOAL_LONG_TESTS)\w+"\]|\bcount >= \d/,
  },
  {
    reason: "the test data in ../shared (SHOAL_SHARED) is missing",
    condition: /\bhas(EngineApi|SharedData)\b|existsSync\(recordings\)/,
  },
  {
    reason: "the Docker CLI is missing or has another version",
    condition: /\b(hasDocker|dockerVersion|dockerMajorVersion|clientVersion)\b/,
  },
  {
    reason: "an optional program or kernel feature is missing",
    condition: /\bhas(?!Root|Core)[A-Z]\w*|\bexistsSync\b|\b(program|traefik) [!=]== ""/,
  },
  {
    reason: "it does not apply to this implementation or client",
    condition: /\bisApplicable\b|^not applicable: /,
  },
];

/** Returns the reason that one of the conditions stands for, or null if none is listed. */
export function findSkipReason(conditions: readonly string[], isLongRun: boolean): string | null {
  const reasons = isLongRun ? otherReasons : [longForm, ...otherReasons];
  const found = reasons.find(({ condition }) => conditions.some((text) => condition.test(text)));
  return found?.reason ?? null;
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
