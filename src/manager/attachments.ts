/**
 * Handles nodes' requests to attach standalone containers to cluster networks. Any manager can
 * handle them.
 */
import { failure } from "../lib/errors.ts";
import type { ActionGroup, View } from "../store/types.ts";
import type { Identity } from "../wire/authority.ts";
import type { AttachmentRequest, AttachRequest } from "../wire/session.ts";
import type { ManagerContext } from "./admission.ts";
import { attachContainer, detachContainers, findAttachable } from "./control/attachments.ts";
import { commit } from "./control/commit.ts";
import { retryOnConflict } from "./control/retry-on-conflict.ts";

/** Maximum length of a name, ID or address. */
const textLengthMax = 1_024;
/** Maximum number of aliases of one container on one network. */
const aliasesMax = 1_024;
/** Maximum number of attachments that one request can release. */
const detachTaskIdsMax = 1_024;

export async function handleAttachmentRequest(
  { store, raft, clock, random }: ManagerContext,
  body: unknown,
  { nodeId }: Identity,
): Promise<unknown> {
  const request = parseRequest(body);
  const commitChange = <T extends { readonly group: ActionGroup }>(decide: (view: View) => T) =>
    retryOnConflict(
      { clock, random },
      async () => {
        await raft.linearize();
        return decide(store.view());
      },
      async ({ group }) => {
        if (group.length > 0) await commit(raft, group, nodeId);
      },
    );
  switch (request.kind) {
    case "find": {
      await raft.linearize();
      const { id, spec } = findAttachable(store.view(), request.network);
      return { id, name: spec.name };
    }
    case "attach":
      return (
        await commitChange((view) => attachContainer(view, nodeId, request, random, clock.now()))
      ).reply;
    case "detach":
      await commitChange((view) => detachContainers(view, nodeId, request.taskIds));
      return {};
    default:
      return request satisfies never;
  }
}

/**
 * Validates the request body, because the node may run a different release. Throws
 * ShoalError("invalid").
 */
function parseRequest(body: unknown): AttachmentRequest {
  const request = (body ?? {}) as Partial<Record<string, unknown>>;
  const { kind, network, taskIds } = request;
  if (kind === "find" && isText(network)) return { kind, network };
  if (kind === "detach" && isTextList(taskIds, detachTaskIdsMax)) return { kind, taskIds };
  if (kind === "attach" && isText(network)) {
    const { address, aliases, container, ipv6Disabled, mac } = request as Partial<AttachRequest>;
    const { id, name, hostname } = container ?? {};
    const isTextOrNull = (value: unknown): value is string | null =>
      value === null || isText(value);
    if (isText(id) && isText(name) && isText(hostname) && isTextList(aliases, aliasesMax)) {
      if (isTextOrNull(address) && isTextOrNull(mac)) {
        return {
          kind,
          network,
          container: { id, name, hostname },
          aliases,
          address,
          mac,
          ...(ipv6Disabled === true && { ipv6Disabled }),
        };
      }
    }
  }
  throw failure("invalid", "attaching a container: the request lacks a field, or one is malformed");
}

function isText(value: unknown): value is string {
  return typeof value === "string" && value.length <= textLengthMax;
}

function isTextList(value: unknown, lengthMax: number): value is readonly string[] {
  return Array.isArray(value) && value.length <= lengthMax && value.every(isText);
}
