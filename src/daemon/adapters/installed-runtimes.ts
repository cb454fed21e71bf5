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

/** Returns a warning for each configured runtime whose program does not exist. */
export async function warnOfMissingRuntimes(
  defaults: ContainerDefaults,
): Promise<readonly string[]> {
  const installed = await listInstalledRuntimes(defaults);
  return (defaults.runtimes ?? [])
    .filter(({ name }) => !installed.includes(name))
    .map(
      ({ name, path }) =>
        `WARNING: The runtime ${name} cannot be used, because ${path} is not an executable file. Install it, or correct "runtimes" in the configuration and restart the daemon.`,
    );
}

async function isInstalled(program: string): Promise<boolean> {
  for (const directory of (process.env["PATH"] ?? "").split(":")) {
    const error = await access(resolve(directory, program), constants.X_OK).catch(() => "missing");
    if (error === undefined) return true;
  }
  return false;
}
