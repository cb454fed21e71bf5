/** Managers as this node's containers need them for their places on networks of the cluster. */
import { requestAttachment } from "../io/cluster/client.ts";
import { failure, ShoalError } from "../lib/errors.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import type { AttachmentClient } from "../overlay-net/node/overlay-attachments.ts";
import type { AttachableNetwork, AttachmentRequest, AttachReply } from "../wire/session.ts";

/** `swarm` answers null while the daemon opens its parts: containers that start by themselves may be earlier. */
export function placeManagers(
  swarm: () => Pick<SwarmNode, "askManagers"> | null,
): AttachmentClient {
  /** Null outside of a swarm. */
  const ask = async (request: AttachmentRequest, doing: string): Promise<unknown> => {
    const node = swarm();
    if (node === null) throw failure("unavailable", `${doing}: the daemon starts`);
    return await node.askManagers(async (address, identity) => {
      try {
        return await requestAttachment(address, identity, request, doing);
      } catch (error) {
        // The answer of a manager that does not know the question; another one may.
        const isOlder = error instanceof ShoalError && error.message.includes("no such path");
        if (!isOlder) throw error;
        const why = `${doing}: the manager at ${address} runs an earlier release; upgrade it`;
        throw failure("unavailable", why, error);
      }
    });
  };
  return {
    async find(reference) {
      const request = { kind: "find", network: reference } as const;
      const found = await ask(request, `Could not attach to network ${reference}`);
      if (found === null) throw failure("not-found", `network ${reference} not found`);
      return found as AttachableNetwork;
    },
    async attach(request, name) {
      const doing = `Could not attach to network ${name}`;
      const reply = await ask({ kind: "attach", ...request }, doing);
      if (reply === null) throw failure("not-found", `network ${name} not found`);
      return reply as AttachReply;
    },
    async detach(taskIds) {
      await ask({ kind: "detach", taskIds }, "giving back containers' addresses");
    },
  };
}
