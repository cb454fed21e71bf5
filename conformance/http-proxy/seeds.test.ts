/** Runs the judge against the programs that script/haproxy.sh has unpacked. */
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { expect, test } from "vitest";
import { hasPeers } from "./peers.ts";
import { describeFailures, runSeeds } from "./run.ts";

for (const name of ["oldest", "newest"]) {
  const haproxy = resolve("node_modules/.cache/haproxy", name, "usr/sbin/haproxy");
  const hasPrograms = hasPeers && existsSync(haproxy);
  test.skipIf(!hasPrograms)(
    `the proxy keeps its promises with the ${name} HAProxy`,
    async ({ signal }) => {
      const options = { seed: 1, seeds: 150, haproxy, checkout: ".", isAlone: false, signal };
      const failures: (string | null)[] = [];
      for await (const verdict of runSeeds(options))
        failures.push(describeFailures(verdict, options));
      expect(failures.filter((text) => text !== null)).toEqual([]);
      expect(failures).toHaveLength(options.seeds);
    },
    180_000,
  );
}
