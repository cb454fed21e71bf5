/** Asks before a change of nodes leaves a service without a place. */

import type { ReviewJson } from "../../features/stacks/model/loss.ts";
import { classifyApiError } from "../../model/api-text.ts";
import type { NodeJson } from "../../specs/engine-types.ts";
import type { Cli } from "../cli.ts";
import type { LossConfirmation } from "../losses.ts";

/** The nodes are reviewed together, because a service may need only one of them. */
export async function confirmNodeChanges(
  cli: Cli,
  confirmation: LossConfirmation,
  Nodes: readonly Pick<NodeJson, "ID" | "Spec">[],
): Promise<void> {
  if (Nodes.length === 0) return;
  const review = await cli
    .engine()
    .unversionedJson<ReviewJson>("POST", "/shoal/v1/nodes/review", { body: { Nodes } })
    .catch((error: unknown) => {
      if (classifyApiError(error) !== "unknown-route") throw error;
      return null;
    });
  await confirmation.confirm(review);
}
