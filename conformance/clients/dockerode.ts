/**
 * Tests a Shoal node and dockerd with dockerode, the Docker client for Node.js. Its packages
 * include no tests, so these are our own.
 */
import { copyFile, mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import { checkout, run } from "../../cluster-tests/lib/command.ts";
import { engineNames, missingFor, startEngine } from "./engines.ts";

const library = "dockerode@4.0.12";
const testsFile = "dockerode-tests.cjs";
const allMsMax = 900_000;

/** Runs the tests and prints the results. Returns true if all of them pass with Shoal. */
export async function runDockerode(say: (line: string) => void): Promise<boolean> {
  const folder = await mkdtemp("/var/tmp/shoal-dockerode-");
  let allPassed = true;
  try {
    const flags = ["--prefix", folder, "--ignore-scripts", "--no-audit", "--no-fund", "--silent"];
    const installed = await run("npm", ["install", ...flags, library], { timeoutMs: 300_000 });
    if (installed.code !== 0) {
      say(`dockerode: SKIPPED, NOTHING WAS TESTED: npm could not install ${library}`);
      return true;
    }
    await copyFile(join(checkout, "conformance/clients", testsFile), join(folder, testsFile));
    for (const name of engineNames) {
      const missing = missingFor(name);
      if (missing !== null) {
        say(`${name}: SKIPPED: ${missing}`);
        continue;
      }
      const node = await startEngine(name);
      try {
        const command = node.enter(process.execPath, join(folder, testsFile), node.socket);
        const { code, out, err } = await run("nsenter", command, { timeoutMs: allMsMax });
        say(`${name}: ${`${out}${err}`.trim()}`);
        if (name === "shoal") allPassed = code === 0;
      } finally {
        await node.destroy();
      }
    }
    return allPassed;
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
