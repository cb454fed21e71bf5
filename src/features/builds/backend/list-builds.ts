/** Collects the records of a stack's builds from all managers. */
import { errorMessage, ShoalError } from "../../../lib/errors.ts";
import { featureLevels, isBelowLevel } from "../../../model/feature-level.ts";
import type { Node } from "../../../model/node.ts";
import type { UserSpec } from "../../access/model/user.ts";
import { listManagers, nameNode } from "../control/nodes.ts";
import { selectReadableBuilds } from "../control/rights.ts";
import type { BuildListJson } from "../model/build-log.ts";
import { ask, type Nodes } from "./holders.ts";

const readMsMax = 3_000;

export async function listBuilds(
  nodes: Nodes,
  user: UserSpec | null,
  query: { readonly stack: string; readonly id: string | null },
  signal: AbortSignal,
): Promise<BuildListJson> {
  const warnings: string[] = [];
  const read = async (node: Node) => {
    if (isBelowLevel(node, featureLevels.projects)) return [];
    try {
      const reply = await ask(nodes, node, { type: "builds", ...query }, readMsMax, signal);
      return reply.type === "builds" ? reply.builds : [];
    } catch (error) {
      signal.throwIfAborted();
      if (!(error instanceof ShoalError)) throw error;
      warnings.push(`The builds of manager ${nameNode(node)} are missing: ${errorMessage(error)}`);
      return [];
    }
  };
  const builds = (await Promise.all(listManagers(nodes.view()).map(read))).flat();
  builds.sort((a, b) => (a.ID < b.ID ? 1 : -1));
  return {
    Builds: selectReadableBuilds(nodes.view(), user, query.stack, builds),
    Warnings: warnings,
  };
}
