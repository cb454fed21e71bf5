import { join } from "node:path";
import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";

/** Short files whose tests take minutes. Begun last, as vitest begins short files, one of them would run alone at the end. */
const long = /\/(soak|crash|package|raft-faults|docker|behaviour-jobs)\.cluster\.ts$/;

const guestLock = "script/runner/guest-lock.ts";

class LongFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const isLong = (file: TestSpecification): number => Number(long.test(file.moduleId));
    return (await super.sort(files)).toSorted((a, b) => isLong(b) - isLong(a));
  }
}

export default defineConfig({
  test: {
    // By default, Vitest leaves one CPU idle, which is half of a host with two.
    maxWorkers: "100%",
    // Timeouts are for tests that hang, and long: a busy machine takes five times as long as an idle one.
    expect: { poll: { timeout: 30_000 } },
    sequence: { sequencer: LongFirst },
    projects: [
      {
        extends: true,
        test: {
          name: "unit",
          // Loading the sources again for each file would take a third of the time.
          isolate: false,
          setupFiles: "tidy/reset-between-files.ts",
          include: ["{src,tidy,conformance,bench,soak,script}/**/*.test.ts"],
          testTimeout: 60_000,
          hookTimeout: 60_000,
        },
      },
      {
        extends: true,
        test: {
          name: "sim",
          include: ["sim/**/*.sim.ts"],
          testTimeout: 180_000,
          hookTimeout: 180_000,
        },
      },
      {
        extends: true,
        test: {
          name: "cluster",
          include: ["cluster-tests/**/*.cluster.ts"],
          // They wait more than they compute. More at a time would let the daemons miss their heartbeats.
          maxWorkers: 2,
          globalSetup: "cluster-tests/lib/bundle-programs.ts",
          env: { SHOAL_PROGRAMS: join(import.meta.dirname, "dist/tested/bin") },
          testTimeout: 180_000,
          hookTimeout: 180_000,
        },
      },
      {
        extends: true,
        test: {
          name: "vm",
          include: ["cluster-tests/**/*.vm.ts"],
          // Emulated machines share the CPUs of the host.
          fileParallelism: false,
          globalSetup: [guestLock, "cluster-tests/lib/bundle-programs.ts"],
          env: { SHOAL_PROGRAMS: join(import.meta.dirname, "dist/tested/bin") },
        },
      },
      {
        extends: true,
        test: {
          name: "arm64",
          include: ["cluster-tests/**/*.arm64.ts"],
          globalSetup: guestLock,
          testTimeout: 1_200_000,
        },
      },
      {
        extends: true,
        test: {
          name: "hosts",
          include: ["cluster-tests/hosts/*.hosts.ts"],
          fileParallelism: false,
          globalSetup: [guestLock, "cluster-tests/lib/bundle-programs.ts"],
          env: { SHOAL_PROGRAMS: join(import.meta.dirname, "dist/tested/bin") },
          // The first test also builds the guests' disk image.
          testTimeout: 3_600_000,
          hookTimeout: 180_000,
        },
      },
    ],
  },
});
