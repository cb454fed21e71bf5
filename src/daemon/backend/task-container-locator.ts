/**
 * Locates the container of a task on any node, so that Docker's container commands work across the
 * swarm.
 */

import type { Duplex } from "node:stream";
import type { TaskContainerLocator } from "../../backend/services.ts";
import type { Engine } from "../../engine/engine.ts";
import { openEngineConnection } from "../../io/cluster/client.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { lookUp } from "../../manager/common/lookup.ts";
import { adviseOnServiceName, refuseSleepingTask } from "../../manager/control/container-advice.ts";
import { findTaskByContainer } from "../../manager/control/task-containers.ts";
import { dialNode } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import { type FeatureLevel, featureLevels, isBelowLevel } from "../../model/feature-level.ts";
import type { Node } from "../../model/node.ts";
import { taskName } from "../../model/task.ts";

export function createTaskContainerLocator(
  swarm: Pick<SwarmNode, "manager" | "managerOrNull" | "state" | "identity">,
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
      const subject = `node ${getNodeName(node)}, which has this container,`;
      const connect = () => connectTo(node, swarm, subject, featureLevels.secrets);
      return { containerId, node: { name: getNodeName(node), connect } };
    },
    findNode(reference) {
      const node = lookUp(swarm.manager().store.view(), "nodes", reference);
      if (node.id === swarm.state()?.nodeId) return null;
      const name = getNodeName(node);
      return {
        name,
        connect: () => connectTo(node, swarm, `node ${name}`, featureLevels.nodeInventory),
      };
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
  subject: string,
  level: FeatureLevel,
): Promise<Duplex> {
  if (node.state === "down") {
    throw failure("unavailable", `${subject} is down`);
  }
  if (isBelowLevel(node, level)) {
    throw failure(
      "unavailable",
      `${subject} runs an earlier release that does not accept this command from managers; upgrade it, or run the command on that node`,
    );
  }
  try {
    return await openEngineConnection(dialNode(swarm.state(), node), swarm.identity(), node.id);
  } catch (error) {
    const reason = `${subject} is unreachable: ${errorMessage(error)}`;
    throw failure("unavailable", reason, error);
  }
}

function getNodeName(node: Node): string {
  return node.description?.hostname || node.id;
}
