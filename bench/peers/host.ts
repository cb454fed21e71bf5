/** Finds and removes the directories that the peers create on the host, outside their nodes. */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { run } from "../../cluster-tests/lib/command.ts";

const cgroups = "/sys/fs/cgroup";

/** Returns the existing cgroups of Nomad, with cgroup v1 or v2. */
export function listNomadCgroups(): string[] {
  const candidates = readdirSync(cgroups).map((controller) => join(cgroups, controller, "nomad"));
  return [join(cgroups, "nomad.slice"), ...candidates].filter((path) => existsSync(path));
}

export function listPeerDirectories(): string[] {
  return [...listNomadCgroups(), "/opt/containerd"].filter((path) => existsSync(path));
}

/** Removes the directories that are new since `before`, unless they contain files or processes. */
export async function removePeerDirectories(before: readonly string[]): Promise<void> {
  for (const path of listPeerDirectories().filter((path) => !before.includes(path))) {
    const { err } = await run("find", [path, "-depth", "-type", "d", "-delete"]);
    process.stderr.write(err);
  }
}
