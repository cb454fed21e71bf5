import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { findThermalThrottlePaths } from "./facts.ts";

test("finds the thermal throttling counters of the CPUs that have them", async () => {
  const directory = await mkdtemp(join(tmpdir(), "shoal-thermal-"));
  try {
    for (const path of ["cpu0/thermal_throttle", "cpu1", "cpu12/thermal_throttle", "cpufreq"]) {
      await mkdir(join(directory, path), { recursive: true });
    }
    const found = await findThermalThrottlePaths(directory);
    expect(found.toSorted()).toEqual([
      `${directory}/cpu0/thermal_throttle`,
      `${directory}/cpu12/thermal_throttle`,
    ]);
    expect(await findThermalThrottlePaths(`${directory}/none`)).toEqual([]);
  } finally {
    await rm(directory, { recursive: true });
  }
});
