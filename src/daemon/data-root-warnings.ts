/** The warnings of `docker info` about files in the data root that Shoal neither uses nor removes. */
import { foreignPaths, isPresent } from "../io/files/own-files.ts";
import type { Log } from "../lib/log.ts";

/** The most paths that are named one by one. */
const namedPathsMax = 20;

/** Surveys the data root once. The returned function leaves out the paths that have been removed since. */
export async function surveyDataRoot(
  dataRoot: string,
  besideVolumes: readonly string[],
  log: Log,
): Promise<() => Promise<readonly string[]>> {
  const paths = [...besideVolumes, ...(await foreignPaths(dataRoot))];
  const named = paths.slice(0, namedPathsMax);
  if (paths.length > 0) {
    log.warn({ paths: named, count: paths.length }, "the data root has files without a record");
  }
  return async () => {
    const present = await Promise.all(named.map(isPresent));
    const warnings = named
      .filter((_, index) => present[index])
      .map(
        (path) =>
          `WARNING: Shoal has no record of ${JSON.stringify(path)} and leaves it alone. Move or remove it if it is not needed.`,
      );
    const more = paths.length - named.length;
    if (more === 0) return warnings;
    return [
      ...warnings,
      `WARNING: ${dataRoot} had ${more} more such paths when the daemon started.`,
    ];
  };
}
