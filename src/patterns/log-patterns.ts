/** The log options `labels-regex` and `env-regex`, which select the labels and variables that are added to each line. */
import { hostname } from "node:os";
import { runInNewContext } from "node:vm";
import { errorMessage, failure } from "../lib/errors.ts";
import { getLogPatterns, selectLogDetails } from "../model/log-options.ts";
import type { LoggedContainer } from "../model/log-tag.ts";
import type { TaskSpec } from "../model/task.ts";
import { isValidPattern, matchingValues } from "./patterns.ts";

/** How long a stored pattern in JavaScript's syntax may run, in milliseconds. */
const storedPatternMsMax = 200;

/**
 * Validates the patterns of a request, except those that are unchanged from the `stored` driver.
 * Throws ShoalError("invalid").
 */
export async function checkLogPatterns(
  driver: TaskSpec["logDriver"],
  stored: TaskSpec["logDriver"] = null,
): Promise<void> {
  for (const [option, text] of getLogPatterns(driver)) {
    if (stored?.options[option] === text || (await isValidPattern(option, text))) continue;
    throw failure("invalid", `invalid ${option}: ${text} is not a regular expression (RE2 syntax)`);
  }
}

/** Checks the daemon's default log options, which may have been written for an earlier release. */
export async function checkDefaultLogPatterns(driver: TaskSpec["logDriver"]): Promise<void> {
  for (const [option, text] of getLogPatterns(driver)) {
    if (!(await isValidPattern(option, text).catch(() => false)))
      matchLegacyPattern(option, text, []);
  }
}

/** Returns the tag, labels and variables that the container's log driver adds to each line. */
export async function logDetails(
  driver: NonNullable<TaskSpec["logDriver"]>,
  container: LoggedContainer,
): Promise<Readonly<Record<string, string>>> {
  const matched = new Map<string, ReadonlySet<string>>();
  for (const [option, text] of getLogPatterns(driver)) {
    const names =
      option === "labels-regex"
        ? Object.keys(container.labels)
        : container.env.map((entry) => entry.slice(0, entry.indexOf("=")));
    const isRe2 = await isValidPattern(option, text).catch(() => false);
    matched.set(
      option,
      isRe2 ? await matchingValues(option, [text], names) : matchLegacyPattern(option, text, names),
    );
  }
  return selectLogDetails(
    driver,
    container,
    hostname(),
    (option, name) => matched.get(option)?.has(name) === true,
  );
}

/** Earlier releases accepted JavaScript's syntax, such as lookaheads. Their containers must still start. */
function matchLegacyPattern(
  option: string,
  text: string,
  names: readonly string[],
): ReadonlySet<string> {
  const code = "const pattern = new RegExp(text); names.filter((name) => pattern.test(name))";
  try {
    return new Set(runInNewContext(code, { text, names }, { timeout: storedPatternMsMax }));
  } catch (error) {
    throw failure("invalid", `invalid ${option}: ${text}: ${errorMessage(error)}`, error);
  }
}
