/** Reads the output of `cargo test -- --show-output`. A Rust test that cannot run prints "SKIPPED: reason" and returns, which cargo counts as passed. */

export interface SkippedTest {
  readonly name: string;
  readonly reason: string;
}
export interface CargoResults {
  readonly passed: number;
  readonly failed: number;
  /** The number of ignored tests plus those in `skips`. */
  readonly skipped: number;
  readonly skips: readonly SkippedTest[];
}

/** Kernel features and optional peers that a test machine may lack. Any other reason, such as a missing root user, fails the run. */
const expectedReasons: readonly RegExp[] = [
  /needs cgroup v1|needs root and the \w+ controller on v1|only v1 can|no v1 pids hierarchy/,
  /no hybrid machine|no v2 mount|page sizes, no controller|cannot tell when memory runs out/,
  /may not load BPF programs|this machine has resctrl|one CPU only|no VLAN devices|\bESP\b/,
  /no newuidmap|needs \/usr\/bin\/perl|is not installed.*nothing is compared/,
];

export function isExpectedSkip({ reason }: SkippedTest): boolean {
  return expectedReasons.some((pattern) => pattern.test(reason));
}

export function readCargoResults(output: string): CargoResults {
  let [passed, failed, ignored] = [0, 0, 0];
  const skips: SkippedTest[] = [];
  /** The passing test whose output is being read. */
  let name: string | null = null;
  let inSuccesses = false;
  for (const line of output.split("\n")) {
    const counts = /^test result: \w+\. (\d+) passed; (\d+) failed; (\d+) ignored/.exec(line);
    const section = /^---- (\S+) stdout ----$/.exec(line);
    const skip = /^(?:!!! )?SKIPPED:? (.*?)(?: !!!)?$/i.exec(line);
    if (counts !== null) {
      passed += Number(counts[1]);
      failed += Number(counts[2]);
      ignored += Number(counts[3]);
    } else if (line === "successes:" || line === "failures:") {
      inSuccesses = line === "successes:";
      name = null;
    } else if (section !== null) {
      name = inSuccesses ? (section[1] ?? null) : null;
    } else if (skip !== null && name !== null) {
      skips.push({ name, reason: skip[1] ?? "" });
      name = null;
    }
  }
  return { passed: passed - skips.length, failed, skipped: ignored + skips.length, skips };
}
