/**
 * Defines a security mutant of the native core: a source change that removes a security measure,
 * and the test that must then fail.
 */
import type { Change } from "../../sim/mutants/change.ts";

/**
 * Identifies a test by the arguments that run only that test: `cargo test -p CRATE --test TARGET
 * NAME`.
 */
export interface MutantTest {
  readonly crate: "shoal-core" | "shoal-runtime" | "shoal-oci" | "shoal-layers" | "shoal-seccomp";
  /** A file in the crate's tests/ directory, or the target that contains its unit tests. */
  readonly target: string | "--lib" | "--bin";
  /** The test's full name, including its module path. */
  readonly name: string;
}

/** A change to one file under `native/crates`. */
export interface Removal extends Change {
  readonly file: string;
}

/** A mutant that removes one measure on the security checklist. */
export interface SecurityMutant {
  readonly name: string;
  /** The checklist item that the measure belongs to. */
  readonly item: Item;
  /** The attack that the measure prevents, as one sentence without a final period. */
  readonly what: string;
  /**
   * The changes to apply. There are several if measures overlap, so that the attack works only when
   * all are removed.
   */
  readonly removals: readonly Removal[];
  /** The reason why several changes are needed. */
  readonly because?: string;
  readonly test: MutantTest;
}

/** The items of the security checklist. */
export const items = [
  "capabilities",
  "seccomp",
  "no_new_privs",
  "CVE-2019-5736 /proc/self/exe",
  "CVE-2024-21626 descriptors",
  "CVE-2025-31133 masked paths",
  "CVE-2025-52565 /dev/console",
  "CVE-2025-52881 writes to /proc",
  "CVE-2026-41579 /dev symlink",
  "CVE-2026-30892 exec -u",
  "bind targets",
  "layers",
  "container id",
  "the root",
  "devices",
  "keyring",
  "limits",
  "sysctl",
  "labels",
  "streams",
  "user namespaces",
] as const;
export type Item = (typeof items)[number];

/** Returns a function that identifies the tests in one file of tests/. */
export function testsOf(
  crate: MutantTest["crate"],
  target: MutantTest["target"],
): (name: string) => MutantTest {
  return (name) => ({ crate, target, name });
}
