/** The programs that a netns machine runs. */

import { findProgramPaths } from "../io/programs/program-paths.ts";
import type { NetnsPrograms } from "../tools/machine/netns/driver.ts";

/** Returns Shoal's own binaries, unless SHOAL_CORE or SHOALD overrides them. */
export function netnsPrograms(env: Readonly<Record<string, string | undefined>>): NetnsPrograms {
  const core = env["SHOAL_CORE"] || findProgramPaths().core;
  const daemon = env["SHOALD"] || findProgramPaths().daemon;
  return { init: [core, "init", "--keep", "--restart"], daemon: [daemon] };
}
