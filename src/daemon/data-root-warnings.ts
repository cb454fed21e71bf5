/** The `docker info` warnings about files in the data root that Shoal neither uses nor removes. */
import { listUnmanagedPaths, pathExists } from "../io/files/own-files.ts";
import type { Log } from "../lib/log.ts";

/** The maximum number of paths that are listed individually. */
const listedPathsMax = 20;

/**
 * Scans the data root once. The returned function produces the warnings and omits paths that have
 * since been removed.
 */
export async function scanDataRoot(
  dataRoot: string,
  unknownVolumePaths: readonly string[],
  log: Log,
): Promise<() => Promise<readonly string[]>> {
  const paths = [...unknownVolumePaths, ...(await listUnmanagedPaths(dataRoot))];
  const listed = paths.slice(0, listedPathsMax);
  if (paths.length > 0) {
    log.warn({ paths: listed, count: paths.length }, "the data root has files without a record");
  }
  return async () => {
    const present = await Promise.all(listed.map(pathExists));
    const warnings = listed
      .filter((_, index) => present[index])
      .map(
        (path) =>
          `WARNING: Shoal has no record of ${JSON.stringify(path)} and leaves it alone. Move or remove it if it is not needed.`,
      );
    const unlistedCount = paths.length - listed.length;
    if (unlistedCount === 0) return warnings;
    return [
      ...warnings,
      `WARNING: ${dataRoot} had ${unlistedCount} more such paths when the daemon started.`,
    ];
  };
}
