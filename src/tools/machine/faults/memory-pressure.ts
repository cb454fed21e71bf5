/** Keeps the working set of a machine just below its memory limit. */
import { failure } from "../../../lib/errors.ts";
import { findMemoryFiles } from "../netns/cgroups.ts";
import { startHelper, stopHelper } from "./helper.ts";

/**
 * Grows and shrinks a buffer, so that the working set stays at 97 % of the limit when other
 * processes allocate or free memory. The buffer cannot be larger than the limit.
 */
const program = `
const fs = require("node:fs");
const [limitFile, usageFile, statFile, inactiveKey] = process.argv.slice(1);
const read = (file) => fs.readFileSync(file, "utf8");
const limit = Number(read(limitFile));
const step = 1024 * 1024;
const buffers = [];
let isReported = false;
setInterval(() => {
  const inactive = Number(new RegExp("^" + inactiveKey + " (\\\\d+)", "m").exec(read(statFile))[1]);
  const missing = Math.trunc((limit * 0.97 - (Number(read(usageFile)) - inactive)) / step);
  for (let n = 0; n < Math.min(missing, 64) && buffers.length * step < limit; n++) {
    const buffer = new ArrayBuffer(step, { maxByteLength: step });
    new Uint8Array(buffer).fill(1);
    buffers.push(buffer);
  }
  for (let n = 0; n > missing; n--) buffers.pop()?.resize(0);
  if (missing > 0 || isReported) return;
  isReported = true;
  process.stdout.on("error", () => {}).write("ready");
}, 50);`;

/**
 * If memory runs out before the program has shrunk, the OOM killer chooses the program, and the
 * shell starts it again.
 */
const script = `trap '' PIPE
while :; do
  (echo 1000 > /proc/self/oom_score_adj; exec "$@")
  [ $? = 137 ] || exit 1
done`;

export async function startMemoryPressure(machineCgroup: string): Promise<void> {
  const files = findMemoryFiles(machineCgroup);
  if (files === null) throw failure("failed-precondition", "this host has no memory cgroup");
  await endMemoryPressure(machineCgroup);
  await startHelper("using up the machine's memory", `${machineCgroup}/memory-pressure`, [
    ...["sh", "-c", script, "sh", process.execPath, "-e", program],
    ...[files.limit, files.usage, files.stat, files.inactiveKey],
  ]);
}

export async function endMemoryPressure(machineCgroup: string): Promise<void> {
  await stopHelper(`${machineCgroup}/memory-pressure`);
}
