/** Proposes the actions of a control operation, and reports conflicts with Docker's messages. */

import { type Message, say } from "../../lib/advice.ts";
import { type ErrorCode, failure, type ShoalError } from "../../lib/errors.ts";
import { tableDefinitions } from "../../store/definitions.ts";
import type { ActionGroup, Committed, GroupResult, Proposer } from "../../store/types.ts";

/** The dependencies of every control operation. */
export interface Control {
  readonly proposer: Proposer;
}

/**
 * Creates an error in the format in which dockerd forwards swarmkit's errors. Scripts match this
 * format.
 */
export function rpcError(code: ErrorCode, text: Message): ShoalError {
  return failure(code, say`rpc error: code = ${grpcNames[code]} desc = ${text}`);
}

const grpcNames: Readonly<Record<ErrorCode, string>> = {
  invalid: "InvalidArgument",
  unauthorized: "Unauthenticated",
  forbidden: "PermissionDenied",
  "not-found": "NotFound",
  conflict: "AlreadyExists",
  "out-of-sequence": "Unknown",
  "not-implemented": "Unimplemented",
  unavailable: "Unavailable",
  internal: "Internal",
  "failed-precondition": "FailedPrecondition",
};

/**
 * Commits one action group. Throws with Docker's message if a concurrent write conflicts or the
 * name is taken.
 */
export async function commit(
  proposer: Proposer,
  group: ActionGroup,
  name: string,
): Promise<Committed> {
  const committed = await proposer.propose([group]);
  const result = committed.results[0];
  if (result !== undefined && !result.ok) throw toConflictError(result, name);
  return committed;
}

function toConflictError(result: Extract<GroupResult, { ok: false }>, name: string): ShoalError {
  const noun = tableDefinitions[result.table].noun;
  switch (result.reason) {
    case "name-taken":
    case "exists":
      return result.table === "networks"
        ? failure("conflict", `network with name ${name} already exists`)
        : rpcError(
            "conflict",
            `name conflicts with an existing object: ${noun} ${name} already exists`,
          );
    case "stale":
      return rpcError("out-of-sequence", "update out of sequence");
    case "missing":
      return failure("not-found", `${noun} ${name} not found`);
    default:
      return result.reason satisfies never;
  }
}
