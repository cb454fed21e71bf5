/** A Vitest reporter that writes the result of each file to the file SHOAL_RESULTS_FILE. */
import { readFileSync, writeFileSync } from "node:fs";
import { stripVTControlCharacters } from "node:util";
import type { Reporter, SerializedError, TestCase, TestModule, TestSuite } from "vitest/node";
import type { Failure, FileResult, Skip, VitestReport } from "./results.ts";
import { type Depth, findSkipReason, readCondition } from "./skips.ts";

export default class ResultReporter implements Reporter {
  onTestRunEnd(modules: readonly TestModule[], errors: readonly SerializedError[]): void {
    const path = process.env["SHOAL_RESULTS_FILE"] ?? "results.json";
    const strayErrors = errors.map(({ message, stack }) => stack ?? message);
    const report: VitestReport = { files: modules.map(readModule), strayErrors };
    writeFileSync(path, JSON.stringify(report));
  }
}

function readDepth(): Depth {
  if (process.env["SHOAL_LONG_TESTS"] !== "1") return "short";
  return process.env["SHOAL_SAMPLED_TESTS"] === "1" ? "sample" : "long";
}

function readModule(module: TestModule): FileResult {
  const source = readFileSync(module.moduleId, "utf8");
  const errors = [module, ...module.children.allSuites()].flatMap((suite) => suite.errors());
  const failures: Failure[] = errors.map((error) => ({ name: "", message: describe(error) }));
  const skips: Skip[] = [];
  let passed = 0;
  for (const test of module.children.allTests()) {
    const [name, result] = [test.fullName, test.result()];
    const pattern = module.project.globalConfig.testNamePattern;
    if (pattern?.test(name.replaceAll(" > ", " ")) === false) continue;
    // A test that passed at a second attempt still has the errors of the first.
    if (result.state === "failed" || test.diagnostic()?.flaky === true) {
      failures.push({ name, message: describe(result.errors?.[0]) });
    } else if (result.state === "passed") {
      passed += 1;
    } else {
      const reason = findSkipReason(listConditions(test, source), readDepth());
      // A failed hook skips the tests behind it, and is already among the failures.
      if (reason !== "unknown" || errors.length === 0) skips.push({ name, reason });
    }
  }
  const { collectDuration, duration } = module.diagnostic();
  const seconds = (collectDuration + duration) / 1_000;
  return { file: module.relativeModuleId, seconds, passed, failures, skips };
}

/** Vitest abbreviates the values in a message, so their difference follows it. */
function describe(
  error: { readonly message: string; readonly diff?: unknown } | undefined,
): string {
  if (error === undefined) return "it failed";
  const diff = typeof error.diff === "string" ? stripVTControlCharacters(error.diff) : "";
  return [error.message, diff].join("\n");
}

/** Returns the note of a test that skipped itself, or the conditions of it and its skipped suites. */
function listConditions(test: TestCase, source: string): string[] {
  const result = test.result();
  if (result.state === "skipped" && result.note !== undefined) return [result.note];
  const conditions: string[] = [];
  let task: TestCase | TestSuite | TestModule = test;
  for (; task.type !== "module"; task = task.parent) {
    if (task.options.mode !== "skip" || task.location === undefined) continue;
    conditions.push(readCondition(source, task.location.line) ?? "");
  }
  return conditions;
}
