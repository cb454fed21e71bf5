/** A Vitest reporter that writes each skipped test and its reason to the file SHOAL_SKIPS_FILE. */
import { readFileSync, writeFileSync } from "node:fs";
import type { Reporter, TestCase, TestModule, TestSuite } from "vitest/node";
import { findSkipReason, readCondition } from "./test-skips.ts";

export default class SkipReporter implements Reporter {
  onTestRunEnd(modules: readonly TestModule[]): void {
    const isLongRun = process.env["SHOAL_LONG_TESTS"] === "1";
    // A failed hook also skips tests, but that file is already reported as failed.
    const skips = modules
      .filter((module) => module.state() !== "failed")
      .flatMap((module) => {
        const source = readFileSync(module.moduleId, "utf8");
        return [...module.children.allTests("skipped")].map((test) => ({
          name: `${module.relativeModuleId}: ${test.fullName}`,
          reason: findSkipReason(listConditions(test, source), isLongRun),
        }));
      });
    writeFileSync(process.env["SHOAL_SKIPS_FILE"] ?? "skips.json", JSON.stringify(skips));
  }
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
