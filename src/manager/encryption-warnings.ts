/** The warnings of `docker info` about tasks that an encrypted network cannot connect to other nodes. */
import { isEncrypted } from "../model/encryption.ts";
import { isTerminal } from "../model/task-state.ts";
import type { View } from "../store/types.ts";

const warningsMax = 10;

/** The scheduler avoids such nodes, but tasks may have started while the node was alone or ran an earlier release. */
export function encryptionWarnings(view: View): readonly string[] {
  const warnings: string[] = [];
  for (const { id, description } of view.table("nodes").all()) {
    if (!description?.externalDataPath || !description.encryptionProblem) continue;
    for (const { attachments, status } of view.table("tasks").by("node", id)) {
      if (isTerminal(status.state)) continue;
      const network = attachments
        .flatMap(({ networkId }) => view.table("networks").get(networkId) ?? [])
        .find(isEncrypted);
      if (network === undefined) continue;
      warnings.push(
        `WARNING: Containers on node ${description.hostname} cannot reach other nodes over the encrypted network ${network.spec.name}: ${description.encryptionProblem}.`,
      );
      break;
    }
  }
  return warnings.slice(0, warningsMax);
}
