/** Sends requests to the managers to attach this node's standalone containers to swarm networks. */
import { requestAttachment } from "../io/cluster/client.ts";
import { failure } from "../lib/errors.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import { classifyApiError } from "../model/api-text.ts";
import type { AttachmentClient } from "../overlay-net/node/overlay-attachments.ts";
import type { AttachableNetwork, AttachmentRequest, AttachReply } from "../wire/session.ts";

/**
 * `swarm` returns null while the daemon is starting. Containers with a restart policy can start
 * before it is ready.
 */
export function createAttachmentClient(
  swarm: () => Pick<SwarmNode, "askManagers"> | null,
): AttachmentClient {
  /** Returns null if the node is not in a swarm. */
  const sendRequest = async (request: AttachmentRequest, operation: string): Promise<unknown> => {
    const node = swarm();
    if (node === null)
      throw failure("unavailable", `${operation}: the daemon is still starting; try again`);
    return await node.askManagers(async (address, identity) => {
      try {
        return await requestAttachment(address, identity, request, operation);
      } catch (error) {
        // This manager does not support the request, but another one may.
        if (classifyApiError(error) !== "unknown-cluster-route") throw error;
        const message = `${operation}: the manager at ${address} runs an earlier release; upgrade it`;
        throw failure("unavailable", message, error);
      }
    });
  };
  return {
    async find(reference) {
      const request = { kind: "find", network: reference } as const;
      const found = await sendRequest(request, `Could not attach to network ${reference}`);
      if (found === null) throw failure("not-found", `network ${reference} not found`);
      return found as AttachableNetwork;
    },
    async attach(request, name) {
      const operation = `Could not attach to network ${name}`;
      const reply = await sendRequest({ kind: "attach", ...request }, operation);
      if (reply === null) throw failure("not-found", `network ${name} not found`);
      return reply as AttachReply;
    },
    async detach(taskIds) {
      await sendRequest({ kind: "detach", taskIds }, "releasing container addresses");
    },
  };
}
