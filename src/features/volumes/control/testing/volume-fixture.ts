/** Builds the mounts and copies of managed volumes for tests. */
import type { InstantMs } from "../../../../lib/clock.ts";
import type { Labels } from "../../../../model/stored.ts";
import type { Mount } from "../../../../model/task.ts";
import type { CopyRole, ListedCopy } from "../../model/copies.ts";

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

/** Returns a copy that is older than each one that the leader adds. */
export function testCopy(
  role: CopyRole,
  nodeId: string,
  copyId: string,
  takenAt = 1 as InstantMs,
): ListedCopy {
  return { role, nodeId, copyId, takenAt, order: { epoch: 0, generation: 1, index: 0 } };
}
