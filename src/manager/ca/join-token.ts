/**
 * Join tokens have the form `SWMTKN-1-DIGEST-SECRET`. The root CA's digest has 50 base-36 digits,
 * and the secret has 25 (swarmkit ca/config.go).
 */
import { command, say } from "../../lib/advice.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import type { Cluster } from "../../model/cluster.ts";
import { type JoinToken, tokenInvalidReason } from "../../model/join-token.ts";
import type { NodeRole } from "../../model/node.ts";

const pattern = /^SWMTKN-1-([0-9a-z]{50})-([0-9a-z]{25})$/;

/** Creates a token that pins the root CA with the given digest. */
export function createToken(digest: string, random: Random): string {
  return `SWMTKN-1-${digest}-${random.id()}`;
}

/**
 * Returns the root CA digest in a token. Throws ShoalError("invalid") if the token is malformed.
 */
export function parseTokenDigest(token: string): string {
  const digest = pattern.exec(token.trim())?.[1];
  if (digest === undefined) throw failure("invalid", "invalid join token");
  return digest;
}

/** What a join token grants to the node that presents it. */
export interface Admission {
  readonly role: NodeRole;
  /**
   * The user-created token that matched, or null for Docker's standard worker and manager tokens.
   */
  readonly customToken: JoinToken | null;
}

/**
 * Verifies a join token and returns the role that it grants. It throws different errors for a
 * malformed token, a token of another cluster, and a token that has expired or been rotated.
 */
export function verifyJoinToken(cluster: Cluster, token: string, now: InstantMs): Admission {
  const trimmed = token.trim();
  const digest = parseTokenDigest(trimmed);
  if (!constantTimeEqual(digest, cluster.rootCa.digest)) {
    throw failure(
      "unauthorized",
      "joining: the token belongs to another cluster: its CA digest does not match this cluster's; get a new token with `docker swarm join-token` on a manager of this cluster",
    );
  }
  const isManagerToken = constantTimeEqual(trimmed, cluster.joinTokens.manager);
  const isWorkerToken = constantTimeEqual(trimmed, cluster.joinTokens.worker);
  const customToken =
    (cluster.madeTokens ?? []).filter((candidate) =>
      constantTimeEqual(trimmed, candidate.token),
    )[0] ?? null;
  if (isManagerToken) return { role: "manager", customToken: null };
  if (isWorkerToken) return { role: "worker", customToken: null };
  const invalidReason = customToken === null ? null : tokenInvalidReason(customToken, now);
  if (invalidReason !== null) {
    throw failure(
      "unauthorized",
      say`joining: the token is ${invalidReason}; create a new one with ${command("swarm join-token create", null, { rest: [{ placeholder: "ROLE" }] })} on a manager`,
    );
  }
  if (customToken !== null) return { role: customToken.role, customToken };
  throw failure(
    "unauthorized",
    "A valid join token is necessary to join this cluster: the token's secret matches neither the worker token nor the manager token (it may have been rotated); get a new token with `docker swarm join-token` on a manager",
  );
}

/** Compares two strings in constant time. */
function constantTimeEqual(left: string, right: string): boolean {
  if (left.length !== right.length) return false;
  let difference = 0;
  for (let index = 0; index < left.length; index += 1) {
    difference |= left.charCodeAt(index) ^ right.charCodeAt(index);
  }
  return difference === 0;
}
