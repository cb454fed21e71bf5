/**
 * The warnings in `docker info` about tasks that cannot reach other nodes over an encrypted
 * network.
 */
import { isEncrypted } from "../model/encryption.ts";
import { isTerminal } from "../model/task-state.ts";
import type { View } from "../store/types.ts";

const warningsMax = 10;

/**
 * Returns a warning for each node that runs such a task. The scheduler avoids nodes that cannot
 * encrypt, but a task may have started while its node was the only one or ran an earlier release.
 */
export function encryptionWarnings(view: View): readonly string[] {
  const warnings: string[] = [];
  for (const { id, description, mesh } of view.table("nodes").all()) {
    if (mesh?.phase === "on") continue;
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
