/** Where this project's own programs are: around the code that runs, in a checkout as in an installed package. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { failure } from "../lib/errors.ts";

export interface OwnPrograms {
  readonly core: string;
  readonly daemon: string;
  /** Folders with the dashboard's files; the first that has one counts. */
  readonly page: readonly string[];
}

/** Looks upwards for the directory with package.json and bin/. Throws `internal` when this file was moved out of it. */
export function ownPrograms(): OwnPrograms {
  let directory = import.meta.dirname;
  while (!existsSync(join(directory, "package.json")) || !existsSync(join(directory, "bin"))) {
    const parent = dirname(directory);
    if (parent === directory) {
      throw failure("internal", `finding shoald: no project around ${import.meta.dirname}`);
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
      "dist/src/deploy",
      "node_modules/preact/dist",
    ].map((folder) => join(directory, folder)),
  };
}
