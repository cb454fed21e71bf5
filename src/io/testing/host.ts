/**
 * Tells unit tests what this host offers. `npm test` needs neither root nor the core, and skips the
 * tests that do. `script/test` provides both, and fails if such a test is skipped.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";

export const hasCore: boolean = existsSync(
  join(import.meta.dirname, "../../../native/target/release/shoal-core"),
);
export const hasRootAndCore: boolean = hasCore && process.geteuid?.() === 0;
