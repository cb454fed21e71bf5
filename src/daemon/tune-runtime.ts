/** Adjusts V8 to a process that runs for months and is idle most of the time. */
import { setFlagsFromString } from "node:v8";

/**
 * Makes V8 wait ten times as long before it optimizes a function. Optimizing the code of heartbeats
 * costs far more CPU than it saves, and the code of a busy daemon still gets there within a second.
 * The flag is set here and not on the command line, because it depends on the release of Node.js.
 */
export function delayOptimization(): void {
  const major = Number.parseInt(process.versions.node, 10);
  if (major === 26) setFlagsFromString("--invocation-count-for-turbofan=30000");
}
