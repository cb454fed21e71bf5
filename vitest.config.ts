import { join } from "node:path";
import { defineConfig } from "vitest/config";

const guestLock = "script/runner/guest-lock.ts";
/** script/test asks for Node's own loader, which needs less than half the time of Vite's. */
const hasNativeModules =
  process.env["SHOAL_NATIVE_MODULES"] === "1" && !!process.features.typescript;

export default defineConfig({
  test: {
    // By default, Vitest leaves one CPU idle, which is half of a host with two.
    maxWorkers: "100%",
    // Timeouts are for tests that hang, and long: a busy machine takes five times as long as an idle one.
    expect: { poll: { timeout: 30_000 } },
    experimental: { viteModuleRunner: !hasNativeModules, nodeLoader: false },
    projects: [
      {
        extends: true,
        test: {
          name: "unit",
          // Loading the sources again for each file would take a third of the time.
          isolate: false,
          setupFiles: ["tidy/reset-between-files.ts", "tidy/seed-properties.ts"],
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
          // Most of what a seed allocates dies young.
          execArgv: ["--max-semi-space-size=32"],
          testTimeout: 180_000,
          hookTimeout: 180_000,
        },
      },
      {
        extends: true,
        test: {
          name: "cluster",
          include: ["cluster-tests/**/*.cluster.ts"],
          globalSetup: [
            "cluster-tests/lib/bundle-programs.ts",
            "cluster-tests/lib/shared-swarm-setup.ts",
          ],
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
