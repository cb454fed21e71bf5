/**
 * Builds the library that makes a manager's syncs fail, and verifies that it intercepts Node's sync
 * calls.
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { checkout, must } from "../lib/command.ts";

/** Returns the environment for a daemon whose syncs fail while the file `control` exists. */
export function failingSyncEnvironment(library: string, control: string): readonly string[] {
  return [`LD_PRELOAD=${library}`, `RAFT_FAULTS_CONTROL=${control}`];
}

/**
 * Compiles the library into `folder` and returns its path. Throws if it does not intercept Node's
 * sync calls.
 */
export async function buildFailingSync(folder: string): Promise<string> {
  const source = join(checkout, "cluster-tests/raft-faults/failing-sync.c");
  const library = join(folder, "failing-sync.so");
  await must("cc", ["-shared", "-fPIC", "-O1", "-Wall", "-Werror", "-o", library, source, "-ldl"]);
  const control = join(folder, "probe-control");
  await writeFile(control, "once");
  const log = join(folder, "probe/swarm/raft-probe");
  const script = `
    const fs = require("fs");
    fs.mkdirSync(${JSON.stringify(log)}, { recursive: true });
    const fd = fs.openSync(${JSON.stringify(join(log, "file"))}, "w");
    fs.fdatasync(fd, (first) => fs.fdatasync(fd, (second) => console.log(first?.code, second?.code)));
  `;
  const environment = failingSyncEnvironment(library, control);
  const said = await must("env", [...environment, process.execPath, "-e", script]);
  if (said !== "EIO undefined") {
    throw new Error(`a sync of ${process.execPath} does not go through ${library}: ${said}`);
  }
  return library;
}
