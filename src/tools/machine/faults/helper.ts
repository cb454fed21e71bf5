/** Runs the process that keeps a fault active. It has its own cgroup below that of the machine. */
import { spawn } from "node:child_process";
import { failure } from "../../../lib/errors.ts";
import { faultInjectionTimeoutMs } from "../limits.ts";
import { joinCgroupsScript } from "../netns/boot.ts";
import { createCgroup, killAll, membershipFiles, removeCgroup } from "../netns/cgroups.ts";

/** Starts `argv` in `cgroup`, and resolves when it writes to its standard output. */
export async function startHelper(
  action: string,
  cgroup: string,
  argv: readonly string[],
): Promise<void> {
  createCgroup(cgroup);
  const args = ["-c", joinCgroupsScript, "sh", ...membershipFiles(cgroup), "--", ...argv];
  const child = spawn("sh", args, { stdio: ["ignore", "pipe", "pipe"], detached: true, cwd: "/" });
  let output = "";
  child.stderr.on("data", (chunk) => {
    output += String(chunk);
  });
  const problem = await new Promise<string | null>((resolve) => {
    const timeout = `it did not take effect within ${faultInjectionTimeoutMs / 1000} s`;
    setTimeout(resolve, faultInjectionTimeoutMs, timeout).unref();
    child.stdout.once("data", () => resolve(null));
    child.once("error", (error) => resolve(error.message));
    child.once("close", (code) => resolve(output.trim() || `its process exited with code ${code}`));
  });
  child.stdout.destroy();
  child.stderr.destroy();
  child.unref();
  if (problem === null) return;
  await stopHelper(cgroup);
  throw failure("internal", `${action}: ${problem}`);
}

/** Does nothing if there is no such helper. */
export async function stopHelper(cgroup: string): Promise<void> {
  await killAll(cgroup);
  await removeCgroup(cgroup);
}
