/**
 * Bundles the programs before the cluster tests, as the packages do. This cuts a daemon's startup
 * work to a fifth.
 */
import { dirname, join } from "node:path";
import type { TestProject } from "vitest/node";
import { checkout, must } from "./command.ts";

export async function setup({ config }: TestProject): Promise<void> {
  // script/test has built them before its first job.
  if (process.env["SHOAL_TEST_BUILDS"] !== undefined) return;
  const folder = dirname(String(config.env["SHOAL_PROGRAMS"]));
  await must(process.execPath, [join(checkout, "package/build.mjs"), folder]);
}
