/** Checks a change of the swarm's log settings. */
import { requireCluster } from "../../../manager/common/lookup.ts";
import type { ClusterSpec } from "../../../model/cluster.ts";
import type { View } from "../../../store/types.ts";
import { requireClearRetention } from "../model/setting-changes.ts";

export function checkLogRetention(view: View, spec: ClusterSpec): void {
  requireClearRetention(requireCluster(view).spec.labels, spec.labels);
}
