/** Measures and prunes the disks of the swarm's nodes from a manager. */
import type { NodeDiskBackend, NodeResult } from "../../backend/nodes.ts";
import { requestDisk } from "../../io/cluster/client.ts";
import { errorMessage, ShoalError } from "../../lib/errors.ts";
import { Semaphore } from "../../lib/semaphore.ts";
import { lookUp } from "../../manager/common/lookup.ts";
import { dialNode } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { Node } from "../../model/node.ts";
import type { DiskRequest } from "../../wire/disk.ts";

const concurrentRequestsMax = 32;

/** The nodes come from the local store, so that the commands also work without a leader. */
export function createNodeDiskBackend(
  swarm: Pick<SwarmNode, "manager" | "identity" | "state">,
): NodeDiskBackend {
  async function ask<T>(node: Node, request: DiskRequest): Promise<NodeResult<T>> {
    const names = { nodeId: node.id, hostname: node.description?.hostname || node.id };
    if (node.state === "down") return { ...names, error: "the node is down" };
    try {
      const address = dialNode(swarm.state(), node);
      const value = (await requestDisk(address, swarm.identity(), node.id, request)) as T;
      return { ...names, value };
    } catch (error) {
      if (!(error instanceof ShoalError)) throw error;
      const isEarlierRelease = error.code === "not-found";
      const advice = "the node runs an earlier release; upgrade it";
      return { ...names, error: isEarlierRelease ? advice : errorMessage(error) };
    }
  }

  async function askAll<T>(references: readonly string[], request: DiskRequest) {
    const view = swarm.manager().store.view();
    const named = references.map((reference) => lookUp(view, "nodes", reference));
    const nodes = new Set(references.length > 0 ? named : view.table("nodes").all());
    const slots = new Semaphore(concurrentRequestsMax);
    return await Promise.all([...nodes].map((node) => slots.run(() => ask<T>(node, request))));
  }

  return {
    measure: (references) => askAll(references, { operation: "measure" }),
    prune: (isDryRun) => askAll([], { operation: isDryRun ? "plan-prune" : "prune" }),
  };
}
