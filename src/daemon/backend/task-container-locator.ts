/**
 * Locates the container of a task on any node, so that Docker's container commands work across the
 * swarm.
 */

import type { Duplex } from "node:stream";
import type { TaskContainerLocator } from "../../backend/services.ts";
import type { Engine } from "../../engine/engine.ts";
import { openEngineConnection } from "../../io/cluster/client.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { adviseOnServiceName, refuseSleepingTask } from "../../manager/control/container-advice.ts";
import { findTaskByContainer } from "../../manager/control/task-containers.ts";
import { dialNode } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import { featureLevels, isBelowLevel } from "../../model/feature-level.ts";
import type { Node } from "../../model/node.ts";
import { taskName } from "../../model/task.ts";

export function createTaskContainerLocator(
  swarm: Pick<SwarmNode, "managerOrNull" | "state" | "identity">,
  engine: Pick<Engine, "get">,
): TaskContainerLocator {
  return {
    async find(reference, isExec = false) {
      const manager = swarm.managerOrNull();
      if (manager === null) return null;
      if (isExec) refuseSleepingTask(manager.store.view(), reference);
      if (await existsLocally(engine, reference)) return null;
      const view = manager.store.view();
      const task = findTaskByContainer(view, reference);
      const advice = task === null ? adviseOnServiceName(view, reference) : null;
      if (advice !== null) throw failure("not-found", `No such container: ${reference}; ${advice}`);
      const node = task?.nodeId == null ? undefined : view.table("nodes").get(task.nodeId);
      if (task === null || node === undefined) return null;
      const { containerId, state } = task.status;
      if (containerId === null) {
        const location = `node ${getNodeName(node)}`;
        throw failure(
          "conflict",
          `task ${taskName(task)} on ${location} has no container: ${state}`,
        );
      }
      if (node.id === swarm.state()?.nodeId) return { containerId, node: null };
      const connect = () => connectTo(node, swarm);
      return { containerId, node: { name: getNodeName(node), connect } };
    },
  };
}

/** Returns true if `reference` matches one or more containers on this node. */
async function existsLocally(engine: Pick<Engine, "get">, reference: string): Promise<boolean> {
  try {
    await engine.get(reference);
    return true;
  } catch (error) {
    return !(error instanceof ShoalError && error.code === "not-found");
  }
}

async function connectTo(
  node: Node,
  swarm: Pick<SwarmNode, "identity" | "state">,
): Promise<Duplex> {
  const name = getNodeName(node);
  if (node.state === "down") {
    throw failure("unavailable", `node ${name}, which has this container, is down`);
  }
  if (isBelowLevel(node, featureLevels.secrets)) {
    throw failure(
      "unavailable",
      `node ${name}, which has this container, runs an earlier release that does not accept commands from managers; upgrade it, or run the command on that node`,
    );
  }
  try {
    return await openEngineConnection(dialNode(swarm.state(), node), swarm.identity(), node.id);
  } catch (error) {
    const reason = `node ${name}, which has this container, is unreachable: ${errorMessage(error)}`;
    throw failure("unavailable", reason, error);
  }
}

function getNodeName(node: Node): string {
  return node.description?.hostname || node.id;
}
