/** The OCI runtimes that containers can select by name. */

/** A program with the command line of runc, from the daemon's `runtimes` setting. */
export interface OciRuntime {
  readonly name: string;
  /** An absolute path, or a name to look up in the daemon's PATH. */
  readonly path: string;
  /** The arguments that precede those of every command. */
  readonly args: readonly string[];
}

/** The name under which `docker info` and `docker inspect` show the built-in runtime. */
export const builtInRuntime = "shoal-core";
/** The runtime that Shoal emulates instead of executing it. */
export const nvidiaRuntime = "nvidia";

/** Returns true for the names of the built-in runtime, which takes the place of Docker's runc. */
export function isBuiltInRuntime(name: string): boolean {
  return [builtInRuntime, "runc", "io.containerd.runc.v2"].includes(name);
}
