/** Finds the runtimes that tasks can select on this node. */
import { access, constants } from "node:fs/promises";
import { resolve } from "node:path";
import type { ContainerDefaults } from "../../engine/containers/defaults.ts";
import { nvidiaRuntime } from "../../model/runtimes.ts";

/** Returns the names of the configured runtimes whose program exists. */
export async function listInstalledRuntimes(
  defaults: ContainerDefaults,
): Promise<readonly string[]> {
  const names = defaults.nvidiaRuntime === undefined ? [] : [nvidiaRuntime];
  for (const { name, path } of defaults.runtimes ?? []) {
    if (await isInstalled(path)) names.push(name);
  }
  return names;
}

async function isInstalled(program: string): Promise<boolean> {
  for (const directory of (process.env["PATH"] ?? "").split(":")) {
    const error = await access(resolve(directory, program), constants.X_OK).catch(() => "missing");
    if (error === undefined) return true;
  }
  return false;
}
