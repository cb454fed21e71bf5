/**
 * Locates Shoal's executables and assets relative to the running code, in a checkout or an
 * installed package.
 */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { failure } from "../../lib/errors.ts";

export interface ProgramPaths {
  readonly core: string;
  readonly daemon: string;
  /** The directories to search for dashboard files, in order of precedence. */
  readonly page: readonly string[];
}

/**
 * Searches the parent directories for the one with package.json and bin/. Throws
 * ShoalError("internal") if there is none.
 */
export function findProgramPaths(): ProgramPaths {
  let directory = import.meta.dirname;
  while (!existsSync(join(directory, "package.json")) || !existsSync(join(directory, "bin"))) {
    const parent = dirname(directory);
    if (parent === directory) {
      throw failure("internal", `finding shoald: no project root above ${import.meta.dirname}`);
    }
    directory = parent;
  }
  const packaged = join(directory, "bin/shoal-core");
  return {
    core: existsSync(packaged) ? packaged : join(directory, "native/target/release/shoal-core"),
    daemon: join(directory, "bin/shoald"),
    page: [
      "share/dashboard",
      "src/dashboard/page",
      "dist/src/dashboard/page",
      "dist/src",
      "node_modules/preact/dist",
      "node_modules/@xterm/xterm/lib",
      "node_modules/@xterm/xterm/css",
      "node_modules/@xterm/addon-fit/lib",
      "node_modules/uplot/dist",
    ].map((relativePath) => join(directory, relativePath)),
  };
}
