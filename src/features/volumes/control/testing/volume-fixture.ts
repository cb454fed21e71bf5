/** Builds the mounts of managed volumes for tests. */
import type { Labels } from "../../../../model/stored.ts";
import type { Mount } from "../../../../model/task.ts";

export function testVolumeMount(source: string, labels: Labels): Mount {
  return {
    kind: "volume",
    source,
    target: `/${source.replace(/\W/g, "")}`,
    readOnly: false,
    propagation: null,
    sizeBytes: null,
    mode: null,
    createSource: false,
    nonRecursive: false,
    volume: { noCopy: false, subpath: "", labels, driver: null },
  };
}
