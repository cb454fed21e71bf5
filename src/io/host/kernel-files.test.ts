import { readdirSync } from "node:fs";
import { cpus } from "node:os";
import { expect, test } from "vitest";
import { findCounter, pollKernelFile, readKernelFile } from "./kernel-files.ts";
import { hostLoad } from "./load.ts";

test("a polled file is current on each read, and is opened once", () => {
  const countReads = () => findCounter(pollKernelFile("/proc/self/io"), "syscr:");
  const first = countReads();
  expect(countReads()).toBeGreaterThan(first);
  const descriptors = readdirSync("/proc/self/fd").length;
  for (let read = 0; read < 100; read++) countReads();
  expect(readdirSync("/proc/self/fd").length).toBeLessThan(descriptors + 50);
});

test.each([pollKernelFile, readKernelFile])("%o gives nothing for what it cannot read", (read) => {
  expect([read("/proc/no-such-file"), read("/proc/sys")]).toEqual(["", ""]);
});

test("the host's CPU time is the one that the runtime reports", () => {
  const readSeconds = () =>
    cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0) /
    1000;
  const [before, { cpuSeconds }, after] = [readSeconds(), hostLoad(), readSeconds()];
  // Each counter of each CPU is rounded down to a hundredth of a second.
  expect(cpuSeconds).toBeGreaterThanOrEqual(before - 0.01);
  expect(cpuSeconds).toBeLessThanOrEqual(after + 0.04 * cpus().length);
});
